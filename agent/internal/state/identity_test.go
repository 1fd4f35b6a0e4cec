package state_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// A crash or a mixed-up backup can leave a key, certificate and CA that do not
// match.
func TestInconsistentIdentityIsRejected(t *testing.T) {
	a := newAuthority(t)
	valid, other := a.identity("node_1"), a.identity("node_1")
	foreign := newAuthority(t).identity("node_1")
	for name, change := range map[string]func(id *state.Identity){
		"certificate of the next generation": func(id *state.Identity) { id.Certificate = other.Certificate },
		"key of the next generation":         func(id *state.Identity) { id.Key = other.Key },
		"certificate of another node":        func(id *state.Identity) { id.NodeID = "node_2" },
		"certificate of another CA": func(id *state.Identity) {
			id.Certificate, id.Key = foreign.Certificate, foreign.Key
		},
		"another CA":     func(id *state.Identity) { id.CAs = foreign.CAs },
		"no signing key": func(id *state.Identity) { id.SigningCertificates = nil },
		"another CA's signing key": func(id *state.Identity) {
			id.SigningCertificates = foreign.SigningCertificates
		},
		"node certificate as signing key": func(id *state.Identity) {
			id.SigningCertificates = []string{id.Certificate}
		},
		"node certificate as CA": func(id *state.Identity) { id.CAs = []string{id.Certificate} },
		"no CA":                  func(id *state.Identity) { id.CAs = nil },
		"CA is not PEM":          func(id *state.Identity) { id.CAs = []string{"CA"} },
		"no key":                 func(id *state.Identity) { id.Key = "" },
		"no certificate":         func(id *state.Identity) { id.Certificate = "" },
		"two certificates":       func(id *state.Identity) { id.Certificate += other.Certificate },
		"no node":                func(id *state.Identity) { id.NodeID = "" },
		"no server":              func(id *state.Identity) { id.Server = "" },
	} {
		t.Run(name, func(t *testing.T) {
			f := open(t)
			f.must(f.SaveIdentity(valid))
			bad := *valid
			change(&bad)
			if err := f.CompleteJoin(&bad); err == nil || !strings.Contains(err.Error(), "invalid identity") {
				t.Errorf("CompleteJoin() = %v, want invalid identity", err)
			}
			f.wantFiles(identityFile1)
			f.must(f.SaveIdentity(&bad)) // simulate tampering or a bad restore
			f.reopen()
			f.wantIdentity(valid)
			f.wantFiles(identityFile1, identityFile2+corruptSuffix)
		})
	}
}

func TestRenewedCertificateMustBeForTheNewKeyAndThisNode(t *testing.T) {
	a := newAuthority(t)
	id := a.identity("node_1")
	key, csr := a.newKey()
	_, otherCSR := a.newKey()
	for name, certificate := range map[string]string{
		"for another key":      a.certificate("node_1", otherCSR),
		"for the old key":      id.Certificate,
		"for another node":     a.certificate("node_2", csr),
		"from another CA":      newAuthority(t).certificate("node_1", csr),
		"none":                 "",
		"HTML page":            "<html>",
		"trailing certificate": a.certificate("node_1", csr) + id.Certificate,
	} {
		next, err := id.WithCertificate(key, certificate)
		if next != nil || err == nil || !strings.Contains(err.Error(), "invalid certificate") {
			t.Errorf("%s: got %v, %v; want an invalid certificate error", name, next, err)
		}
	}
	next, err := id.WithCertificate(key, a.certificate("node_1", csr))
	if err != nil {
		t.Fatal(err)
	}
	f := open(t)
	f.must(f.SaveIdentity(id))
	f.must(f.SaveIdentity(next))
	f.wantIdentity(next)
	got, err := f.Identity()
	f.must(err)
	if len(got.TLS().Certificate) != 1 || !got.ValidUntil().Equal(testTime.Add(api.CertificateTTL)) ||
		next.Server != id.Server || next.Name != id.Name {
		t.Errorf("unexpected identity after renewal: %+v", got)
	}
	if trusted, err := got.TrustStore(); err != nil || len(trusted.CAs) != 1 || !trusted.CAs[0].Equal(a.cert) {
		t.Errorf("TrustStore() = %+v, %v; want the original CA", trusted, err)
	}
	if id.Key == next.Key {
		t.Error("key did not change")
	}
}

// After a renewal and a restart, data sealed to the previous key can be
// decrypted, but not data sealed to older keys.
func TestOpenUsesPreviousKey(t *testing.T) {
	f, a, info := open(t), newAuthority(t), seal.Info("purpose")
	id := a.identity("node_1")
	var sealed [][]byte
	for range 3 {
		key, csr := a.newKey()
		next, err := id.WithCertificate(key, a.certificate("node_1", csr))
		f.must(err)
		recipient, err := seal.ParseRecipient(key.EncryptionKey())
		f.must(err)
		text, err := seal.Seal(recipient, info, []byte("secret"))
		f.must(err)
		id, sealed = next, append(sealed, text)
		f.must(f.SaveIdentity(id))
	}
	f.reopen()
	id, err := f.Identity()
	f.must(err)
	for i, wantOK := range []bool{false, true, true} {
		text, err := id.Open(info, sealed[i])
		if (string(text) == "secret") != wantOK || (err == nil) != wantOK {
			t.Errorf("key from %d renewals ago: Open() = %q, %v; want success = %t", 2-i, text, err, wantOK)
		}
	}
	if _, err := id.Open(seal.Info("other purpose"), sealed[2]); !errors.Is(err, api.Invalid) {
		t.Errorf("Open() with different info = %v, want invalid", err)
	}
}

func TestJoinKeyIsTheSameForTheSameToken(t *testing.T) {
	f := open(t)
	first, err := f.JoinKey("bkn_join_a")
	f.must(err)
	csr, err := first.CSR()
	f.must(err)
	f.reopen() // crash before the join response arrives
	again, err := f.JoinKey("bkn_join_a")
	f.must(err)
	if again.PEM != first.PEM {
		t.Error("retry with the same token returned a different key")
	}
	csrAgain, err := again.CSR()
	f.must(err)
	if publicKey(t, csr) != publicKey(t, csrAgain) {
		t.Error("CSRs have different public keys")
	}
	other, err := f.JoinKey("bkn_join_b")
	f.must(err)
	if other.PEM == first.PEM {
		t.Error("different tokens returned the same key")
	}
	data, err := os.ReadFile(f.Path("pending-join.json"))
	f.must(err)
	if strings.Contains(string(data), "bkn_join") {
		t.Errorf("token was written to disk: %s", data)
	}
}

func publicKey(t *testing.T, csr string) string {
	t.Helper()
	block, _ := pem.Decode([]byte(csr))
	if block == nil {
		t.Fatal("CSR is not PEM")
	}
	request, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	if request.Subject.String() != "" || len(request.Extensions) != 0 {
		t.Errorf("CSR has a subject or extensions: %v", request)
	}
	return string(request.RawSubjectPublicKeyInfo)
}

func TestCorruptJoinKeyIsReplaced(t *testing.T) {
	for name, corrupt := range corruptions {
		t.Run(name, func(t *testing.T) {
			f := open(t)
			first, err := f.JoinKey("bkn_join_a")
			f.must(err)
			f.must(corrupt(f.Path("pending-join.json")))
			replacement, err := f.JoinKey("bkn_join_a")
			f.must(err)
			if replacement.PEM == first.PEM || replacement.PEM == "" {
				t.Error("corrupt key was not replaced")
			}
			f.reopen()
			again, err := f.JoinKey("bkn_join_a")
			f.must(err)
			if again.PEM != replacement.PEM {
				t.Error("replacement key was not saved")
			}
		})
	}
}

func TestInvalidJoinKeyIsReplaced(t *testing.T) {
	ecdsaKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(ecdsaKey)
	if err != nil {
		t.Fatal(err)
	}
	f := open(t)
	first, err := f.JoinKey("bkn_join_a")
	f.must(err)
	for name, text := range map[string]string{
		"not PEM":       "key",
		"malformed key": "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n",
		"ECDSA":         string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})),
	} {
		f.must(editFile(f.Path("pending-join.json"), func(data []byte) []byte {
			i := strings.Index(string(data), `"approval_code"`) // the field after the key
			return []byte(`{"key": ` + quote(text) + `, ` + string(data[i:]))
		}))
		key, err := f.JoinKey("bkn_join_a")
		f.must(err)
		if _, err := key.CSR(); err != nil || key.PEM == first.PEM || key.PEM == text {
			t.Errorf("%s: want a new, usable key (CSR error: %v), got:\n%s", name, err, key.PEM)
		}
	}
}

func quote(s string) string { return `"` + strings.ReplaceAll(s, "\n", `\n`) + `"` }

func TestCompleteJoinClearsRevocation(t *testing.T) {
	f, a := open(t), newAuthority(t)
	f.must(f.SaveIdentity(a.identity("node_1")))
	f.must(f.Revoke("node_1"))
	f.reopen()
	revoked, err := f.Revocation()
	if err != nil || revoked == nil || revoked.NodeID != "node_1" || !revoked.At.Equal(testTime) {
		t.Fatalf("Revocation() after a restart = %+v, %v; want the marker for node_1", revoked, err)
	}
	key, err := f.JoinKey("bkn_join_a")
	f.must(err)
	csr, err := key.CSR()
	f.must(err)
	id := a.identity("node_2")
	id.Key, id.Certificate = key.PEM, a.certificate("node_2", csr)
	f.must(f.CompleteJoin(id))
	f.reopen()
	f.wantIdentity(id)
	if revoked, err := f.Revocation(); revoked != nil || err != nil {
		t.Errorf("Revocation() = %+v, %v; want nil", revoked, err)
	}
	f.wantFiles(identityFile1)
}

// Revoke deletes the node's keys and retains its name. It does not touch
// another node's identity.
func TestRevokedNodeLosesItsKeys(t *testing.T) {
	f, a := open(t), newAuthority(t)
	f.must(f.SaveIdentity(a.identity("node_1")))
	f.must(f.SaveIdentity(a.identity("node_1")))
	f.must(f.Revoke("node_0"))
	f.wantFiles(identityFile1, identityFile2, "revoked.json")
	f.must(f.Revoke("node_1"))
	f.wantFiles("revoked.json")
	want := a.identity("node_1")
	marker, err := f.Revocation()
	if err != nil || marker.NodeID != "node_1" || marker.Name != want.Name || marker.Server != want.Server {
		t.Errorf("Revocation() = %+v, %v; want the node's ID, name and server", marker, err)
	}
}

// Reset removes the identity even if some of its files were quarantined.
func TestResetRemovesIdentity(t *testing.T) {
	a := newAuthority(t)
	for name, corrupt := range corruptions {
		f := open(t)
		f.must(f.SaveIdentity(a.identity("node_1")))
		f.must(f.SaveIdentity(a.identity("node_1")))
		f.must(f.Revoke("node_0"))
		_, err := f.JoinKey("bkn_join_a")
		f.must(err)
		f.must(corrupt(f.Path(identityFile2)))
		if id, err := f.Identity(); id == nil || err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		retained := []string{"journal.db", "identity-000001.json.bak"}
		for _, name := range retained {
			f.must(os.WriteFile(f.Path(name), nil, 0o600))
		}
		f.must(f.Reset())
		f.must(os.RemoveAll(f.Path(identityFile2 + ".elsewhere")))
		f.wantFiles(retained...)
		f.reopen()
		if id, err := f.Identity(); id != nil || err != nil {
			t.Errorf("%s: Identity() = %+v, %v; want nil", name, id, err)
		}
		if marker, err := f.Revocation(); marker != nil || err != nil {
			t.Errorf("%s: Revocation() = %v, %v; want nil", name, marker, err)
		}
		f.must(f.Reset())
		f.must(f.Revoke("node_1")) // an agent that is still running receives the revocation
		f.wantFiles(retained...)
	}
}

func TestJoinIsRetryableWhileRevocationRemains(t *testing.T) {
	f, a := open(t), newAuthority(t)
	key, err := f.JoinKey("bkn_join_a")
	f.must(err)
	f.must(os.MkdirAll(filepath.Join(f.Path("revoked.json"), "not", "empty"), 0o700))
	if err := f.CompleteJoin(a.identity("node_2")); err == nil || !strings.Contains(err.Error(), "clear revoked.json") {
		t.Errorf("CompleteJoin() = %v, want an error about revoked.json", err)
	}
	f.reopen()
	if again, err := f.JoinKey("bkn_join_a"); err != nil || again.PEM != key.PEM {
		t.Errorf("retry returned a different key (error: %v)", err)
	}
}

// A power failure that corrupts revoked.json must not reactivate a revoked node.
func TestCorruptRevocationMarkerCountsAsRevoked(t *testing.T) {
	a := newAuthority(t)
	for name, corrupt := range corruptions {
		f := open(t)
		f.must(f.SaveIdentity(a.identity("node_1")))
		f.must(f.Revoke("node_1"))
		f.must(corrupt(f.Path("revoked.json")))
		if revoked, err := f.Revocation(); revoked == nil || err != nil {
			t.Errorf("%s: Revocation() = %+v, %v; want a revocation", name, revoked, err)
		}
	}
}

func TestRenewAtIsJitteredAroundMidpoint(t *testing.T) {
	a := newAuthority(t)
	base := a.identity("node_1")
	half := testTime.Add(api.CertificateTTL / 2)
	earliest, latest := half.Add(-api.CertificateTTL/20), half.Add(api.CertificateTTL/20)
	seen := map[time.Time]bool{}
	early, late := 0, 0
	for range 200 {
		key, csr := a.newKey()
		id, err := base.WithCertificate(key, a.certificate("node_1", csr))
		if err != nil {
			t.Fatal(err)
		}
		at := id.RenewAt(api.CertificateBackdate)
		if at.Before(earliest) || at.After(latest) {
			t.Fatalf("renewed at %v, want %v to %v", at, earliest, latest)
		}
		seen[at] = true
		if at.Before(half.Add(-api.CertificateTTL / 40)) {
			early++
		}
		if at.After(half.Add(api.CertificateTTL / 40)) {
			late++
		}
	}
	if len(seen) < 80 || early < 20 || late < 20 {
		t.Errorf("poor spread over 200 certificates: %d distinct times, %d early, %d late", len(seen), early, late)
	}
}

func TestRenewAtIsStableAcrossRestarts(t *testing.T) {
	f, a := open(t), newAuthority(t)
	f.must(f.SaveIdentity(a.identity("node_1")))
	first, err := f.Identity()
	f.must(err)
	f.reopen()
	again, err := f.Identity()
	f.must(err)
	if !first.RenewAt(api.CertificateBackdate).Equal(again.RenewAt(api.CertificateBackdate)) {
		t.Errorf("RenewAt() changed from %v to %v",
			first.RenewAt(api.CertificateBackdate), again.RenewAt(api.CertificateBackdate))
	}
}
