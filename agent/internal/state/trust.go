package state

import (
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// Trusted is what the node holds against all that claims to come from its server.
func (id *Identity) Trusted() (t seal.TrustStore, err error) {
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

// HasCurrentTrust reports whether the node trusts what that trust document says, and has a
// certificate of its newest CA.
func (id *Identity) HasCurrentTrust(generation int64) bool {
	t, err := id.Trusted()
	return err == nil && id.TrustGeneration == generation && id.leaf.CheckSignatureFrom(t.CAs[0]) == nil
}

// SetTrust has the node trust what a verified trust document says.
func (id *Identity) SetTrust(t seal.TrustStore, doc api.TrustDocument) {
	id.TrustGeneration, id.CAs, id.SigningCertificates = t.Generation, nil, doc.SigningCertificates
	for _, ca := range t.CAs {
		id.CAs = append(id.CAs, seal.EncodeCertificate(ca))
	}
}

// WithTrust is id with what a trust document says that its own keys vouch for. Its
// certificate may be of a CA that is trusted no more: give it another one.
func (id *Identity) WithTrust(e api.Envelope) (*Identity, error) {
	t, err := id.Trusted()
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
