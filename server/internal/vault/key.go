package vault

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/beckon-fleet/beckon/server/internal/store"
)

// keySize is the size of every key in bytes.
const keySize = 32

// key is either a vault key, which encrypts stored values, or a secret key, which is
// stored outside the database and encrypts vault keys. Its ID is derived from its content.
type key struct {
	id   string
	raw  []byte
	aead cipher.AEAD
}

func randomKey() []byte {
	raw := make([]byte, keySize)
	rand.Read(raw) // never fails
	return raw
}

func newAEAD(raw []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(raw)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func keyFromBytes(raw []byte) (key, error) {
	aead, err := newAEAD(raw)
	sum := sha256.Sum256(append([]byte("beckon-secret-key:v1"), raw...))
	return key{id: hex.EncodeToString(sum[:8]), raw: raw, aead: aead}, err
}

func newKey() key {
	k, err := keyFromBytes(randomKey())
	if err != nil {
		panic(err) // unreachable: any 32 bytes are a valid key
	}
	return k
}

// additionalData binds a ciphertext to its ID, so that a copy in another row
// fails to decrypt. The encoding is part of the storage format.
func additionalData(id string) []byte {
	return []byte("beckon-secret:v1\x00" + strings.ReplaceAll(id, "/", "\x00"))
}

func (k key) seal(id string, plaintext []byte) []byte {
	return k.aead.Seal(nil, nil, plaintext, additionalData(id))
}

func (k key) open(id string, sealed []byte) ([]byte, error) {
	plaintext, err := k.aead.Open(nil, nil, sealed, additionalData(id))
	if err != nil {
		return nil, fmt.Errorf("decrypt %s: stored value was modified: %w", id, err)
	}
	return plaintext, nil
}

// vaultKeyPrefix precedes a vault key's ID in the [additionalData] of its ciphertext.
const vaultKeyPrefix = "vault/key/"

// storeVaultKey stores k, encrypted with secretKey.
func storeVaultKey(tx *store.Tx, k, secretKey key) error {
	_, err := tx.Exec(`
		INSERT INTO vault_keys (id, secret_key_id, sealed) VALUES ($1, $2, $3)
		ON CONFLICT (id) DO UPDATE SET secret_key_id = excluded.secret_key_id, sealed = excluded.sealed`,
		k.id, secretKey.id, secretKey.seal(vaultKeyPrefix+k.id, k.raw))
	if err != nil {
		return fmt.Errorf("store vault key: %w", err)
	}
	return nil
}

// vaultKey returns the vault key with the given ID. An ID always refers to the
// same key, so the cache cannot be stale.
func (v *Vault) vaultKey(tx *store.Tx, id string) (key, error) {
	if cached, ok := v.keys.Load(id); ok {
		return cached.(key), nil
	}
	var secretKeyID string
	var sealed []byte
	err := tx.QueryRow(`SELECT secret_key_id, sealed FROM vault_keys WHERE id = $1`, id).Scan(&secretKeyID, &sealed)
	if err != nil {
		return key{}, fmt.Errorf("read vault key %s: %w", id, err)
	}
	secretKey, err := v.file.find(secretKeyID)
	if err != nil {
		return key{}, err
	}
	raw, err := secretKey.open(vaultKeyPrefix+id, sealed)
	if err != nil {
		return key{}, err
	}
	k, err := keyFromBytes(raw)
	if err == nil {
		v.keys.Store(id, k)
	}
	return k, err
}

// vaultKeys returns all vault keys.
func (v *Vault) vaultKeys(tx *store.Tx) ([]key, error) {
	ids, err := tx.QueryStrings(`SELECT id FROM vault_keys ORDER BY id`)
	if err != nil {
		return nil, err
	}
	keys := make([]key, len(ids))
	for i, id := range ids {
		if keys[i], err = v.vaultKey(tx, id); err != nil {
			return nil, err
		}
	}
	return keys, nil
}
