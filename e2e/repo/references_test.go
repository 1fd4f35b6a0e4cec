package repo

import (
	"cmp"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/markdown"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
)

var (
	// lineBreak matches a line break in a comment or concatenated Go string.
	lineBreak = regexp.MustCompile(`" *\+\n\s*"|\n\s*(//|#)?`)

	citation         = regexp.MustCompile(`PROTOCOL\.md,\s+("[A-Z][\w ]*"(?:(?:,|\s+and)\s+"[A-Z][\w ]*")*)`)
	quotedHeading    = regexp.MustCompile(`"([^"]+)"`)
	numberedCitation = regexp.MustCompile(`PROTOCOL\.md,?\s+\(?(sections?\s+)?\d`)
)

// citedHeadings returns the protocol headings that the source text cites.
func citedHeadings(text string) (headings []string) {
	text = strings.ReplaceAll(lineBreak.ReplaceAllString(text, " "), `\"`, `"`)
	for _, cited := range citation.FindAllStringSubmatch(text, -1) {
		for _, quoted := range quotedHeading.FindAllStringSubmatch(cited[1], -1) {
			headings = append(headings, strings.Join(strings.Fields(quoted[1]), " "))
		}
	}
	return headings
}

func TestCitedHeadings(t *testing.T) {
	for text, want := range map[string][]string{
		`// See PROTOCOL.md.`:                       nil,
		`// See PROTOCOL.md, "Join" and "Leave".`:   {"Join", "Leave"},
		"// See PROTOCOL.md,\n\t// \"Join\".":       {"Join"},
		"# See PROTOCOL.md, \"Signed\n# mode\".":    {"Signed mode"},
		`errors.New("see PROTOCOL.md, \"CA pin\"")`: {"CA pin"},
	} {
		if got := citedHeadings(text); !slices.Equal(got, want) {
			t.Errorf("citedHeadings(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestProtocolCitationsResolve(t *testing.T) {
	headings := markdown.Document(repofile.Read(t, "PROTOCOL.md")).Headings()
	files := repofile.Glob(t, "scripts/*.sh", "schema/*/*.py", "schema/*/*.sql")
	for _, p := range allPackages(t) {
		for _, s := range p.files {
			files = append(files, s.path)
		}
	}
	for _, file := range files {
		text := repofile.Read(t, file)
		if !strings.Contains(text, "PROTOCOL.md") {
			continue
		}
		for _, heading := range citedHeadings(text) {
			if !slices.Contains(headings, heading) {
				t.Errorf("%s cites %q, which is not a heading in PROTOCOL.md", file, heading)
			}
		}
		if numberedCitation.MatchString(lineBreak.ReplaceAllString(text, " ")) {
			t.Errorf("%s cites PROTOCOL.md by section number, want a heading", file)
		}
	}
}

func TestRelativeLinksResolve(t *testing.T) {
	for _, doc := range repofile.Docs(t) {
		for _, link := range markdown.Document(repofile.Read(t, doc)).RelativeLinks() {
			file, anchor, _ := strings.Cut(link, "#")
			target := path.Join(path.Dir(doc), cmp.Or(file, path.Base(doc)))
			if _, err := fs.Stat(repofile.FS(t), target); err != nil {
				t.Errorf("%s: link %s: %v", doc, link, err)
				continue
			}
			if anchor != "" && !markdown.Document(repofile.Read(t, target)).HasAnchor(anchor) {
				t.Errorf("%s: link %s: no such heading", doc, link)
			}
		}
	}
}
