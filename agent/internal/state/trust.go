package state

import (
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// TrustStore returns the CAs and signing keys that authenticate the server.
func (id *Identity) TrustStore() (t seal.TrustStore, err error) {
	t.Generation = id.TrustGeneration
	for _, text := range id.CAs {
		ca, err := seal.ParseCertificate(text)
		if err != nil {
			return t, fmt.Errorf("CA: %w", err)
		}
		t.CAs = append(t.CAs, ca)
	}
	t.Keys, err = seal.SigningKeys(id.SigningCertificates, t.Pool())
	return t, err
}

// HasCurrentTrust reports whether the identity has the given generation (version)
// of the trusted CAs and keys, and a certificate from the newest CA.
func (id *Identity) HasCurrentTrust(generation int64) bool {
	t, err := id.TrustStore()
	return err == nil && id.TrustGeneration == generation && id.leaf.CheckSignatureFrom(t.CAs[0]) == nil
}

// SetTrust adopts the CAs and signing certificates of a verified trust
// document.
func (id *Identity) SetTrust(t seal.TrustStore, doc api.TrustDocument) {
	id.trust = t
	id.TrustGeneration, id.CAs, id.SigningCertificates = t.Generation, nil, doc.SigningCertificates
	for _, ca := range t.CAs {
		id.CAs = append(id.CAs, seal.EncodeCertificate(ca))
	}
}

// WithTrust verifies a trust document with id's current keys and returns a copy
// of id that adopts it. The CA that issued the node's certificate may no longer be
// trusted, so the caller must follow up with [Identity.WithCertificate].
func (id *Identity) WithTrust(e api.Envelope) (*Identity, error) {
	t, err := id.TrustStore()
	if err != nil {
		return nil, err
	}
	t, doc, err := t.Update(e, id.NodeID)
	if err != nil {
		return nil, err
	}
	next := *id
	next.SetTrust(t, doc)
	return &next, nil
}
