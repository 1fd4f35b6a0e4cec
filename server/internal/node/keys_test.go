package node_test

import (
	"crypto/ed25519"
	"errors"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// Each renewal adds a key. The previous key stays valid until the node renews
// with a newer one, because a renewal response can be lost.
func TestSigningKeysRotateOnRenewal(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		token := f.Token(t, api.CreateJoinTokenRequest{Name: "web-1"})
		var keys []ed25519.PublicKey
		newCSR := func() string {
			key := servertest.Key(t)
			keys = append(keys, key.Public().(ed25519.PublicKey))
			return servertest.CSR(t, key)
		}
		joined, err := f.Enroll.Join(t.Context(), api.JoinRequest{Token: token.Token, CSR: newCSR()})
		if err != nil {
			t.Fatal(err)
		}
		wantValidKeys := func(want ...bool) (last auth.Caller) {
			t.Helper()
			for i, key := range keys {
				c, found, err := f.Nodes.LookupSigningKey(t.Context(), seal.KeyHash(key))
				valid := err == nil && key.Equal(found) && c.Node == joined.NodeID && c.Signed
				if valid != want[i] || !valid && !errors.Is(err, api.NodeUnknown) {
					t.Errorf("LookupSigningKey(key %d of %d) = %+v, %v; want valid = %v",
						i+1, len(keys), c, err, want[i])
				}
				last = c
			}
			return last
		}
		caller := wantValidKeys(true)
		expiry := f.Clock.Now().Add(api.CertificateTTL)
		if !caller.ExpiresAt.Equal(expiry) || caller.CA != f.Authority.Pin() {
			t.Errorf("expiry and CA = %v, %s; want %v, %s", caller.ExpiresAt, caller.CA, expiry, f.Authority.Pin())
		}
		renew := func(c auth.Caller) {
			t.Helper()
			f.Clock.Advance(api.CertificateTTL / 2)
			if _, err := f.Enroll.Renew(auth.WithCaller(t.Context(), c), api.RenewRequest{CSR: newCSR()}); err != nil {
				t.Fatal(err)
			}
		}
		renew(caller)
		newer := wantValidKeys(true, true)
		renew(caller) // as if the response had been lost
		wantValidKeys(true, true, true)
		renew(newer)
		wantValidKeys(false, true, true, true)
	})
}
