package api_test

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// Every non-public operator endpoint needs a scope; without one, it would reject
// all tokens.
func TestEndpointScopes(t *testing.T) {
	for _, endpoint := range api.OperatorEndpoints {
		if info := endpoint.Describe(); info.Public == api.ScopeAdmin.Includes(info.Scope) {
			t.Errorf("%s %s: Scope = %q, want either a known scope or Public", info.Method, info.Path, info.Scope)
		}
	}
	for _, endpoint := range api.AgentEndpoints {
		if info := endpoint.Describe(); info.Scope != "" {
			t.Errorf("%s %s: Scope = %s, want none on an agent endpoint", info.Method, info.Path, info.Scope)
		}
	}
}

func TestScopeIncludes(t *testing.T) {
	all := []api.Scope{api.ScopeRead, api.ScopeOperate, api.ScopeDeploy, api.ScopeAdmin}
	for i, granted := range all {
		for j, required := range all {
			if granted.Includes(required) != (i >= j) {
				t.Errorf("%s.Includes(%s) = %v, want %v", granted, required, granted.Includes(required), i >= j)
			}
		}
		for _, unknown := range []api.Scope{"", "root", "Read"} {
			if granted.Includes(unknown) || unknown.Includes(granted) || unknown.Includes(unknown) {
				t.Errorf("Includes() is true for unknown scope %q (compared with %s)", unknown, granted)
			}
		}
	}
}
