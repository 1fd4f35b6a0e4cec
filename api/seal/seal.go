package seal

import (
	"crypto/ecdh"
	"crypto/hpke"

	"github.com/beckon-fleet/beckon/api"
)

// Info binds a seal to the one place that it is for: it opens with the same
// info only, so that nobody can move it elsewhere (PROTOCOL.md section 3.2).
type Info []byte

// DocumentInfo is for what stands sealed in the data of an envelope: what that
// signs before its data.
func DocumentInfo(tag Tag, node string, seq int64) Info { return signingInput(tag, node, seq, nil) }

// CommandInfo is for what stands sealed beside a command. It names the command
// and not the envelope, because it is sealed anew at each delivery.
func CommandInfo(node, command string) Info { return append(addressed(TagCommand, node), command...) }

// JoinInfo is for the body of a join to the cluster with that pin.
func JoinInfo(pin Pin) Info { return Info("beckon-join:v1" + pin) }

// ParseRecipient reads the public key of somebody to seal to, as it travels: 32
// bytes, X25519. The error is api.Invalid, also of the few keys with which
// everybody could open what was sealed.
func ParseRecipient(key []byte) (*ecdh.PublicKey, error) {
	recipient, err := ecdh.X25519().NewPublicKey(key)
	if err != nil {
		return nil, api.Errorf(api.Invalid, "an encryption key is 32 bytes of X25519, and this has %d", len(key))
	}
	if _, err := Seal(recipient, nil, nil); err != nil {
		return nil, api.Errorf(api.Invalid, "the encryption key hides nothing: make a new one").WithCause(err)
	}
	return recipient, nil
}

// Seal encrypts plaintext for the holder of one X25519 key: HPKE (RFC 9180) in
// base mode, which does not say who sealed. So the seal must come within
// something that is signed, or carry what proves it. It adds 48 bytes.
func Seal(recipient *ecdh.PublicKey, info Info, plaintext []byte) ([]byte, error) {
	key, err := kem().NewPublicKey(recipient.Bytes())
	if err != nil {
		return nil, err
	}
	return hpke.Seal(key, hpke.HKDFSHA256(), hpke.AES256GCM(), info, plaintext)
}

// Open decrypts what Seal made for key and info. The error is api.Invalid.
func Open(key *ecdh.PrivateKey, info Info, sealed []byte) ([]byte, error) {
	own, err := kem().NewPrivateKey(key.Bytes())
	if err != nil {
		return nil, err
	}
	plaintext, err := hpke.Open(own, hpke.HKDFSHA256(), hpke.AES256GCM(), info, sealed)
	if err != nil {
		return nil, api.Errorf(api.Invalid, "the seal does not open: it is for another key or another place, or was changed on the way").WithCause(err)
	}
	return plaintext, nil
}

// kem is DHKEM(X25519, HKDF-SHA256).
func kem() hpke.KEM { return hpke.DHKEM(ecdh.X25519()) }
