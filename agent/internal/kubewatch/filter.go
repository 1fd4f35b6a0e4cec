package kubewatch

import (
	"slices"

	"k8s.io/apimachinery/pkg/fields"

	"github.com/beckon-fleet/beckon/api"
)

// maxSelectorTerms limits the namespaces in a field selector, to keep request URLs
// below the common limit of 8 KiB.
const maxSelectorTerms = 64

// A filter omits the objects of one kind that belong to excluded namespaces.
type filter struct {
	field    string // path of the field that holds the namespace
	excluded []string
}

func newFilter(kind api.KubeKindInfo, excluded []string) filter {
	switch {
	case kind.Namespaced:
		return filter{"metadata.namespace", slices.Clone(excluded)}
	case kind.Kind == api.KubeKindNamespace:
		return filter{"metadata.name", slices.Clone(excluded)}
	}
	return filter{}
}

// selector returns a field selector that avoids downloading excluded objects. It
// covers only the first maxSelectorTerms namespaces, so callers must also check each
// object with [filter.excludes].
func (f filter) selector() string {
	var terms []fields.Selector
	for _, namespace := range f.excluded[:min(len(f.excluded), maxSelectorTerms)] {
		terms = append(terms, fields.OneTermNotEqualSelector(f.field, namespace))
	}
	return fields.AndSelectors(terms...).String()
}

func (f filter) excludes(object value) bool {
	return slices.Contains(f.excluded, object.text(f.field))
}
