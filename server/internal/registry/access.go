package registry

import (
	"slices"

	"github.com/beckon-fleet/beckon/api"
)

// Access describes the repositories that a deploy may read. The zero value allows all.
type Access struct {
	// Apps are the apps whose repositories may be read. Nil allows all.
	Apps []string `json:"apps,omitzero"`
	// Repositories are additional repositories that may be read. See [Access.Allow].
	Repositories []string `json:"repositories,omitempty"`
	// Webhook is true if a webhook started the deploy. It selects the error message.
	Webhook bool `json:"webhook,omitempty"`
}

// Allow adds the repositories of the given references, which may also be bare
// repository names. It skips the built and mirrored images of other apps.
func (a *Access) Allow(references ...string) {
	for _, reference := range references {
		name, err := parseName(reference)
		if err == nil && !isManaged(name.repository) && a.check(name.repository) != nil {
			a.Repositories = append(a.Repositories, name.repository)
		}
	}
}

// check returns [api.InsufficientScope] unless the repository may be read.
func (a Access) check(repo string) error {
	err := checkAccess(repo, a.Apps)
	switch {
	case err == nil || slices.Contains(a.Repositories, repo):
		return nil
	case !a.Webhook:
		return err
	case isManaged(repo):
		return api.Errorf(api.InsufficientScope, "a webhook cannot use repository %q, which holds another app's "+
			"built or mirrored images; deploy with `beckon deploy`, or push the image to another repository", repo)
	}
	return api.Errorf(api.InsufficientScope, "a webhook cannot use repository %q because the app does not use it "+
		"yet; deploy once with `beckon deploy`, using a token that can read the repository", repo)
}
