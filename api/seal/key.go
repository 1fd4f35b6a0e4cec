package seal

import (
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/sha256"
)

// SealingKey derives an X25519 key from the seed of an Ed25519 key, using
// HKDF-SHA256 with the info "beckon-sealing:v1". This leaves one secret to
// store and rotates both keys together. The derivation is not part of the
// protocol: peers see only the public key, so an independently generated key
// works too.
func SealingKey(key ed25519.PrivateKey) *ecdh.PrivateKey {
	derived, err := hkdf.Key(sha256.New, key.Seed(), nil, "beckon-sealing:v1", 32)
	if err != nil {
		panic(err) // unreachable: 32 is a valid output length
	}
	private, err := ecdh.X25519().NewPrivateKey(derived)
	if err != nil {
		panic(err) // unreachable: any 32 bytes are a valid key
	}
	return private
}
