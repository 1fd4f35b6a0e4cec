package console

import (
	"io/fs"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/compose"
	"github.com/jba/templatecheck"
)

// Each template is type-checked against its data, which also covers the template
// branches that no other test renders.
func TestTemplatesMatchTheirData(t *testing.T) {
	sets := loadTemplates(time.Now, false)
	pages := map[string]any{"error": view[*api.Error]{}, "sign-in": view[signInPage]{}}
	for _, p := range allPages() {
		pages[p.template] = p.zeroView
	}
	for name, data := range pages {
		if err := templatecheck.CheckHTML(sets[name]().Lookup("layout"), data); err != nil {
			t.Errorf("page %s: %v", name, err)
		}
	}
	for name, data := range map[string]any{
		"dialog": dialog{}, "review": api.Plan{}, "compose-errors": []compose.Problem{}, "side-effects": []string{},
		"join-command": api.CreatedJoinToken{}, "created-token": api.CreatedOperatorToken{},
		"helm-command": api.CreatedJoinToken{},
		"channel-test": api.AlertChannelTest{}, "saved-webhook": savedWebhook{},
		"saved-git-credential": api.GitCredential{}, "pruned-images": api.PruneImagesResponse{},
	} {
		if err := templatecheck.CheckHTML(sets[sharedTemplates]().Lookup(name), data); err != nil {
			t.Errorf("component %s: %v", name, err)
		}
	}
}

func TestTemplatesReferToEveryAction(t *testing.T) {
	reference := regexp.MustCompile(`(?:\.Action "|"/actions/)([a-z-]+/[a-z-]+)"`)
	actions, unused := allActions(), allActions()
	shared, _ := fs.Glob(files, "templates/*.html")
	pages, _ := fs.Glob(files, "templates/pages/*.html")
	for _, file := range append(shared, pages...) {
		text, err := files.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range reference.FindAllStringSubmatch(string(text), -1) {
			if actions[match[1]] == nil {
				t.Errorf("%s refers to unknown action %s", file, match[1])
			}
			delete(unused, match[1])
		}
	}
	for name := range unused {
		t.Errorf("no template refers to action %s", name)
	}
}

func TestDiffShowsChangedUploads(t *testing.T) {
	var b strings.Builder
	diff := loadTemplates(time.Now, false)[sharedTemplates]().Lookup("diff")
	if err := diff.Execute(&b, []api.Change{{Path: "files.site", Op: "change"}}); err != nil {
		t.Fatal(err)
	}
	if got := b.String(); !strings.Contains(got, "~ files.site: contents changed") || strings.Contains(got, "<del>") {
		t.Errorf("diff = %s, want one line about changed contents", got)
	}
}
