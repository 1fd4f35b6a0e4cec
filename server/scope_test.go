package server

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// tokenWithScope inserts an operator token directly, so the scope need not be
// valid.
func (s *testServer) tokenWithScope(scope api.Scope) string {
	s.t.Helper()
	token, hash := auth.NewToken(auth.OperatorPrefix)
	err := s.store.Update(s.t.Context(), func(tx *store.Tx) error {
		_, err := tx.Exec(`INSERT INTO operator_tokens (id, hash, created_at, scope) VALUES ($1, $2, $3, $4)`,
			tx.NewID("opt"), hash, tx.Now.UnixMilli(), scope)
		return err
	})
	if err != nil {
		s.t.Fatal(err)
	}
	return token
}

func TestScopeErrorNamesBothScopes(t *testing.T) {
	err := auth.Operator{Scope: api.ScopeRead}.RequireScope(api.ScopeDeploy)
	if err == nil || !strings.Contains(err.Error(), "scope deploy, but the token has read") {
		t.Errorf("RequireScope() = %v, want an error that names the required and actual scopes", err)
	}
}

func TestRevokingTokenClosesStreams(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{Intervals: Intervals{Sweep: 50 * time.Millisecond}})
	var created api.CreatedOperatorToken
	s.asAdmin("POST", "/api/v1/operator-tokens", `{"name": "watcher", "scope": "read"}`).decode(t, 201, &created)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, s.operatorURL+"/api/v1/events", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header = http.Header{"Authorization": {"Bearer " + created.Token}, "Accept": {"text/event-stream"}}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	s.asAdmin("DELETE", "/api/v1/operator-tokens/watcher", "").decode(t, 200, &created.OperatorToken)
	if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusOK {
		t.Errorf("stream = %s, %v; want 200 and a clean close after revocation", resp.Status, err)
	}
}

// Revoked, expired and unknown tokens produce identical responses and audit
// entries.
func TestInvalidTokensAreIndistinguishable(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	var revoked, expired api.CreatedOperatorToken
	s.asAdmin("POST", "/api/v1/operator-tokens", `{"name": "revoked", "scope": "admin"}`).decode(t, 201, &revoked)
	s.asAdmin("POST", "/api/v1/operator-tokens",
		`{"name": "expired", "scope": "admin", "expires_in_s": 3600}`).decode(t, 201, &expired)
	s.asAdmin("DELETE", "/api/v1/operator-tokens/revoked", "").decode(t, 200, &revoked.OperatorToken)
	err := s.store.Update(t.Context(), func(tx *store.Tx) error {
		_, err := tx.Exec(`UPDATE operator_tokens SET expires_at = $1 WHERE name = 'expired'`, tx.Now.UnixMilli()-1)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	responses, auditEntries := map[string]bool{}, map[string]bool{}
	for _, token := range []string{revoked.Token, expired.Token, expired.Token[:50], "bkn_op_x"} {
		before := s.auditAfter(0)
		got := s.send(http.DefaultClient, "POST", s.operatorURL+"/api/v1/nodes/x/revoke",
			"", http.Header{"Authorization": {"Bearer " + token}})
		p := got.problem(t)
		p.Instance = ""
		responses[got.Status+" "+p.Type+" "+p.Title+" "+p.Detail+" "+string(p.Action)] = true
		for _, e := range s.auditAfter(int64(len(before))) {
			auditEntries[strings.Join([]string{e.ActorID, e.Actor, e.Operation, e.Target, e.Outcome, e.Summary}, "|")] = true
		}
	}
	if len(responses) != 1 || len(auditEntries) != 1 {
		t.Errorf("distinct responses = %v, audit entries = %v; want one of each", responses, auditEntries)
	}
}
