package plan

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// The engine resolves a mount's source again whenever it restarts a container,
// so no container may run while another can write to a parent of its source.
func TestNestedFileMountsNeverOverlap(t *testing.T) {
	spec := func(service, source string, readOnly bool) api.AppSpec {
		return api.AppSpec{Services: map[string]api.Service{
			service: {Mounts: []api.Mount{{Type: api.MountFile, Source: source, ReadOnly: readOnly}}},
		}}
	}
	for _, parent := range []string{"site", "."} {
		for _, readOnly := range []bool{false, true} {
			outer, inner := spec("outer", parent, readOnly), spec("inner", "site/conf", true)
			if got := mountsConflict(outer, inner, "outer", "inner"); got == readOnly {
				t.Errorf("old instance mounts %s (read-only: %t): conflict = %t", parent, readOnly, got)
			}
			if got := mountsConflict(inner, outer, "inner", "outer"); got == readOnly {
				t.Errorf("new instance mounts %s (read-only: %t): conflict = %t", parent, readOnly, got)
			}
		}
	}
}
