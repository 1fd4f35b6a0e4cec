package enroll_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestJoinRejectsUnusableTokens(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		_, err := join(t, f, "bkn_join_guessed", servertest.Key(t))
		servertest.WantCode(t, "unknown", err, api.TokenInvalid)

		revoked := f.Token(t, api.CreateJoinTokenRequest{})
		if _, err := f.Enroll.RevokeToken(t.Context(), api.RevokeJoinTokenRequest{ID: revoked.ID}); err != nil {
			t.Fatal(err)
		}
		_, err = join(t, f, revoked.Token, servertest.Key(t))
		servertest.WantCode(t, "revoked", err, api.TokenInvalid)

		expired := f.Token(t, api.CreateJoinTokenRequest{ExpiresInS: 60})
		valid := f.Token(t, api.CreateJoinTokenRequest{ExpiresInS: 60})
		f.Clock.Advance(time.Minute - time.Millisecond)
		if _, err := join(t, f, valid.Token, servertest.Key(t)); err != nil {
			t.Errorf("Join() just before expiry = %v, want nil", err)
		}
		f.Clock.Advance(time.Millisecond)
		_, err = join(t, f, expired.Token, servertest.Key(t))
		servertest.WantCode(t, "expired", err, api.TokenExpired)
	})
}

func TestNodeNaming(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		long := strings.Repeat("x", 60)
		// In want, "*" stands for the last 8 characters of the node ID.
		for _, c := range []struct{ tokenName, hostname, want string }{
			{"", "web-7.example.com", "web-7"},
			{"", "WEB_8", "web-8"},
			{"", "web-7", "web-7-*"}, // taken
			{"", "", "node-*"},
			{"", ".local", "node-*"},
			{"", "---", "node-*"},
			{"", "日本", "node-*"},
			{"", "größe", "gr--e"},
			{"", "a\x01b\n", "a-b"},
			{"", long, long[:40]},
			{"", long, long[:31] + "-*"},
			{"chosen", "host", "chosen"},
			{"pending-jobs", "host", "pending-jobs"}, // resembles a placeholder name
			{"", "chosen", "chosen-*"},
			{"", "10.0.0.1", "10"},
		} {
			a := f.JoinWith(t, api.CreateJoinTokenRequest{Name: c.tokenName}, api.JoinRequest{Hostname: c.hostname})
			if want := strings.Replace(c.want, "*", a.ID[len(a.ID)-8:], 1); a.Name != want || !api.ValidName(a.Name) {
				t.Errorf("token name %q, hostname %q: name = %q, want %q", c.tokenName, c.hostname, a.Name, want)
			}
		}
		_, err := f.Enroll.CreateToken(t.Context(), api.CreateJoinTokenRequest{Name: "chosen"})
		servertest.WantCode(t, "duplicate name", err, api.NameTaken)
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: "chosen"}); err != nil {
			t.Fatal(err)
		}
		f.Join(t, "chosen")
	})
}

// An agent's own labels need an admin's approval and cannot override the
// token's.
func TestTokenLabelsOverrideAgentLabels(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.JoinUnapproved(t, api.CreateJoinTokenRequest{Labels: api.Labels{"env": "prod", "rack": "7"}},
			api.JoinRequest{Labels: api.Labels{"env": "mine", "disk": "ssd"}})
		_, err := a.ApproveAs(t, api.ScopeDeploy)
		servertest.WantCode(t, "approval with scope deploy", err, api.InsufficientScope)
		n, err := a.Approve(t)
		if want := (api.Labels{"env": "prod", "rack": "7", "disk": "ssd"}); err != nil || !maps.Equal(n.Labels, want) {
			t.Errorf("labels = %v, %v; want %v", n.Labels, err, want)
		}
	})
}

// An automatically approved agent cannot gain secrets or apps by choosing
// labels or by using a removed node's name as its hostname.
func TestAutoApprovedAgentCannotEscalate(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		f.Join(t, "vault")
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: "vault"}); err != nil {
			t.Fatal(err)
		}
		a := f.JoinWith(t, api.CreateJoinTokenRequest{Labels: api.Labels{"env": "test"}},
			api.JoinRequest{Hostname: "vault", Labels: api.Labels{"env": "prod", "role": "vault"}})
		n, err := f.Nodes.Get(t.Context(), api.NodeRequest{Node: a.ID})
		if err != nil || !maps.Equal(n.Labels, api.Labels{"env": "test"}) ||
			n.Name == "vault" || !strings.HasPrefix(n.Name, "vault-") {
			t.Errorf("node = %s with labels %v, %v; want a suffixed name and only the token's labels",
				n.Name, n.Labels, err)
		}
		if n := f.Count(t, `FROM events WHERE node_id = $1 AND message LIKE '%were ignored%'`, a.ID); n != 1 {
			t.Errorf("got %d events about ignored labels, want 1", n)
		}
	})
}

func TestPendingNodeIsDeletedWhenTokenIsUnusable(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		revoked := f.Token(t, api.CreateJoinTokenRequest{Name: "revoked"})
		expired := f.Token(t, api.CreateJoinTokenRequest{Name: "expired", ExpiresInS: 60})
		valid := f.Token(t, api.CreateJoinTokenRequest{Name: "valid"})
		used := f.Join(t, "used")
		n, err := f.Nodes.Get(t.Context(), api.NodeRequest{Node: "valid"})
		if err != nil || n.Status != api.StatusPending || n.Presence != api.PresenceUnknown {
			t.Errorf("Get() before the join = %+v, %v; want a pending node", n, err)
		}
		for range 2 { // idempotent
			token, err := f.Enroll.RevokeToken(t.Context(), api.RevokeJoinTokenRequest{ID: revoked.ID})
			if err != nil || token.State != api.TokenStateRevoked {
				t.Fatalf("RevokeToken() = %+v, %v; want a revoked token", token, err)
			}
		}
		f.Clock.Advance(time.Minute)
		for range 2 {
			if err := f.Enroll.Sweep(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		page, err := f.Nodes.List(t.Context(), api.ListNodesRequest{})
		names := []string{}
		for _, n := range page.Items {
			names = append(names, n.Name)
		}
		if err != nil || !slices.Equal(names, []string{"used", "valid"}) {
			t.Errorf("remaining nodes = %v, %v; want used and valid", names, err)
		}
		states := map[string]api.JoinTokenState{}
		tokens, err := f.Enroll.ListTokens(t.Context(), api.ListJoinTokensRequest{})
		for _, token := range tokens.Items {
			states[token.NodeID] = token.State
		}
		want := map[string]api.JoinTokenState{
			revoked.NodeID: api.TokenStateRevoked, expired.NodeID: api.TokenStateExpired,
			valid.NodeID: api.TokenStateUnused, used.ID: api.TokenStateUsed,
		}
		if err != nil || !maps.Equal(states, want) {
			t.Errorf("token states = %v, %v; want %v", states, err, want)
		}
		for _, token := range tokens.Items {
			if token.State == api.TokenStateUsed {
				_, err := f.Enroll.RevokeToken(t.Context(), api.RevokeJoinTokenRequest{ID: token.ID})
				servertest.WantCode(t, "revoke a used token", err, api.TokenUsed)
			}
		}
		_, err = f.Enroll.RevokeToken(t.Context(), api.RevokeJoinTokenRequest{ID: "jtk_none"})
		servertest.WantCode(t, "revoke an unknown token", err, api.NotFound)
	})
}

func TestRevokingPendingNodeRevokesToken(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		token := f.Token(t, api.CreateJoinTokenRequest{Name: "web"})
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: "web"}); err != nil {
			t.Fatal(err)
		}
		_, err := join(t, f, token.Token, servertest.Key(t))
		servertest.WantCode(t, "join with the revoked node's token", err, api.TokenInvalid)
	})
}
