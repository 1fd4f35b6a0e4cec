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

// SignerUsage is the extended key usage of signing certificates. It is critical
// and must be their only usage, so that a node or server certificate cannot act
// as a signer.
//
// The OID is under the example enterprise number of RFC 5612 and is meaningful
// only under a fleet's own CA. Its components are below 2^31, because the
// ASN.1 parsers of Go and some other implementations reject larger values.
var SignerUsage = asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 32473, 2451, 1}

// TrustStore holds the CAs and signing keys with which a node authenticates its
// server.
type TrustStore struct {
	Generation int64               // increases whenever the trusted keys change
	CAs        []*x509.Certificate // newest first
	Keys       Keys
}

// Pool returns the trusted CAs as a root pool.
func (t TrustStore) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	for _, ca := range t.CAs {
		pool.AddCert(ca)
	}
	return pool
}

// Pins returns the fingerprints of the trusted CAs, newest first.
func (t TrustStore) Pins() (pins []Pin) {
	for _, ca := range t.CAs {
		pins = append(pins, PinOf(ca))
	}
	return pins
}

// KeyID returns the ID of a signing or sealing key: the first 16 hex digits of
// its [KeyHash].
func KeyID[K PublicKey](key K) string { return KeyHash(key)[:16] }

// KeyHash returns the hex SHA-256 of key's SubjectPublicKeyInfo. It identifies
// a node's identity key.
func KeyHash[K PublicKey](key K) string {
	sum := sha256.Sum256(spki(key))
	return hex.EncodeToString(sum[:])
}

// PublicKey is an Ed25519 signing key or an X25519 sealing key.
type PublicKey interface {
	ed25519.PublicKey | *ecdh.PublicKey
}

// spki returns key's DER-encoded SubjectPublicKeyInfo. It includes the
// algorithm, so IDs and salts derived from it differ between key types.
func spki[K PublicKey](key K) []byte {
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		panic(err) // unreachable: both key types are supported
	}
	return der
}

// VerifyTrustDocument verifies and decodes a trust document, the signed list of the
// fleet's CAs and signing keys, using only pin, the fingerprint of a CA. The
// document must list the pinned CA and be signed by a key that this CA
// certified. Other CAs are trusted only if the pinned CA cross-signed them.
// Errors have the code [api.SignatureInvalid]. See PROTOCOL.md,
// "Trust document".
func VerifyTrustDocument(e api.Envelope, node string, pin Pin) (t TrustStore, doc api.TrustDocument, err error) {
	// The document contains its own signing certificate, so it must be parsed
	// before it can be verified.
	if doc, err = parseTrust(e); err != nil {
		return t, doc, err
	}
	ca, err := findPinnedCA(doc.CAs, pin)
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
	t, err = t.apply(doc)
	return t, doc, err
}

// Update returns the trust store that results from applying a new trust
// envelope, which must be signed by a currently trusted key. To prevent
// rollback, it rejects an older generation. Errors have the code
// [api.SignatureInvalid].
func (t TrustStore) Update(e api.Envelope, node string) (next TrustStore, doc api.TrustDocument, err error) {
	if err := Verify(e, TagTrust, node, t.Keys); err != nil {
		return t, doc, err
	}
	if doc, err = parseTrust(e); err != nil {
		return t, doc, err
	}
	if doc.Generation < t.Generation {
		return t, doc, api.Errorf(api.SignatureInvalid,
			"trust document generation %d is older than the current generation %d",
			doc.Generation, t.Generation)
	}
	next, err = t.apply(doc)
	return next, doc, err
}

func parseTrust(e api.Envelope) (doc api.TrustDocument, err error) {
	if err := api.Unmarshal([]byte(e.Data), &doc); err != nil {
		return doc, api.Errorf(api.SignatureInvalid, "malformed trust document").WithCause(err)
	}
	return doc, nil
}

// apply builds a trust store from a verified document. It accepts only CAs that
// are already trusted or cross-signed by a trusted CA, along with their signing
// keys. A stolen signing key therefore cannot introduce a new CA.
func (t TrustStore) apply(doc api.TrustDocument) (next TrustStore, err error) {
	next.Generation = doc.Generation
	for _, text := range doc.CAs {
		if ca, err := ParseCertificate(text); err == nil && ca.IsCA && t.trustsCA(ca, doc.CrossCertificates) {
			next.CAs = append(next.CAs, ca)
		}
	}
	if len(next.CAs) == 0 {
		return t, api.Errorf(api.SignatureInvalid, "trust document contains no trusted or cross-signed CA")
	}
	if next.Keys, err = SigningKeys(doc.SigningCertificates, next.Pool()); err != nil {
		return t, err
	}
	return next, nil
}

// trustsCA reports whether ca is already trusted or is cross-signed by a
// trusted CA.
func (t TrustStore) trustsCA(ca *x509.Certificate, cross []string) bool {
	if slices.ContainsFunc(t.CAs, ca.Equal) {
		return true
	}
	for _, text := range cross {
		c, err := ParseCertificate(text)
		if err != nil || !c.IsCA ||
			!bytes.Equal(c.RawSubjectPublicKeyInfo, ca.RawSubjectPublicKeyInfo) ||
			!bytes.Equal(c.RawSubject, ca.RawSubject) {
			continue
		}
		if slices.ContainsFunc(t.CAs, func(root *x509.Certificate) bool { return c.CheckSignatureFrom(root) == nil }) {
			return true
		}
	}
	return false
}

// SigningKeys returns the keys of those PEM certificates that chain to roots
// and have [SignerUsage]. It returns [api.SignatureInvalid] if there are none.
func SigningKeys(certificates []string, roots *x509.CertPool) (Keys, error) {
	keys, lastErr := Keys{}, errors.New("no certificates")
	for _, text := range certificates {
		key, err := signingKey(text, roots)
		if err != nil {
			lastErr = err // expected for the other CA's certificates during a rotation
			continue
		}
		keys[KeyID(key)] = key
	}
	if len(keys) == 0 {
		return nil, api.Errorf(api.SignatureInvalid,
			"no valid signing certificate for this fleet: %v",
			lastErr)
	}
	return keys, nil
}

func findPinnedCA(cas []string, pin Pin) (*x509.Certificate, error) {
	for _, text := range cas {
		ca, err := ParseCertificate(text)
		if err == nil && ca.IsCA && PinOf(ca) == pin {
			return ca, nil
		}
	}
	return nil, api.Errorf(api.SignatureInvalid,
		"none of the trust document's CAs has the pinned fingerprint %s",
		pin)
}

// signingKey returns the key of a PEM certificate that chains to roots and has
// [SignerUsage] as its only extended key usage.
func signingKey(text string, roots *x509.CertPool) (ed25519.PublicKey, error) {
	c, err := ParseCertificate(text)
	if err != nil {
		return nil, err
	}
	if len(c.ExtKeyUsage) != 0 || len(c.UnknownExtKeyUsage) != 1 || !c.UnknownExtKeyUsage[0].Equal(SignerUsage) {
		return nil, errors.New("certificate must have the signer key usage and no other")
	}
	// Skip the expiry check, because the local clock may be wrong. A signing
	// key never outlives its CA and is retired through the trust document.
	options := x509.VerifyOptions{
		Roots: roots, CurrentTime: c.NotBefore, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	}
	if _, err := c.Verify(options); err != nil {
		return nil, err
	}
	key, ok := c.PublicKey.(ed25519.PublicKey)
	if !ok {
		return nil, errors.New("certificate key is not Ed25519")
	}
	return key, nil
}

// ParseCertificate parses exactly one PEM-encoded certificate.
func ParseCertificate(text string) (*x509.Certificate, error) {
	block, rest := pem.Decode([]byte(text))
	if block == nil || block.Type != "CERTIFICATE" || len(bytes.TrimSpace(rest)) > 0 {
		return nil, fmt.Errorf("expected exactly one PEM certificate")
	}
	return x509.ParseCertificate(block.Bytes)
}

// EncodeCertificate returns the PEM encoding of c.
func EncodeCertificate(c *x509.Certificate) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw}))
}
