package plan

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// A container that can write to a parent directory of another container's mount
// source could replace that source with a symlink, which Docker would follow on the
// host at the next restart. The two containers must never run at the same time.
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
