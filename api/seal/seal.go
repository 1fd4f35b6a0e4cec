package seal

import (
	"crypto/ecdh"
	"crypto/hpke"

	"github.com/beckon-fleet/beckon/api"
)

// Info is the HPKE info parameter. It binds a ciphertext to its context so that
// it cannot be reused in another. See PROTOCOL.md, "Sealed data".
type Info []byte

// DocumentInfo returns the info for data sealed inside an envelope: the
// envelope's signing input without the data.
func DocumentInfo(tag Tag, node string, seq int64) Info { return signingInput(tag, node, seq, nil) }

// CommandInfo returns the info for secrets that accompany a command. It uses
// the command ID rather than the envelope, because the secrets are sealed again
// for each ack.
func CommandInfo(node, command string) Info {
	return append(signingPrefix(TagCommand, node), command...)
}

// JoinInfo returns the info for a join request to the fleet with the given
// pin (the fingerprint of its CA).
func JoinInfo(pin Pin) Info { return Info("beckon-join:v1" + pin) }

// ParseRecipient parses a raw 32-byte X25519 public key. It returns
// [api.Invalid] for a wrong length or a low-order point, which would let anyone
// decrypt.
func ParseRecipient(key []byte) (*ecdh.PublicKey, error) {
	recipient, err := ecdh.X25519().NewPublicKey(key)
	if err != nil {
		return nil, api.Errorf(api.Invalid,
			"encryption key must be a 32-byte X25519 key, got %d bytes",
			len(key))
	}
	if _, err := Seal(recipient, nil, nil); err != nil {
		return nil, api.Errorf(api.Invalid, "encryption key is a low-order point; generate a new key").WithCause(err)
	}
	return recipient, nil
}

// Seal encrypts plaintext to recipient with HPKE (RFC 9180), adding 48 bytes of
// overhead. It uses base mode, which does not authenticate the sender, so the
// ciphertext must be part of a signed message or contain a credential.
func Seal(recipient *ecdh.PublicKey, info Info, plaintext []byte) ([]byte, error) {
	key, err := kem().NewPublicKey(recipient.Bytes())
	if err != nil {
		return nil, err
	}
	return hpke.Seal(key, hpke.HKDFSHA256(), hpke.AES256GCM(), info, plaintext)
}

// Open decrypts the output of [Seal]. It returns [api.Invalid] if decryption
// fails.
func Open(key *ecdh.PrivateKey, info Info, sealed []byte) ([]byte, error) {
	private, err := kem().NewPrivateKey(key.Bytes())
	if err != nil {
		return nil, err
	}
	plaintext, err := hpke.Open(private, hpke.HKDFSHA256(), hpke.AES256GCM(), info, sealed)
	if err != nil {
		return nil, api.Errorf(api.Invalid,
			"cannot decrypt sealed data: wrong key, wrong context or modified ciphertext").WithCause(err)
	}
	return plaintext, nil
}

// kem returns DHKEM(X25519, HKDF-SHA256).
func kem() hpke.KEM { return hpke.DHKEM(ecdh.X25519()) }
