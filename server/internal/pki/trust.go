package pki

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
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

// Keys is one generation of the fleet's keys, and the data derived from them. It
// is immutable.
type Keys struct {
	generation int64      // increases with each change
	since      time.Time  // when this generation began
	restoredAt int64      // see Authority.RestoredAt
	current    keySet     // used for signing
	next       *keySet    // staged keys, or nil outside a rotation
	superseded []seal.Pin // the CAs that rotations have replaced or are replacing, oldest first

	document api.TrustDocument // the public keys for agents; nonce and server time are unset
	chain    [][]byte          // DER certificates sent after the server certificate
}

// State describes the fleet's trusted CAs.
type State struct {
	Generation int64               // increases with each change; agents then refetch the trusted keys
	Since      time.Time           // when this generation began
	CAs        []*x509.Certificate // newest first; there are two during a rotation
}

// State returns the public part of k.
func (k *Keys) State() State {
	s := State{k.generation, k.since, []*x509.Certificate{k.current.ca.cert}}
	if k.next != nil {
		s.CAs = []*x509.Certificate{k.next.ca.cert, k.current.ca.cert}
	}
	return s
}

// Supersedes reports whether k results from rotating the CA with the given pin,
// directly or through later CAs. The rotation need not have finished.
func (k *Keys) Supersedes(pin seal.Pin) bool { return slices.Contains(k.superseded, pin) }

// Signer returns the signing key.
func (k *Keys) Signer() seal.Signer { return k.current.signer() }

// buildDocumentAndChain computes the trust document and the TLS chain. During a rotation
// the CAs cross-sign. The old CA signs the new one so that existing nodes accept it. The
// new CA signs the old one so that nodes that have only the new CA's fingerprint accept
// signatures from the old keys.
func (k *Keys) buildDocumentAndChain(at time.Time) error {
	k.document = api.TrustDocument{Generation: k.generation}
	k.chain = [][]byte{k.current.ca.cert.Raw}
	if k.next != nil {
		newByOld, err := k.current.issue(caTemplate(k.next.ca.cert.Subject, at), at, k.next.ca.cert.PublicKey)
		if err != nil {
			return err
		}
		oldByNew, err := k.next.issue(caTemplate(k.current.ca.cert.Subject, at), at, k.current.ca.cert.PublicKey)
		if err != nil {
			return err
		}
		signer, err := k.next.certifySigner(k.current.signing.key.Public(), at)
		if err != nil {
			return err
		}
		k.document.CAs = []string{seal.EncodeCertificate(k.next.ca.cert)}
		k.document.CrossCertificates = []string{seal.EncodeCertificate(newByOld)}
		k.document.SigningCertificates = []string{
			seal.EncodeCertificate(signer), seal.EncodeCertificate(k.next.signing.cert),
		}
		// Chain builders use the first match, so the cross-certificate precedes
		// the old CA.
		k.chain = [][]byte{oldByNew.Raw, k.next.ca.cert.Raw, k.current.ca.cert.Raw}
	}
	k.document.CAs = append(k.document.CAs, seal.EncodeCertificate(k.current.ca.cert))
	k.document.SigningCertificates = append(k.document.SigningCertificates,
		seal.EncodeCertificate(k.current.signing.cert))
	for _, set := range k.keySets() {
		k.document.SealingKeys = append(k.document.SealingKeys, set.sealingKey().PublicKey().Bytes())
	}
	return k.verifyDocument()
}

// keySets returns the current keys, followed by any staged keys.
func (k *Keys) keySets() []keySet {
	if k.next != nil {
		return []keySet{k.current, *k.next}
	}
	return []keySet{k.current}
}

// verifyDocument verifies the trust document as an agent would, using only a CA pin.
func (k *Keys) verifyDocument() error {
	data, err := json.Marshal(k.document)
	if err != nil {
		return err
	}
	envelope := k.current.signer().Sign(seal.TagTrust, "", 1, data)
	for _, set := range k.keySets() {
		if _, _, err := seal.VerifyTrustDocument(envelope, "", seal.PinOf(set.ca.cert)); err != nil {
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
