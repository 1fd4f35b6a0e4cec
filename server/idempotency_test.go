package server

import (
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// sendWithKey sends an operator request with an Idempotency-Key.
func (s *testServer) sendWithKey(key, method, target, body string) response {
	s.t.Helper()
	return s.send(http.DefaultClient, method, s.operatorURL+target, body, http.Header{
		"Authorization": {"Bearer " + s.token}, "Idempotency-Key": {key},
	})
}

const stopWebBody = `{"node": "web", "kind": "stop", "payload": {"app_id": "app_1", "app": "web"}}`

func TestIdempotencyKeyReplaysResponse(t *testing.T) {
	t.Parallel()
	storetest.EachMigratedURL(t, func(t *testing.T, url string) {
		s := startServer(t, Config{Database: url})
		s.join("web")
		first := s.sendWithKey("k1", "POST", "/api/v1/commands", stopWebBody)
		retry := s.sendWithKey("k1", "POST", "/api/v1/commands", stopWebBody)
		if first.StatusCode != 201 || retry.StatusCode != 201 || string(first.body) != string(retry.body) ||
			retry.Header.Get("Location") == "" || retry.Header.Get("Location") != first.Header.Get("Location") {
			t.Errorf("responses = %d %s and %d %s, want identical 201s",
				first.StatusCode, first.body, retry.StatusCode, retry.body)
		}
		if first.Header.Get("Idempotent-Replayed") != "" || retry.Header.Get("Idempotent-Replayed") != "true" {
			t.Errorf("Idempotent-Replayed = %q then %q, want it only on the retry",
				first.Header.Get("Idempotent-Replayed"), retry.Header.Get("Idempotent-Replayed"))
		}
		s.sendWithKey("k1", "POST", "/api/v1/commands", strings.Replace(stopWebBody, "app_1", "app_2", 1)).
			wantError(t, "another body", api.IdempotencyKeyReused)
		got := s.sendWithKey("k2", "POST", "/api/v1/commands", stopWebBody)
		if got.StatusCode != 201 || string(got.body) == string(first.body) {
			t.Errorf("different key: got %d %s, want a new command", got.StatusCode, got.body)
		}
		got = s.sendWithKey("k1", "PUT", "/api/v1/apps/shop", `{"image": "shop:1", "node": "web"}`)
		if got.StatusCode != 201 {
			t.Errorf("same key on another route: got %d %s, want 201", got.StatusCode, got.body)
		}
		// A rejected request has no effect, so its key can be reused.
		s.sendWithKey("k3", "POST", "/api/v1/apps/later/deployments", `{}`).
			wantError(t, "app does not exist yet", api.NotFound)
		s.asAdmin("PUT", "/api/v1/apps/later", `{"image": "shop:1", "node": "web"}`)
		if got := s.sendWithKey("k3", "POST", "/api/v1/apps/later/deployments", `{}`); got.StatusCode != 201 {
			t.Errorf("same key after a rejection: got %d %s, want 201", got.StatusCode, got.body)
		}
		s.sendWithKey(strings.Repeat("k", 256), "POST", "/api/v1/commands", stopWebBody).
			wantError(t, "a long key", api.Invalid)
		s.sendWithKey("\xff", "POST", "/api/v1/commands", stopWebBody).
			wantError(t, "invalid UTF-8 in the key", api.Invalid)
		s.sendWithKey("\xff", "DELETE", "/api/v1/join-tokens/x", ``).wantError(t, "invalid UTF-8 in the key", api.Invalid)
	})
}

func TestConcurrentRetriesTakeEffectOnce(t *testing.T) {
	t.Parallel()
	storetest.EachMigratedURL(t, func(t *testing.T, url string) {
		s := startServer(t, Config{Database: url})
		s.join("web")
		var mu sync.Mutex
		bodies, conflicts := map[string]int{}, 0
		var wg sync.WaitGroup
		for range 16 {
			wg.Go(func() {
				got := s.sendWithKey("k1", "POST", "/api/v1/commands", stopWebBody)
				mu.Lock()
				defer mu.Unlock()
				if got.StatusCode == 201 {
					bodies[string(got.body)]++
					return
				}
				got.wantError(t, "concurrent retry", api.IdempotencyKeyInUse)
				conflicts++
			})
		}
		wg.Wait()
		var page api.Page[api.CommandStatus]
		s.asAdmin("GET", "/api/v1/commands", "").decode(t, 200, &page)
		if len(bodies) != 1 || len(page.Items) != 1 {
			t.Errorf("got %d distinct responses and %d commands (%d conflicts), want 1 and 1",
				len(bodies), len(page.Items), conflicts)
		}
	})
}

// A wrong approval code uses up an attempt, but does not consume the
// idempotency key.
func TestFailedApprovalReleasesIdempotencyKey(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	s := startServer(t, Config{})
	var token api.CreatedJoinToken
	s.asAdmin("POST", "/api/v1/join-tokens", `{"name": "web"}`).decode(t, 201, &token)
	s.joinWithToken(token.Token)
	for attempt := range 2 {
		s.sendWithKey("k1", "POST", "/api/v1/nodes/web/approve", `{"code": "0000-0000"}`).
			wantError(t, "a wrong code", api.ApprovalCodeWrong)
		var n api.Node
		s.asAdmin("GET", "/api/v1/nodes/web", "").decode(t, 200, &n)
		if *n.ApprovalAttemptsLeft != 4-attempt {
			t.Errorf("attempts left = %d, want %d", *n.ApprovalAttemptsLeft, 4-attempt)
		}
	}
}

// The server does not store a join token's secret, so a retried request gets a new
// secret for the same token ID.
func TestReplayReissuesSecret(t *testing.T) {
	t.Parallel()
	storetest.EachMigratedURL(t, func(t *testing.T, url string) {
		s := startServer(t, Config{Database: url})
		var first, retry api.CreatedJoinToken
		s.sendWithKey("k1", "POST", "/api/v1/join-tokens", `{"name": "web", "auto_approve": true}`).decode(t, 201, &first)
		s.sendWithKey("k1", "POST", "/api/v1/join-tokens", `{"name": "web", "auto_approve": true}`).decode(t, 201, &retry)
		if retry.ID != first.ID || retry.NodeID != first.NodeID ||
			retry.Token == first.Token || !strings.Contains(retry.Command, retry.Token) {
			t.Errorf("tokens = %+v and %+v, want the same IDs and a new secret", first, retry)
		}
		if _, certificate := s.joinWithToken(first.Token); certificate != nil {
			t.Error("the replaced token is still valid")
		}
		if id, _ := s.joinWithToken(retry.Token); id != first.NodeID {
			t.Errorf("the new token is for %q, want %s", id, first.NodeID)
		}
		s.sendWithKey("k1", "POST", "/api/v1/join-tokens", `{"name": "web", "auto_approve": true}`).
			wantError(t, "retry after the token was used", api.TokenUsed)
	})
}
