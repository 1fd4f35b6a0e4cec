package servertest

import (
	"context"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
)

// Operator returns the context of a request with an operator token. If apps are
// given, the token is limited to them.
func Operator(t testing.TB, scope api.Scope, apps ...string) context.Context {
	return auth.WithOperator(t.Context(), auth.Operator{ID: "opt_" + string(scope), Scope: scope, Apps: apps})
}

// Admin returns the context of a request with an admin token.
func Admin(t testing.TB) context.Context { return Operator(t, api.ScopeAdmin) }

// AckSecrets fetches and acknowledges a command, and decrypts its secrets.
func (a *Agent) AckSecrets(t testing.TB, id string) (secrets api.CommandSecrets) {
	t.Helper()
	a.Fetch(t)
	res, err := a.Commands.Ack(a.Context(t.Context()), api.AckRequest{ID: id, Capabilities: api.Capabilities()})
	if err != nil {
		t.Fatal(err)
	}
	plaintext, err := seal.Open(seal.SealingKey(a.Key), seal.CommandInfo(a.ID, id), res.Sealed)
	if err == nil {
		err = api.Unmarshal(plaintext, &secrets)
	}
	if err != nil {
		t.Fatal(err)
	}
	return secrets
}

// Definition returns an app with one service that runs the given image.
func Definition(ref string, placement api.Placement) api.AppDefinition {
	return api.AppDefinition{SingleService: api.SingleService{Image: ref}, Placement: placement}
}
