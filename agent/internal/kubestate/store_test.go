package kubestate_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"log/slog"
	"math/big"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/kubeapi"
	"github.com/beckon-fleet/beckon/agent/internal/kubestate"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/internal/kubetest"
)

type fixture struct {
	t      *testing.T
	server *kubetest.Server
}

func newFixture(t *testing.T) fixture {
	f := fixture{t, kubetest.New(t)}
	f.server.Apply(kubetest.Secret("default", "identity"))
	return f
}

func (f fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f fixture) tryOpen() (*kubestate.Store, error) {
	client, err := kubeapi.NewClient(f.server.AdminConfig())
	f.must(err)
	return kubestate.Open(f.t.Context(), client, "default", "identity")
}

// open simulates the start of a pod.
func (f fixture) open() *kubestate.Store {
	f.t.Helper()
	store, err := f.tryOpen()
	f.must(err)
	return store
}

func (f fixture) secret() kubetest.Object { return f.server.Get("Secret", "default", "identity") }

// contents returns the decoded data of the Secret.
func (f fixture) contents() string {
	data, err := base64.StdEncoding.DecodeString(f.secret().Get("data").(map[string]any)["state.json"].(string))
	f.must(err)
	return string(data)
}

// identity returns a valid identity for key, issued by a new CA.
func (f fixture) identity(key state.Key) *state.Identity {
	public, private, err := ed25519.GenerateKey(nil)
	f.must(err)
	ca := &x509.Certificate{
		Subject: pkix.Name{CommonName: "CA"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	issue := func(template *x509.Certificate, key any) string {
		template.SerialNumber = big.NewInt(1)
		template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
		der, err := x509.CreateCertificate(rand.Reader, template, ca, key, private)
		f.must(err)
		return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}
	block, _ := pem.Decode([]byte(key.PEM))
	nodeKey, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	f.must(err)
	signing := &x509.Certificate{UnknownExtKeyUsage: []asn1.ObjectIdentifier{seal.SignerUsage}}
	leaf := &x509.Certificate{Subject: pkix.Name{CommonName: "node_1"}}
	id := &state.Identity{
		NodeID: "node_1", Name: "prod", Server: "https://beckon.example:8443", Key: key.PEM, ApprovalCode: key.Code,
		CAs: []string{issue(ca, public)}, SigningCertificates: []string{issue(signing, public)},
		Certificate: issue(leaf, nodeKey.(ed25519.PrivateKey).Public()),
	}
	f.must(id.Validate())
	return id
}

// join returns the store of a pod that has joined and awaits approval.
func (f fixture) join() (*kubestate.Store, state.Key) {
	store := f.open()
	key, err := store.JoinKey("token")
	f.must(err)
	f.must(store.CompleteJoin(f.identity(key), "token"))
	return store, key
}

// keyText returns the first base64 line of a PEM key. Unlike the whole key, it has no
// newlines for JSON to escape, so tests can search for it in the stored state.
func keyText(key state.Key) string { return strings.Split(key.PEM, "\n")[1] }

func TestNewPodTakesOverTheSession(t *testing.T) {
	f := newFixture(t)
	if first, second := f.open().Session(), f.open().Session(); !second.CanTakeOverFrom(first) {
		t.Errorf("session %s cannot take over from %s", second, first)
	}
}

func TestJoinKeyIsReusedForTheSameToken(t *testing.T) {
	f := newFixture(t)
	first, err := f.open().JoinKey("a")
	f.must(err)
	if again, err := f.open().JoinKey("a"); err != nil || again.PEM != first.PEM || again.Code != first.Code {
		t.Errorf("JoinKey() after a restart = another key or code, %v", err)
	}
	if other, err := f.open().JoinKey("b"); err != nil || other.PEM == first.PEM || other.Code == first.Code {
		t.Errorf("JoinKey() for another token = the same key or code, %v", err)
	}
}

func TestApprovalCodeSurvivesRenewalButIsNotStored(t *testing.T) {
	f := newFixture(t)
	store, joinKey := f.join()
	renewedKey, err := state.NewKey()
	f.must(err)
	renewedKey.Code = joinKey.Code
	f.must(store.SaveIdentity(f.identity(renewedKey)))
	if strings.Contains(f.contents(), string(joinKey.Code)) {
		t.Error("the Secret contains the approval code")
	}

	store = f.open()
	id := store.State().Identity
	if id.ApprovalCode != joinKey.Code || id.Key != renewedKey.PEM {
		t.Errorf("code after a restart = %q, want %q and the renewed key", id.ApprovalCode, joinKey.Code)
	}
	state.NewNode(store, id, store.State().Cached, slog.New(slog.DiscardHandler)).UpdateRegistration("", true)
	if code := f.open().State().Identity.ApprovalCode; code != "" || strings.Contains(f.contents(), keyText(joinKey)) {
		t.Errorf("after approval: code = %q, want neither a code nor the join key", code)
	}
}

func TestRevokeDeletesTheKey(t *testing.T) {
	f := newFixture(t)
	store, key := f.join()
	if !strings.Contains(f.contents(), keyText(key)) {
		t.Fatal("the Secret does not contain the key")
	}
	f.must(store.Revoke(state.Revocation{NodeID: "node_1"}))
	got := f.open().State()
	if got.Identity != nil || got.Revocation == nil || got.TokenSHA256 != "token" ||
		strings.Contains(f.contents(), keyText(key)) {
		t.Errorf("Secret after Revoke() = %s, want only the revocation and the token's hash", f.contents())
	}
}

func TestOldPodCannotWrite(t *testing.T) {
	f := newFixture(t)
	old, _ := f.join()
	current := f.open()
	want := f.contents()
	if err := old.Revoke(state.Revocation{}); !errors.Is(err, kubestate.ErrSuperseded) || f.contents() != want {
		t.Errorf("Revoke() by the old pod = %v, want ErrSuperseded and no change", err)
	}
	if !old.Superseded() || current.Superseded() {
		t.Errorf("Superseded() = %v (old), %v (current)", old.Superseded(), current.Superseded())
	}
}

func TestUpdatePreservesConcurrentMetadataChange(t *testing.T) {
	f := newFixture(t)
	store := f.open()
	f.server.Apply(f.secret().Set("metadata.labels.chart", "v2"))
	f.must(store.Update(func(s *kubestate.State) { s.TokenSHA256 = "new" }))
	if label := f.secret().Get("metadata.labels.chart"); label != "v2" || f.open().State().TokenSHA256 != "new" {
		t.Errorf("label = %v and data = %s, want both changes", label, f.contents())
	}
}

func TestConfigIsWrittenOnlyWhenItChanges(t *testing.T) {
	f := newFixture(t)
	store := f.open()
	save := func(seq int64, digest string) error {
		return store.SaveCachedState(state.CachedState{ConfigSeq: seq, Config: api.Config{Digest: digest}})
	}
	f.must(save(1, "a"))
	f.server.Intercept(func(kubetest.Request) int { return http.StatusInternalServerError })
	if err := save(2, "a"); err != nil {
		t.Errorf("saving the same config = %v, want no request", err)
	}
	if err := save(3, "b"); err == nil {
		t.Error("saving a new config during an outage succeeded")
	}
	f.server.Intercept(nil)
	f.must(save(4, "b"))
	if got := f.open().State().Cached; got.ConfigSeq != 4 || got.Config.Digest != "b" {
		t.Errorf("cached state after a restart = %+v, want seq 4 and digest b", got)
	}
}

func TestUnreadableStateIsNotReplaced(t *testing.T) {
	f := newFixture(t)
	for _, data := range []string{`{"format":`, `{"format":2}`, `{"format":1,"identity":{"node_id":"node_1"}}`} {
		encoded := base64.StdEncoding.EncodeToString([]byte(data))
		f.server.Apply(f.secret().Set("data", map[string]any{"state.json": encoded}))
		if _, err := f.tryOpen(); !errors.Is(err, kubestate.ErrUnreadable) || f.contents() != data {
			t.Errorf("Open(%s) = %v, want ErrUnreadable and no change", data, err)
		}
	}
}

func TestWritesSucceedDespiteSlowAdmissionWebhooks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fixture{t, kubetest.NewInMemory(t)}
		f.server.Apply(kubetest.Secret("default", "identity"))
		f.server.Intercept(func(r kubetest.Request) int {
			if r.Verb == "update" {
				time.Sleep(20 * time.Second) // two webhooks time out and are ignored
			}
			return 0
		})
		_, err := f.open().JoinKey("token")
		f.must(err)
	})
}
