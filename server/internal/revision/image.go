package revision

import (
	"fmt"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// ForNodes converts spec, which is the revision's complete or redacted spec, to the
// form that nodes receive: the revision's built or mirrored images replace the build
// settings. See [api.AppSpec.ForNodes].
func (r Revision) ForNodes(spec api.AppSpec) api.AppSpec {
	if !hasServerSettings(spec) {
		return spec
	}
	produced := maps.Clone(r.Images)
	maps.DeleteFunc(produced, func(service, _ string) bool { return !spec.ProducesImage(service) })
	return spec.ForNodes(produced)
}

// hasServerSettings reports whether spec has settings that nodes must not receive.
func hasServerSettings(spec api.AppSpec) bool { return spec.NeedsBuild() || spec.Source != nil }

// retainImages protects the revision's images from garbage collection until it is
// deleted.
func (r Revision) retainImages(tx *store.Tx) error {
	if len(r.Images) == 0 {
		return nil
	}
	owner := registry.Owner{ID: r.ID, App: r.App, Label: fmt.Sprintf("%s revision %d", r.App, r.Number)}
	return registry.Retain(tx, owner, slices.Sorted(maps.Values(r.Images))...)
}
