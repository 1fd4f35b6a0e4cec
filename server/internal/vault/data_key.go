package vault

import (
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/server/internal/store"
)

// dataKeyID is the vault ID of the data key, which protects data that is stored
// outside the vault. A key rotation cannot reach such data, so it re-encrypts the
// data key but never replaces it. The data key is created at first start, so that
// every backup contains it.
const dataKeyID = "vault/data-key"

// ErrDecrypt reports that a ciphertext was modified, or was encrypted by another
// fleet or for another purpose.
var ErrDecrypt = errors.New("data was modified or was not encrypted by this fleet")

// Encrypt encrypts and authenticates data that the caller stores elsewhere, such
// as on a node. The result remains valid after a key rotation or a restore.
func (v *Vault) Encrypt(tx *store.Tx, purpose string, plaintext []byte) ([]byte, error) {
	aead, err := v.deriveAEAD(tx, purpose)
	if err != nil {
		return nil, err
	}
	return aead.Seal(nil, nil, plaintext, nil), nil
}

// Decrypt reverses [Vault.Encrypt], given the same purpose. It returns
// [ErrDecrypt] if ciphertext is not authentic.
func (v *Vault) Decrypt(tx *store.Tx, purpose string, ciphertext []byte) ([]byte, error) {
	aead, err := v.deriveAEAD(tx, purpose)
	if err != nil {
		return nil, err
	}
	plaintext, err := aead.Open(nil, nil, ciphertext, nil)
	if err != nil {
		return nil, ErrDecrypt
	}
	return plaintext, nil
}

// Fingerprint returns a keyed hash of data, in hex. Unlike a plain hash, it does
// not let someone with a copy of the database confirm a guess. It is stable
// across key rotations.
func (v *Vault) Fingerprint(tx *store.Tx, purpose string, data []byte) (string, error) {
	derived, err := v.deriveKey(tx, "fingerprint:"+purpose)
	if err != nil {
		return "", err
	}
	mac := hmac.New(sha256.New, derived)
	mac.Write(data)
	return fmt.Sprintf("%x", mac.Sum(nil)), nil
}

func (v *Vault) deriveAEAD(tx *store.Tx, purpose string) (cipher.AEAD, error) {
	derived, err := v.deriveKey(tx, "encrypt:"+purpose)
	if err != nil {
		return nil, err
	}
	return newAEAD(derived)
}

func (v *Vault) deriveKey(tx *store.Tx, info string) ([]byte, error) {
	dataKey, err := v.Get(tx, dataKeyID)
	if err != nil {
		return nil, err
	}
	return hkdf.Expand(sha256.New, dataKey, info, keySize)
}
