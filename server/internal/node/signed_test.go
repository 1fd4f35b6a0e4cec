package node_test

import (
	"crypto/ed25519"
	"errors"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

// A node signs only where an operator has allowed it, for the node or for all.
func TestSigningIsAllowed(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, b := f.Join(t, "web-1"), f.JoinWith(t, api.CreateJoinTokenRequest{Name: "web-2", AllowSigned: true}, api.JoinRequest{})
		may := func(what string, a *servertest.Agent, want error) {
			t.Helper()
			if _, err := f.Nodes.Authorize(t.Context(), auth.Caller{Node: a.ID, Signed: true}); !errors.Is(err, want) {
				t.Errorf("%s: want %v, got %v", what, want, err)
			}
			if err := f.Authorize(t, a.ID); err != nil {
				t.Errorf("%s, with its certificate: %v", what, err)
			}
			if n, err := f.Nodes.Get(t.Context(), api.NodeRequest{Node: a.ID}); err != nil || n.AllowSigned != (want == nil) {
				t.Errorf("%s: the node shows %v, %v", what, n.AllowSigned, err)
			}
		}
		may("at first", a, api.SigningNotAllowed)
		may("by its token", b, nil)
		for _, allow := range []bool{true, false} {
			if n, err := f.Nodes.AllowSigned(t.Context(), api.AllowSignedRequest{Node: "web-1", Allow: allow}); err != nil || n.AllowSigned != allow {
				t.Errorf("allow %v: %v, %v", allow, n.AllowSigned, err)
			}
			may("by an operator", a, map[bool]error{false: api.SigningNotAllowed}[allow])
		}
		f.Reconfigure(func(cfg *wiring.Config) { cfg.AllowSigned = true })
		may("with all others", a, nil)
		if _, err := f.Nodes.AllowSigned(t.Context(), api.AllowSignedRequest{Node: "web-9"}); !errors.Is(err, api.NotFound) {
			t.Errorf("nobody: %v", err)
		}
	})
}

// The keys of a node change with its certificate. The one before is good until the
// next has been used: the answer that brought it may be lost.
func TestSignersChange(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		token := f.Token(t, api.CreateJoinTokenRequest{Name: "web-1"})
		var keys []ed25519.PublicKey
		next := func() string {
			key := servertest.Key(t)
			keys = append(keys, key.Public().(ed25519.PublicKey))
			return servertest.CSR(t, key)
		}
		joined, err := f.Enroll.Join(t.Context(), api.JoinRequest{Token: token.Token, CSR: next()})
		if err != nil {
			t.Fatal(err)
		}
		signers := func(want ...bool) (last auth.Caller) {
			t.Helper()
			for i, key := range keys {
				c, found, err := f.Nodes.LookupSigningKey(t.Context(), seal.KeyHash(key))
				if good := err == nil && key.Equal(found) && c.Node == joined.NodeID && c.Signed; good != want[i] || !good && !errors.Is(err, api.NodeUnknown) {
					t.Errorf("key %d of %d: want %v, got %+v, %v", i+1, len(keys), want[i], c, err)
				}
				last = c
			}
			return last
		}
		caller := signers(true)
		if end := f.Clock.Now().Add(api.CertificateTTL); !caller.ExpiresAt.Equal(end) || caller.CA != f.Authority.Pin() {
			t.Errorf("it is good until %v, of CA %s; want %v, %s", caller.ExpiresAt, caller.CA, end, f.Authority.Pin())
		}
		renew := func(by auth.Caller) {
			t.Helper()
			f.Clock.Advance(api.CertificateTTL / 2)
			if _, err := f.Enroll.Renew(auth.WithCaller(t.Context(), by), api.RenewRequest{CSR: next()}); err != nil {
				t.Fatal(err)
			}
		}
		renew(caller)
		newer := signers(true, true)
		renew(caller) // the answer was lost
		signers(true, true, true)
		renew(newer)
		signers(false, true, true, true)
	})
}
