package pki_test

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/json"
	"encoding/pem"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/pki"
)

func newKey(t *testing.T) ed25519.PrivateKey {
	t.Helper()
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// newCSR returns a CSR that requests names and extensions a node must not
// receive. If key is nil, it generates one.
func newCSR(t *testing.T, key crypto.Signer) string {
	t.Helper()
	if key == nil {
		key = newKey(t)
	}
	signer, err := asn1.Marshal([]asn1.ObjectIdentifier{seal.SignerUsage})
	if err != nil {
		t.Fatal(err)
	}
	ca, err := asn1.Marshal(struct{ IsCA bool }{true})
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{
		Subject:        pkix.Name{CommonName: "node_2", Organization: []string{"admins"}},
		DNSNames:       []string{api.ServerName, "localhost"},
		IPAddresses:    []net.IP{net.IPv4(127, 0, 0, 1)},
		EmailAddresses: []string{"root@example.com"},
		ExtraExtensions: []pkix.Extension{
			{Id: asn1.ObjectIdentifier{2, 5, 29, 37}, Critical: true, Value: signer},
			{Id: asn1.ObjectIdentifier{2, 5, 29, 19}, Critical: true, Value: ca},
			{Id: asn1.ObjectIdentifier{1, 2, 3, 4}, Value: []byte{5, 0}},
		},
	}, key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}))
}

func TestNodeCertificateUsesOnlyCSRKey(t *testing.T) {
	a := open(t, newFleetConfig(t))
	key := newKey(t)
	text, c, err := a.NodeCertificate("node_1", newCSR(t, key), a.Pin())
	if err != nil {
		t.Fatal(err)
	}
	if parsed, err := seal.ParseCertificate(text); err != nil || !parsed.Equal(c) {
		t.Errorf("PEM does not match the returned certificate (error: %v)", err)
	}
	if !key.Public().(ed25519.PublicKey).Equal(c.PublicKey) || c.Subject.String() != "CN=node_1" {
		t.Errorf("subject = %s, want CN=node_1 with the CSR's key", c.Subject)
	}
	if !c.NotBefore.Equal(startTime().Add(-api.CertificateBackdate)) ||
		!c.NotAfter.Equal(startTime().Add(api.CertificateTTL)) {
		t.Errorf("validity = %v to %v, want CertificateBackdate before now to CertificateTTL after",
			c.NotBefore, c.NotAfter)
	}
	if !slices.Equal(c.ExtKeyUsage, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}) || len(c.UnknownExtKeyUsage) > 0 ||
		c.KeyUsage != x509.KeyUsageDigitalSignature || c.IsCA {
		t.Errorf("usages = %v %v %v, IsCA = %v; want client authentication only",
			c.ExtKeyUsage, c.UnknownExtKeyUsage, c.KeyUsage, c.IsCA)
	}
	var ids []string
	for _, extension := range c.Extensions {
		ids = append(ids, extension.Id.String())
	}
	slices.Sort(ids)
	// Key usage, basic constraints, authority key identifier, extended key
	// usage.
	if got := strings.Join(ids, " "); got != "2.5.29.15 2.5.29.19 2.5.29.35 2.5.29.37" {
		t.Errorf("extensions = %s, want only the four standard ones", got)
	}
	serials := map[string]bool{}
	for range 50 {
		_, c, err := a.NodeCertificate("node_1", newCSR(t, key), a.Pin())
		if err != nil || c.SerialNumber.Sign() <= 0 || c.SerialNumber.BitLen() > 127 {
			t.Fatalf("serial = %v, %v; want a positive number of at most 127 bits", c.SerialNumber, err)
		}
		serials[c.SerialNumber.String()] = true
	}
	if len(serials) != 50 {
		t.Error("serial numbers repeat")
	}
}

func TestNodeCertificateRejectsBadCSR(t *testing.T) {
	a := open(t, newFleetConfig(t))
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	ecdsaKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	valid := newCSR(t, nil)
	block, _ := pem.Decode([]byte(valid))
	forged := slices.Clone(block.Bytes)
	forged[len(forged)-1] ^= 1
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	for name, c := range map[string]struct{ csr, want string }{
		"empty":         {"", "one PEM certificate request"},
		"not PEM":       {"hello", "one PEM certificate request"},
		"a certificate": {seal.EncodeCertificate(a.CAs()[0]), "one PEM certificate request"},
		"two requests":  {valid + valid, "one PEM certificate request"},
		"trailing data": {valid + "x", "one PEM certificate request"},
		"truncated":     {encode("CERTIFICATE REQUEST", block.Bytes[:len(block.Bytes)/2]), "malformed"},
		"RSA":           {newCSR(t, rsaKey), "key type is RSA, but must be Ed25519"},
		"ECDSA":         {newCSR(t, ecdsaKey), "key type is ECDSA, but must be Ed25519"},
		"bad signature": {encode("CERTIFICATE REQUEST", forged), "invalid signature"},
	} {
		text, certificate, err := a.NodeCertificate("node_1", c.csr, a.Pin())
		if !errors.Is(err, api.CSRInvalid) || !strings.Contains(err.Error(), c.want) || text != "" || certificate != nil {
			t.Errorf("%s: NodeCertificate() = %v, want CSRInvalid containing %q", name, err, c.want)
		}
	}
}

func TestCertificatesHaveOneUsage(t *testing.T) {
	a := open(t, newFleetConfig(t))
	_, node, err := a.NodeCertificate("node_1", newCSR(t, nil), a.Pin())
	if err != nil {
		t.Fatal(err)
	}
	signing, err := seal.ParseCertificate(a.TrustDocument("").SigningCertificates[0])
	if err != nil {
		t.Fatal(err)
	}
	critical := func(e pkix.Extension) bool { return e.Id.String() == "2.5.29.37" && e.Critical }
	if !slices.ContainsFunc(signing.Extensions, critical) || !signing.NotAfter.Equal(a.CAs()[0].NotAfter) {
		t.Error("signing certificate must have a critical usage and expire with the CA")
	}
	for name, c := range map[string]struct {
		certificate *x509.Certificate
		usage       x509.ExtKeyUsage
		valid       bool
	}{
		"node as client":   {node, x509.ExtKeyUsageClientAuth, true},
		"node as server":   {node, x509.ExtKeyUsageServerAuth, false},
		"server as server": {serverCert(t, a).Leaf, x509.ExtKeyUsageServerAuth, true},
		"server as client": {serverCert(t, a).Leaf, x509.ExtKeyUsageClientAuth, false},
		"signer as client": {signing, x509.ExtKeyUsageClientAuth, false},
		"signer as server": {signing, x509.ExtKeyUsageServerAuth, false},
	} {
		pool := x509.NewCertPool()
		pool.AddCert(a.CAs()[0])
		_, err := c.certificate.Verify(x509.VerifyOptions{
			Roots: pool, CurrentTime: startTime(), KeyUsages: []x509.ExtKeyUsage{c.usage},
		})
		if (err == nil) != c.valid {
			t.Errorf("%s: Verify() = %v, want success = %v", name, err, c.valid)
		}
	}
}

// signAndVerify signs doc with s and verifies it against a's pin.
func signAndVerify(t *testing.T, a *pki.Authority, s seal.Signer, doc api.TrustDocument) (seal.TrustStore, error) {
	t.Helper()
	data, err := json.Marshal(doc)
	if err != nil {
		t.Fatal(err)
	}
	got, _, err := seal.VerifyTrustDocument(s.Sign(seal.TagTrust, "", 1, data), "", a.Pin())
	return got, err
}

func TestTrustDocumentMustChainToPin(t *testing.T) {
	cfg := newFleetConfig(t)
	a, attacker := open(t, cfg), open(t, newFleetConfig(t))
	doc := a.TrustDocument("nonce-1")
	if doc.Generation != 1 || doc.Nonce != "nonce-1" || !doc.ServerTime.Equal(startTime()) {
		t.Errorf("TrustDocument() = %+v, want generation 1, the nonce and the current time", doc)
	}
	got, err := signAndVerify(t, a, a.Signer(), doc)
	if err != nil || len(got.CAs) != 1 || !got.CAs[0].Equal(a.CAs()[0]) ||
		len(got.Keys) != 1 || got.Keys[a.Signer().ID] == nil {
		t.Fatalf("trusted = %+v, %v; want only the fleet's CA and signing key", got, err)
	}

	both := doc
	both.CAs = append([]string{attacker.TrustDocument("").CAs[0]}, doc.CAs...)
	got, err = signAndVerify(t, a, a.Signer(), both)
	if err != nil || len(got.CAs) != 1 || !got.CAs[0].Equal(a.CAs()[0]) {
		t.Errorf("trusted = %+v, %v; want the foreign CA to be ignored", got, err)
	}

	key := newKey(t)
	nodeText, _, err := a.NodeCertificate("node_1", newCSR(t, key), a.Pin())
	if err != nil {
		t.Fatal(err)
	}
	node := seal.Signer{ID: seal.KeyID(key.Public().(ed25519.PublicKey)), Private: key}
	serverText := seal.EncodeCertificate(serverCert(t, a).Leaf)
	for name, c := range map[string]struct {
		signer       seal.Signer
		cas, signing []string
	}{
		"node key and certificate": {node, doc.CAs, []string{nodeText}},
		"node certificate added to the signing certificates": {
			node, doc.CAs, []string{doc.SigningCertificates[0], nodeText},
		},
		"node key without certificate": {node, doc.CAs, doc.SigningCertificates},
		"server certificate as signer": {node, doc.CAs, []string{serverText}},
		"CA certificate as signer":     {node, doc.CAs, doc.CAs},
		"another fleet": {
			attacker.Signer(), attacker.TrustDocument("").CAs, attacker.TrustDocument("").SigningCertificates,
		},
		"another fleet with our CA": {
			attacker.Signer(), both.CAs, attacker.TrustDocument("").SigningCertificates,
		},
		"no signing certificate":   {a.Signer(), doc.CAs, nil},
		"no CA":                    {a.Signer(), nil, doc.SigningCertificates},
		"server certificate as CA": {a.Signer(), []string{serverText}, doc.SigningCertificates},
	} {
		forged := doc
		forged.CAs, forged.SigningCertificates = c.cas, c.signing
		if _, err := signAndVerify(t, a, c.signer, forged); !errors.Is(err, api.SignatureInvalid) {
			t.Errorf("%s: got %v, want a signature error", name, err)
		}
	}
}

// Only the fleet that a join request was sealed to can decrypt it.
func TestOpenJoin(t *testing.T) {
	cfg := newFleetConfig(t)
	a, other := open(t, cfg), open(t, newFleetConfig(t))
	key, err := seal.ParseRecipient(a.TrustDocument("").SealingKeys[0])
	if err != nil {
		t.Fatal(err)
	}
	sealed, err := seal.Seal(key, seal.JoinInfo(a.Pin()), []byte("body"))
	if err != nil {
		t.Fatal(err)
	}
	id := seal.KeyID(key)
	if body, err := open(t, cfg).OpenJoin(id, sealed); string(body) != "body" || err != nil {
		t.Errorf("OpenJoin() after a restart = %q, %v; want the body", body, err)
	}
	_, err = other.OpenJoin(id, sealed)
	if !errors.Is(err, api.Invalid) || !strings.Contains(err.Error(), "no sealing key") {
		t.Errorf("OpenJoin() by another fleet = %v, want an unknown key error", err)
	}
	if _, err := a.OpenJoin(id, sealed[1:]); !errors.Is(err, api.Invalid) {
		t.Errorf("OpenJoin(modified) = %v, want Invalid", err)
	}
}

// Any input yields either an Ed25519 key or CSRInvalid.
func FuzzPublicKey(f *testing.F) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		f.Fatal(err)
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(der)
	f.Add(der[:len(der)/2])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, der []byte) {
		text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})
		public, err := pki.CSRPublicKey(string(text))
		if err != nil && !errors.Is(err, api.CSRInvalid) {
			t.Errorf("CSRPublicKey() = %v, want CSRInvalid", err)
		}
		if err == nil && len(public) != ed25519.PublicKeySize {
			t.Errorf("CSRPublicKey() returned %d bytes, want 32", len(public))
		}
	})
}
