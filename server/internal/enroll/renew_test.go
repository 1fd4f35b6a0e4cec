package enroll_test

import (
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestRenewCertifiesNewKey(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, key := f.Join(t, "web"), servertest.Key(t)
		f.Clock.Advance(12 * time.Hour)
		res, err := f.Enroll.Renew(a.Context(t.Context()), api.RenewRequest{CSR: servertest.CSR(t, key)})
		if err != nil {
			t.Fatal(err)
		}
		c, err := seal.ParseCertificate(res.Certificate)
		if err != nil || c.Subject.CommonName != a.ID || !key.Public().(ed25519.PublicKey).Equal(c.PublicKey) {
			t.Errorf("certificate subject = %v, %v; want the node's ID and new key", c.Subject, err)
		}
		n, err := f.Nodes.Get(t.Context(), api.NodeRequest{Node: a.ID})
		if err != nil || !n.CertificateExpiresAt.Equal(f.Clock.Now().Add(api.CertificateTTL)) {
			t.Errorf("CertificateExpiresAt = %v, %v; want the new certificate's expiry", n.CertificateExpiresAt, err)
		}
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: a.ID}); err != nil {
			t.Fatal(err)
		}
		_, err = f.Enroll.Renew(a.Context(t.Context()), api.RenewRequest{CSR: servertest.CSR(t, key)})
		servertest.WantCode(t, "renew a revoked node", err, api.NodeRevoked)
	})
}

// The server encrypts data for a node with the encryption key that belongs to the
// certificate that the node presents. If a renewal response is lost, the node still
// presents its old certificate, so the server must retain the old key.
func TestRenewRetainsKeysInUse(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		identityKeys := []ed25519.PrivateKey{servertest.Key(t), servertest.Key(t), servertest.Key(t)}
		encryptionKey := func(i int) []byte { return seal.SealingKey(identityKeys[i]).PublicKey().Bytes() }
		res, err := f.Enroll.Join(t.Context(), api.JoinRequest{
			Token:         f.Token(t, api.CreateJoinTokenRequest{}).Token,
			CSR:           servertest.CSR(t, identityKeys[0]),
			EncryptionKey: encryptionKey(0),
		})
		if err != nil {
			t.Fatal(err)
		}
		firstExpiry := f.Clock.Now().Add(api.CertificateTTL)
		renew := func(expiresAt time.Time, i int, key []byte) error {
			f.Clock.Advance(time.Hour)
			ctx := auth.WithCaller(t.Context(), auth.Caller{Node: res.NodeID, ExpiresAt: expiresAt})
			_, err := f.Enroll.Renew(ctx, api.RenewRequest{CSR: servertest.CSR(t, identityKeys[i]), EncryptionKey: key})
			return err
		}
		wantKeys := func(want ...int) {
			t.Helper()
			for _, i := range want {
				if f.Count(t, `FROM node_keys WHERE node_id = $1 AND hash = $2 AND encryption_key = $3`, res.NodeID,
					seal.KeyHash(identityKeys[i].Public().(ed25519.PublicKey)),
					base64.StdEncoding.EncodeToString(encryptionKey(i))) != 1 {
					t.Errorf("key %d was deleted", i)
				}
			}
			if n := f.Count(t, `FROM node_keys`); n != len(want) {
				t.Errorf("got %d stored keys, want keys %v", n, want)
			}
		}
		servertest.WantCode(t, "low-order key", renew(firstExpiry, 1, make([]byte, 32)), api.Invalid)
		wantKeys(0)
		// Renew twice with the first key, as if the first response had been lost.
		err = errors.Join(renew(firstExpiry, 1, encryptionKey(1)), renew(firstExpiry, 2, encryptionKey(2)))
		if err != nil {
			t.Fatal(err)
		}
		wantKeys(0, 1, 2)
		// Authenticate with the newest key.
		if err := renew(firstExpiry.Add(3*time.Hour), 2, encryptionKey(2)); err != nil {
			t.Fatal(err)
		}
		wantKeys(2)
	})
}
