package api_test

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// No token could call a non-public operator endpoint that lacks a scope.
func TestEndpointScopes(t *testing.T) {
	for _, c := range api.OperatorEndpoints {
		if info := c.Describe(); info.Public == api.ScopeAdmin.Includes(info.Scope) {
			t.Errorf("%s %s: Scope = %q, want either a known scope or Public", info.Method, info.Path, info.Scope)
		}
	}
	for _, c := range api.AgentEndpoints {
		if info := c.Describe(); info.Scope != "" {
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
