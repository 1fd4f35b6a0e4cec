package server

import (
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// sendWithKey sends an operator request with an Idempotency-Key.
func (c *control) named(key, method, target, body string) reply {
	c.t.Helper()
	return c.send(http.DefaultClient, method, c.operators+target, body, http.Header{
		"Authorization": {"Bearer " + c.token}, "Idempotency-Key": {key},
	})
}

const stopWeb = `{"node": "web", "kind": "stop", "payload": {"app_id": "app_1", "app": "web"}}`

func TestRepeatIsAnsweredLikeTheFirst(t *testing.T) {
	t.Parallel()
	storetest.EachURL(t, func(t *testing.T, url string) {
		c := run(t, Config{Database: url})
		c.join("web")
		first := c.named("k1", "POST", "/api/v1/commands", stopWeb)
		again := c.named("k1", "POST", "/api/v1/commands", stopWeb)
		if first.StatusCode != 201 || again.StatusCode != 201 || string(first.body) != string(again.body) ||
			again.Header.Get("Location") == "" || again.Header.Get("Location") != first.Header.Get("Location") {
			t.Errorf("responses = %d %s and %d %s, want identical 201s", first.StatusCode, first.body, again.StatusCode, again.body)
		}
		if first.Header.Get("Idempotent-Replayed") != "" || again.Header.Get("Idempotent-Replayed") != "true" {
			t.Errorf("Idempotent-Replayed = %q then %q, want it only on the retry", first.Header.Get("Idempotent-Replayed"), again.Header.Get("Idempotent-Replayed"))
		}
		c.named("k1", "POST", "/api/v1/commands", strings.Replace(stopWeb, "app_1", "app_2", 1)).refused(t, "another body", api.IdempotencyKeyReused)
		if got := c.named("k2", "POST", "/api/v1/commands", stopWeb); got.StatusCode != 201 || string(got.body) == string(first.body) {
			t.Errorf("different key: got %d %s, want a new command", got.StatusCode, got.body)
		}
		if got := c.named("k1", "PUT", "/api/v1/apps/shop", `{"image": "shop:1", "node": "web"}`); got.StatusCode != 201 {
			t.Errorf("same key on another route: got %d %s, want 201", got.StatusCode, got.body)
		}
		// A rejected request has no effect, so its key can be reused.
		c.named("k3", "POST", "/api/v1/apps/later/deployments", `{}`).refused(t, "app does not exist yet", api.NotFound)
		c.operate("PUT", "/api/v1/apps/later", `{"image": "shop:1", "node": "web"}`)
		if got := c.named("k3", "POST", "/api/v1/apps/later/deployments", `{}`); got.StatusCode != 201 {
			t.Errorf("same key after a rejection: got %d %s, want 201", got.StatusCode, got.body)
		}
		c.named(strings.Repeat("k", 256), "POST", "/api/v1/commands", stopWeb).refused(t, "a long key", api.Invalid)
		c.named("\xff", "POST", "/api/v1/commands", stopWeb).refused(t, "invalid UTF-8 in the key", api.Invalid)
		c.named("\xff", "DELETE", "/api/v1/join-tokens/x", ``).refused(t, "invalid UTF-8 in the key", api.Invalid)
	})
}

func TestRepeatsAtOnceHaveOneEffect(t *testing.T) {
	t.Parallel()
	storetest.EachURL(t, func(t *testing.T, url string) {
		c := run(t, Config{Database: url})
		c.join("web")
		var mu sync.Mutex
		bodies, busy := map[string]int{}, 0
		var wg sync.WaitGroup
		for range 16 {
			wg.Go(func() {
				got := c.named("k1", "POST", "/api/v1/commands", stopWeb)
				mu.Lock()
				defer mu.Unlock()
				if got.StatusCode == 201 {
					bodies[string(got.body)]++
					return
				}
				got.refused(t, "concurrent retry", api.IdempotencyKeyInUse)
				busy++
			})
		}
		wg.Wait()
		var page api.Page[api.CommandStatus]
		c.operate("GET", "/api/v1/commands", "").into(t, 200, &page)
		if len(bodies) != 1 || len(page.Items) != 1 {
			t.Errorf("got %d distinct responses and %d commands (%d conflicts), want 1 and 1", len(bodies), len(page.Items), busy)
		}
	})
}

// A wrong approval code uses up an attempt, but does not consume the
// idempotency key.
func TestRefusedApprovalLeavesNoKey(t *testing.T) {
	t.Parallel()
	c := run(t, Config{})
	var token api.CreatedJoinToken
	c.operate("POST", "/api/v1/join-tokens", `{"name": "web"}`).into(t, 201, &token)
	c.joinBy(token.Token)
	for left := range 2 {
		c.named("k1", "POST", "/api/v1/nodes/web/approve", `{"code": "0000-0000"}`).refused(t, "a wrong code", api.ApprovalCodeWrong)
		var n api.Node
		if c.operate("GET", "/api/v1/nodes/web", "").into(t, 200, &n); *n.ApprovalAttemptsLeft != 4-left {
			t.Errorf("attempts left = %d, want %d", *n.ApprovalAttemptsLeft, 4-left)
		}
	}
}

// Secrets are not stored, so a retry gets a new secret for the same token ID.
func TestRepeatReplacesASecret(t *testing.T) {
	t.Parallel()
	storetest.EachURL(t, func(t *testing.T, url string) {
		c := run(t, Config{Database: url})
		var first, again api.CreatedJoinToken
		c.named("k1", "POST", "/api/v1/join-tokens", `{"name": "web", "auto_approve": true}`).into(t, 201, &first)
		c.named("k1", "POST", "/api/v1/join-tokens", `{"name": "web", "auto_approve": true}`).into(t, 201, &again)
		if again.ID != first.ID || again.NodeID != first.NodeID || again.Token == first.Token || !strings.Contains(again.Command, again.Token) {
			t.Errorf("tokens = %+v and %+v, want the same IDs and a new secret", first, again)
		}
		if _, certificate := c.joinBy(first.Token); certificate != nil {
			t.Error("the replaced token is still valid")
		}
		if id, _ := c.joinBy(again.Token); id != first.NodeID {
			t.Errorf("the new token is for %q, want %s", id, first.NodeID)
		}
		c.named("k1", "POST", "/api/v1/join-tokens", `{"name": "web", "auto_approve": true}`).refused(t, "after it was used", api.TokenUsed)
	})
}
