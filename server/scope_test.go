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
func (c *control) scoped(scope api.Scope) string {
	c.t.Helper()
	token, hash := auth.NewToken(auth.OperatorPrefix)
	err := c.store.Update(c.t.Context(), func(tx *store.Tx) error {
		_, err := tx.Exec(`INSERT INTO operator_tokens (id, hash, created_at, scope) VALUES ($1, $2, $3, $4)`,
			tx.NewID("opt"), hash, tx.Now.UnixMilli(), scope)
		return err
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return token
}

// Every operator endpoint enforces its declared scope before it validates the
// request.
func TestScopes(t *testing.T) {
	t.Parallel()
	c := run(t, Config{})
	for _, scope := range []api.Scope{api.ScopeRead, api.ScopeOperate, api.ScopeDeploy, api.ScopeAdmin, "root"} {
		header := http.Header{"Authorization": {"Bearer " + c.scoped(scope)}}
		for _, one := range api.OperatorEndpoints {
			call := one.Describe()
			if call.Public {
				continue
			}
			got := c.send(http.DefaultClient, call.Method, c.operators+pathParam.ReplaceAllString(call.Path, "none"), "", header)
			what := string(scope) + ": " + call.Method + " " + call.Path
			if scope.Includes(call.Scope) {
				if got.StatusCode == http.StatusForbidden {
					t.Errorf("%s: unexpected 403: %s", what, got.body)
				}
				continue
			}
			got.refused(t, what, api.InsufficientScope)
			if detail := got.problem(t).Detail; !strings.Contains(detail, "scope "+string(call.Scope)) || !strings.Contains(detail, "has "+string(scope)) {
				t.Errorf("%s: error %q does not name the required and actual scopes", what, detail)
			}
		}
	}
}

func TestStreamsEndWithTheirToken(t *testing.T) {
	t.Parallel()
	c := run(t, Config{Intervals: Intervals{Sweep: 50 * time.Millisecond}})
	var made api.CreatedOperatorToken
	c.operate("POST", "/api/v1/operator-tokens", `{"name": "watcher", "scope": "read"}`).into(t, 201, &made)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, c.operators+"/api/v1/events", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header = http.Header{"Authorization": {"Bearer " + made.Token}, "Accept": {"text/event-stream"}}
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	c.operate("DELETE", "/api/v1/operator-tokens/watcher", "").into(t, 200, &made.OperatorToken)
	if _, err := io.Copy(io.Discard, answer.Body); err != nil || answer.StatusCode != http.StatusOK {
		t.Errorf("stream = %s, %v; want 200 and a clean close after revocation", answer.Status, err)
	}
}

// Revoked, expired and unknown tokens produce identical responses and audit
// entries.
func TestBadTokensAreAllAlike(t *testing.T) {
	t.Parallel()
	c := run(t, Config{})
	var revoked, other api.CreatedOperatorToken
	c.operate("POST", "/api/v1/operator-tokens", `{"name": "revoked", "scope": "admin"}`).into(t, 201, &revoked)
	c.operate("POST", "/api/v1/operator-tokens", `{"name": "expired", "scope": "admin", "expires_in_s": 3600}`).into(t, 201, &other)
	c.operate("DELETE", "/api/v1/operator-tokens/revoked", "").into(t, 200, &revoked.OperatorToken)
	err := c.store.Update(t.Context(), func(tx *store.Tx) error {
		_, err := tx.Exec(`UPDATE operator_tokens SET expires_at = $1 WHERE name = 'expired'`, tx.Now.UnixMilli()-1)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	told, done := map[string]bool{}, map[string]bool{}
	for _, token := range []string{revoked.Token, other.Token, other.Token[:50], "bkn_op_x"} {
		last := c.since(0)
		got := c.send(http.DefaultClient, "POST", c.operators+"/api/v1/nodes/x/revoke", "", http.Header{"Authorization": {"Bearer " + token}})
		p := got.problem(t)
		p.Instance = ""
		told[got.Status+" "+p.Type+" "+p.Title+" "+p.Detail+" "+string(p.Action)] = true
		for _, e := range c.since(int64(len(last))) {
			done[strings.Join([]string{e.ActorID, e.Actor, e.Operation, e.Target, e.Outcome, e.Summary}, "|")] = true
		}
	}
	if len(told) != 1 || len(done) != 1 {
		t.Errorf("distinct responses = %v, audit entries = %v; want one of each", told, done)
	}
}
