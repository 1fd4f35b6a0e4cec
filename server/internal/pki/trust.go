package pki

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// keySet is a CA and the signing key that it certifies.
type keySet struct {
	ca      bundle
	signing bundle
}

func newKeySet(now time.Time) (k keySet, err error) {
	if k.ca, err = newCA(now); err != nil {
		return k, err
	}
	k.signing, err = k.newSigningKey(now)
	return k, err
}

// signer returns a Signer for the signing key.
func (k keySet) signer() seal.Signer {
	key := k.signing.key.(ed25519.PrivateKey)
	return seal.Signer{ID: seal.KeyID(key.Public().(ed25519.PublicKey)), Private: key}
}

// Keys is one generation of the cluster's keys, and the data derived from them. It
// is immutable.
type Keys struct {
	generation int64     // increases with each change
	since      time.Time // when this generation began
	restoredAt int64     // see RestoredAt
	current    keySet    // used for signing
	next       *keySet   // staged keys, or nil outside a rotation

	document api.TrustDocument // without nonce and server time
	chain    [][]byte          // DER certificates sent after the server certificate
}

// State describes the cluster's trusted CAs.
type State struct {
	Generation int64               // increases with each change; agents then refetch the trusted keys
	Since      time.Time           // when this generation began
	CAs        []*x509.Certificate // newest first; there are two during a rotation
}

// State returns the public part of t.
func (t *Keys) State() State {
	s := State{t.generation, t.since, []*x509.Certificate{t.current.ca.cert}}
	if t.next != nil {
		s.CAs = []*x509.Certificate{t.next.ca.cert, t.current.ca.cert}
	}
	return s
}

// Signer returns the signing key.
func (t *Keys) Signer() seal.Signer { return t.current.signer() }

// buildDocumentAndChain computes the trust document and the TLS chain. During a rotation the CAs
// cross-sign. The old CA signs the new one so that existing nodes accept it. The
// new CA signs the old one so that nodes that know only the new CA's fingerprint
// accept what the old keys still sign.
func (t *Keys) buildDocumentAndChain(at time.Time) error {
	t.document = api.TrustDocument{Generation: t.generation}
	t.chain = [][]byte{t.current.ca.cert.Raw}
	if t.next != nil {
		newByOld, err := t.current.issue(caTemplate(t.next.ca.cert.Subject, at), at, t.next.ca.cert.PublicKey)
		if err != nil {
			return err
		}
		oldByNew, err := t.next.issue(caTemplate(t.current.ca.cert.Subject, at), at, t.current.ca.cert.PublicKey)
		if err != nil {
			return err
		}
		signer, err := t.next.certifySigner(t.current.signing.key.Public(), at)
		if err != nil {
			return err
		}
		t.document.CAs = []string{seal.EncodeCertificate(t.next.ca.cert)}
		t.document.CrossCertificates = []string{seal.EncodeCertificate(newByOld)}
		t.document.SigningCertificates = []string{
			seal.EncodeCertificate(signer), seal.EncodeCertificate(t.next.signing.cert),
		}
		// Chain builders use the first match, so the cross-certificate precedes
		// the old CA.
		t.chain = [][]byte{oldByNew.Raw, t.next.ca.cert.Raw, t.current.ca.cert.Raw}
	}
	t.document.CAs = append(t.document.CAs, seal.EncodeCertificate(t.current.ca.cert))
	t.document.SigningCertificates = append(t.document.SigningCertificates,
		seal.EncodeCertificate(t.current.signing.cert))
	for _, k := range t.keySets() {
		t.document.SealingKeys = append(t.document.SealingKeys, k.sealingKey().PublicKey().Bytes())
	}
	return t.verifyDocument()
}

// keySets returns the current keys, followed by any staged keys.
func (t *Keys) keySets() []keySet {
	if t.next != nil {
		return []keySet{t.current, *t.next}
	}
	return []keySet{t.current}
}

// verifyDocument verifies the trust document as an agent would, using only a CA pin.
func (t *Keys) verifyDocument() error {
	data, err := json.Marshal(t.document)
	if err != nil {
		return err
	}
	envelope := t.current.signer().Sign(seal.TagTrust, "", 1, data)
	for _, k := range t.keySets() {
		if _, _, err := seal.VerifyTrustDocument(envelope, "", seal.PinOf(k.ca.cert)); err != nil {
			return fmt.Errorf("signing key does not verify against the CA: %w", err)
		}
	}
	return nil
}

// checkKeys verifies that k has the form that newKeySet produces.
func checkKeys(k keySet) error {
	if err := checkCA(k.ca); err != nil {
		return fmt.Errorf("CA: %w", err)
	}
	if _, ok := k.signing.key.(ed25519.PrivateKey); !ok {
		return errors.New("the signing key is not Ed25519")
	}
	return nil
}
