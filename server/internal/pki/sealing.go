package pki

import (
	"crypto/ecdh"
	"crypto/ed25519"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// sealingKey returns the key that decrypts data sealed to the server.
func (k keySet) sealingKey() *ecdh.PrivateKey {
	return seal.SealingKey(k.signing.key.(ed25519.PrivateKey))
}

// OpenJoin decrypts a join request that was encrypted with the public key
// keyID, using a trusted CA's fingerprint as the encryption context. It returns
// [api.Invalid] on failure. See PROTOCOL.md, "Sealed data".
func (a *Authority) OpenJoin(keyID string, sealed []byte) (body []byte, err error) {
	for _, k := range a.keys.Load().keySets() {
		key := k.sealingKey()
		if keyID != seal.KeyID(key.PublicKey()) {
			continue
		}
		for _, ca := range a.CAs() {
			if body, err = seal.Open(key, seal.JoinInfo(seal.PinOf(ca)), sealed); err == nil {
				break
			}
		}
		return body, err
	}
	return nil, api.Errorf(api.Invalid,
		"the server has no sealing key %q: refetch the trust document and seal the request again", keyID)
}
