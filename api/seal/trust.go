package seal

import (
	"bytes"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
)

// SignerUsage is the extended key usage of signing certificates, critical and
// the only one they have, so that no node's or server's certificate passes for
// the signer. The arc is the one that RFC 5612 keeps free: it means something
// under a cluster's own CA only, and has no part above 2^31, which Go and
// others do not read.
var SignerUsage = asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 32473, 2451, 1}

// TrustStore is what a node holds against all that claims to come from its
// server.
type TrustStore struct {
	Generation int64
	CAs        []*x509.Certificate // the newest first
	Keys       Keys
}

// Pool holds the CAs, the only roots of each verification.
func (t TrustStore) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	for _, ca := range t.CAs {
		pool.AddCert(ca)
	}
	return pool
}

// Pins are the fingerprints of the CAs, in their order.
func (t TrustStore) Pins() (pins []Pin) {
	for _, ca := range t.CAs {
		pins = append(pins, PinOf(ca))
	}
	return pins
}

// KeyID names a signing key, and one to seal to: the first 16 hex digits of its
// KeyHash.
func KeyID[K PublicKey](key K) string { return KeyHash(key)[:16] }

// KeyHash names a node's identity key: the SHA-256 of its SubjectPublicKeyInfo,
// 64 hex digits.
func KeyHash[K PublicKey](key K) string {
	sum := sha256.Sum256(spki(key))
	return hex.EncodeToString(sum[:])
}

// PublicKey is one of the two kinds that package seal works with: Ed25519 to
// sign, X25519 to seal.
type PublicKey interface {
	ed25519.PublicKey | *ecdh.PublicKey
}

// spki is the SubjectPublicKeyInfo of a key, in DER: what ids and salts are made
// of, so that a key of one kind never stands for one of the other.
func spki[K PublicKey](key K) []byte {
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		panic(err) // no key of those kinds fails
	}
	return der
}

// OpenTrust verifies a trust envelope with the pin alone and reads it. The
// pinned CA must be among its CAs, and the key that signed it certified by that
// CA. Another CA counts only where the pinned one vouches for it. The error is
// api.SignatureBad.
func OpenTrust(e api.Envelope, node string, pin Pin) (t TrustStore, doc api.TrustDocument, err error) {
	// The document names the key that signed it, so it is read before it is
	// verified; nothing of it is kept until it is.
	if doc, err = readTrust(e); err != nil {
		return t, doc, err
	}
	ca, err := pinned(doc.CAs, pin)
	if err != nil {
		return t, doc, err
	}
	t.CAs = []*x509.Certificate{ca}
	if t.Keys, err = SigningKeys(doc.SigningCertificates, t.Pool()); err != nil {
		return t, doc, err
	}
	if err := Verify(e, TagTrust, node, t.Keys); err != nil {
		return t, doc, err
	}
	t, err = t.follow(doc)
	return t, doc, err
}

// Update is what a node trusts after another trust document, which those keys must
// have signed that it trusts now. The error is api.SignatureBad, also for a document
// that is older than what is in force: nobody can set a node back.
func (t TrustStore) Update(e api.Envelope, node string) (next TrustStore, doc api.TrustDocument, err error) {
	if err := Verify(e, TagTrust, node, t.Keys); err != nil {
		return t, doc, err
	}
	if doc, err = readTrust(e); err != nil {
		return t, doc, err
	}
	if doc.Generation < t.Generation {
		return t, doc, api.Errorf(api.SignatureInvalid, "the trust document is of generation %d, and %d is in force", doc.Generation, t.Generation)
	}
	next, err = t.follow(doc)
	return next, doc, err
}

func readTrust(e api.Envelope) (doc api.TrustDocument, err error) {
	if err := api.Unmarshal([]byte(e.Data), &doc); err != nil {
		return doc, api.Errorf(api.SignatureInvalid, "the trust document cannot be read").WithCause(err)
	}
	return doc, nil
}

// follow takes from a verified document the CAs that are trusted already, those
// that one of these vouches for, and the signing keys of both. A document alone
// brings no CA: the key that signed it may be in other hands than the CA's.
func (t TrustStore) follow(doc api.TrustDocument) (next TrustStore, err error) {
	next.Generation = doc.Generation
	for _, text := range doc.CAs {
		if ca, err := ParseCertificate(text); err == nil && ca.IsCA && t.vouchesFor(ca, doc.CrossCertificates) {
			next.CAs = append(next.CAs, ca)
		}
	}
	if len(next.CAs) == 0 {
		return t, api.Errorf(api.SignatureInvalid, "the trust document has no CA that is trusted here, or that such a one vouches for")
	}
	if next.Keys, err = SigningKeys(doc.SigningCertificates, next.Pool()); err != nil {
		return t, err
	}
	return next, nil
}

func (t TrustStore) vouchesFor(ca *x509.Certificate, cross []string) bool {
	if slices.ContainsFunc(t.CAs, ca.Equal) {
		return true
	}
	for _, text := range cross {
		c, err := ParseCertificate(text)
		if err != nil || !c.IsCA || !bytes.Equal(c.RawSubjectPublicKeyInfo, ca.RawSubjectPublicKeyInfo) || !bytes.Equal(c.RawSubject, ca.RawSubject) {
			continue
		}
		if slices.ContainsFunc(t.CAs, func(by *x509.Certificate) bool { return c.CheckSignatureFrom(by) == nil }) {
			return true
		}
	}
	return false
}

// SigningKeys reads PEM certificates of signing keys and takes those that roots
// certified for signing. Where there is none, the error is api.SignatureBad.
func SigningKeys(certificates []string, roots *x509.CertPool) (Keys, error) {
	keys, refused := Keys{}, errors.New("there is none")
	for _, text := range certificates {
		key, err := signingKey(text, roots)
		if err != nil {
			refused = err // in a rotation there are those of another CA, too
			continue
		}
		keys[KeyID(key)] = key
	}
	if len(keys) == 0 {
		return nil, api.Errorf(api.SignatureInvalid, "no signing certificate is one of this cluster's: %v", refused)
	}
	return keys, nil
}

func pinned(cas []string, pin Pin) (*x509.Certificate, error) {
	for _, text := range cas {
		ca, err := ParseCertificate(text)
		if err == nil && ca.IsCA && PinOf(ca) == pin {
			return ca, nil
		}
	}
	return nil, api.Errorf(api.SignatureInvalid, "none of the trust document's CAs has the pinned fingerprint %s", pin)
}

// signingKey takes a certificate for a signer's only when the signer's usage
// is all that it has.
func signingKey(text string, roots *x509.CertPool) (ed25519.PublicKey, error) {
	c, err := ParseCertificate(text)
	if err != nil {
		return nil, err
	}
	if len(c.ExtKeyUsage) != 0 || len(c.UnknownExtKeyUsage) != 1 || !c.UnknownExtKeyUsage[0].Equal(SignerUsage) {
		return nil, errors.New("it lacks the signer's key usage, or has others")
	}
	// Time is left out: a signer outlives no CA, and is withdrawn by the trust
	// document, not by a clock that may be wrong.
	options := x509.VerifyOptions{Roots: roots, CurrentTime: c.NotBefore, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	if _, err := c.Verify(options); err != nil {
		return nil, err
	}
	key, ok := c.PublicKey.(ed25519.PublicKey)
	if !ok {
		return nil, errors.New("its key is not Ed25519")
	}
	return key, nil
}

// ParseCertificate reads one PEM certificate.
func ParseCertificate(text string) (*x509.Certificate, error) {
	block, rest := pem.Decode([]byte(text))
	if block == nil || block.Type != "CERTIFICATE" || len(bytes.TrimSpace(rest)) > 0 {
		return nil, fmt.Errorf("not one PEM certificate")
	}
	return x509.ParseCertificate(block.Bytes)
}

// EncodeCertificate writes one PEM certificate.
func EncodeCertificate(c *x509.Certificate) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw}))
}
