package webhook

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/git"
)

// push holds the fields of a push event that decide whether to deploy.
type push struct {
	Ref        string     `json:"ref"`
	After      string     `json:"after"`      // all zeros if the ref was deleted
	Repository repository `json:"repository"` // GitHub and Gitea
	Project    repository `json:"project"`    // GitLab
}

type repository struct {
	FullName          string `json:"full_name"`
	PathWithNamespace string `json:"path_with_namespace"`
	DefaultBranch     string `json:"default_branch"`
}

// parsePush decodes a push event. For any other request, it returns the reason to
// ignore it.
func parsePush(header http.Header, body []byte) (p push, ignored string) {
	kind := cmp.Or(header.Get("X-Github-Event"), header.Get("X-Gitea-Event"), header.Get("X-Forgejo-Event"),
		header.Get("X-Gitlab-Event"))
	switch kind {
	case "push", "Push Hook", "Tag Push Hook":
	case "ping":
		return p, "received a ping; the webhook works"
	default:
		return p, fmt.Sprintf("the event is %.50q, not a push", kind)
	}
	if !bytes.HasPrefix(bytes.TrimSpace(body), []byte("{")) {
		form, _ := url.ParseQuery(string(body)) // an invalid form has no payload
		body = []byte(form.Get("payload"))
	}
	if json.Unmarshal(body, &p) != nil || p.Ref == "" {
		return p, "the body is not a push event of GitHub, GitLab or Gitea"
	}
	if p.After != "" && strings.Trim(p.After, "0") == "" {
		return p, fmt.Sprintf("%.255q was deleted", p.Ref)
	}
	return p, ""
}

// reasonToIgnore returns why the push affects none of the sources, or "" if it affects
// one. Repositories are compared by name, because the app's URL may use a different
// host name than the git host reports.
func (p push) reasonToIgnore(sources []api.GitSource) string {
	name := cmp.Or(p.Project.PathWithNamespace, p.Repository.FullName)
	defaultBranch := cmp.Or(p.Project.DefaultBranch, p.Repository.DefaultBranch)
	var used []string
	for _, source := range sources {
		if name != "" && !git.HasName(source.URL, name) {
			continue
		}
		ref := source.Ref
		if ref == "" || ref == "HEAD" {
			ref = defaultBranch
		}
		if ref == "" || slices.Contains(git.RefNames(ref), p.Ref) {
			return ""
		}
		used = append(used, ref)
	}
	if len(used) == 0 {
		return fmt.Sprintf("the app does not use the repository %.255q; if it was renamed, deploy from its new URL",
			name)
	}
	return fmt.Sprintf("the push is to %.255q, but the app uses %.255q", p.Ref, used[0])
}

// gitSources returns the repositories that a deploy of the spec fetches.
func gitSources(spec api.AppSpec) (sources []api.GitSource) {
	if spec.Source != nil {
		sources = append(sources, spec.Source.GitSource)
	}
	for _, name := range spec.ServiceNames() {
		if build := spec.Services[name].Build; build != nil && build.Git != nil {
			sources = append(sources, *build.Git)
		}
	}
	return sources
}
