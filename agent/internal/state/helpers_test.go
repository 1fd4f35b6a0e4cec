package state_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/json"
	"encoding/pem"
	"log/slog"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

var testTime = time.Date(2026, 11, 30, 12, 0, 0, 0, time.UTC)

func clock() time.Time { return testTime }

// fixture is a state directory and its captured log.
type fixture struct {
	*state.Dir
	t   *testing.T
	dir string
	log *bytes.Buffer
}

func open(t *testing.T) *fixture {
	t.Helper()
	f := &fixture{t: t, dir: filepath.Join(t.TempDir(), "state"), log: new(bytes.Buffer)}
	f.reopen()
	return f
}

// reopen simulates an agent restart.
func (f *fixture) reopen() {
	f.t.Helper()
	dir, err := state.Open(f.dir, clock, slog.New(slog.NewTextHandler(f.log, nil)))
	if err != nil {
		f.t.Fatal(err)
	}
	f.Dir = dir
}

// readOnly opens the directory as the status command does.
func (f *fixture) readOnly() *state.Dir {
	return state.OpenReadOnly(f.dir, clock, slog.New(slog.NewTextHandler(f.log, nil)))
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// fileNames lists the files in the directory.
func (f *fixture) fileNames() (names []string) {
	f.t.Helper()
	entries, err := os.ReadDir(f.dir)
	f.must(err)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// wantFiles checks that the directory contains exactly these files.
func (f *fixture) wantFiles(want ...string) {
	f.t.Helper()
	slices.Sort(want)
	if got := f.fileNames(); !slices.Equal(got, want) {
		f.t.Errorf("files = %v, want %v", got, want)
	}
}

// wantIdentity checks that the stored identity has want's key and certificate.
func (f *fixture) wantIdentity(want *state.Identity) {
	f.t.Helper()
	id, err := f.Identity()
	if err != nil || id == nil || id.Certificate != want.Certificate || id.Key != want.Key {
		f.t.Errorf("Identity() = %+v, %v; want that of %s", id, err, want.NodeID)
	}
}

// authority is a fleet's CA.
type authority struct {
	t       *testing.T
	cert    *x509.Certificate
	key     *ecdsa.PrivateKey
	signer  seal.Signer
	signing *x509.Certificate // certificate of signer's public key
}

func newAuthority(t *testing.T) authority {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	a := authority{t: t, key: key}
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "Beckon CA"},
		NotBefore:             testTime.AddDate(-1, 0, 0),
		NotAfter:              testTime.AddDate(20, 0, 0),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	a.cert = a.sign(template, template, key.Public())
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	a.signer = seal.Signer{ID: seal.KeyID(public), Private: private}
	a.signing = a.sign(&x509.Certificate{
		SerialNumber:       big.NewInt(2),
		NotBefore:          testTime,
		NotAfter:           testTime.AddDate(20, 0, 0),
		UnknownExtKeyUsage: []asn1.ObjectIdentifier{seal.SignerUsage},
	}, a.cert, public)
	return a
}

// signTrustDocument signs a trust document for node.
func (a authority) signTrustDocument(node string, doc api.TrustDocument) api.Envelope {
	a.t.Helper()
	data, err := json.Marshal(doc)
	if err != nil {
		a.t.Fatal(err)
	}
	return a.signer.Sign(seal.TagTrust, node, 1, data)
}

func (a authority) sign(template, parent *x509.Certificate, public any) *x509.Certificate {
	a.t.Helper()
	der, err := x509.CreateCertificate(rand.Reader, template, parent, public, a.key)
	if err != nil {
		a.t.Fatal(err)
	}
	c, err := x509.ParseCertificate(der)
	if err != nil {
		a.t.Fatal(err)
	}
	return c
}

// certificate issues a node certificate for csr, as the server does.
func (a authority) certificate(node, csr string) string {
	a.t.Helper()
	block, _ := pem.Decode([]byte(csr))
	if block == nil {
		a.t.Fatal("CSR is not PEM")
	}
	request, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		a.t.Fatal(err)
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120))
	if err != nil {
		a.t.Fatal(err)
	}
	return seal.EncodeCertificate(a.sign(&x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: node},
		NotBefore: testTime.Add(-api.CertificateBackdate), NotAfter: testTime.Add(api.CertificateTTL),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, a.cert, request.PublicKey))
}

func (a authority) newKey() (key state.Key, csr string) {
	a.t.Helper()
	key, err := state.NewKey()
	if err == nil {
		csr, err = key.CSR()
	}
	if err != nil {
		a.t.Fatal(err)
	}
	return key, csr
}

// identity returns a valid identity with a new key.
func (a authority) identity(node string) *state.Identity {
	a.t.Helper()
	key, csr := a.newKey()
	return &state.Identity{
		NodeID:              node,
		Name:                "web-1",
		Server:              "https://control.example:8443",
		Key:                 key.PEM,
		Certificate:         a.certificate(node, csr),
		CAs:                 []string{seal.EncodeCertificate(a.cert)},
		SigningCertificates: []string{seal.EncodeCertificate(a.signing)},
		TrustGeneration:     1,
	}
}
