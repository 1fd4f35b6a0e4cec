package api_test

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// A call that says no scope would be nobody's; it is named here first.
func TestEachOperatorCallHasAScope(t *testing.T) {
	for _, c := range api.OperatorEndpoints {
		if call := c.Describe(); call.Public == api.ScopeAdmin.Includes(call.Scope) {
			t.Errorf("%s %s: give it a Scope of package api, not %q", call.Method, call.Path, call.Scope)
		}
	}
	for _, c := range api.AgentEndpoints {
		if call := c.Describe(); call.Scope != "" {
			t.Errorf("%s %s: agents have no operator token, and it needs %s", call.Method, call.Path, call.Scope)
		}
	}
}

func TestScopesIncludeThoseBefore(t *testing.T) {
	all := []api.Scope{api.ScopeRead, api.ScopeOperate, api.ScopeDeploy, api.ScopeAdmin}
	for i, has := range all {
		for j, needs := range all {
			if has.Includes(needs) != (i >= j) {
				t.Errorf("%s for what needs %s: %v", has, needs, has.Includes(needs))
			}
		}
		for _, none := range []api.Scope{"", "root", "Read"} {
			if has.Includes(none) || none.Includes(has) || none.Includes(none) {
				t.Errorf("%q counts for something beside %s", none, has)
			}
		}
	}
}
