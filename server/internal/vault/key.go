package vault

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// keySize is the size of every key in bytes.
const keySize = 32

// keyring holds the keys that encrypt the vault. They are stored in a file, one
// per line, as 32 base64-encoded bytes (the output of `openssl rand -base64 32`).
// The first key is the newest; others are present only during a rotation.
type keyring struct {
	path string

	mu      sync.RWMutex
	active  []key // in the file
	retired []key // removed from the file, but open transactions may still need them
}

type key struct {
	id   string
	text string
	aead cipher.AEAD
}

func openKeyring(ctx context.Context, st *store.Store, path string) (*keyring, error) {
	needed, err := keysInUse(ctx, st)
	if err != nil {
		return nil, err
	}
	k := &keyring{path: path}
	text, err := durable.ReadPrivate(path)
	if errors.Is(err, fs.ErrNotExist) && len(needed) == 0 {
		return k, k.write(newKey())
	}
	if err == nil {
		k.active, err = parseKeys(text)
	}
	if err != nil && len(needed) == 0 && !errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf(
			"cannot use %s: %w; no secrets depend on it, so remove it to generate a new key", path, err)
	}
	if err != nil {
		return nil, keyFileError(path, err)
	}
	for _, id := range needed {
		if _, err := k.find(id); err != nil {
			return nil, keyFileError(path, err)
		}
	}
	return k, nil
}

func keysInUse(ctx context.Context, st *store.Store) (ids []string, err error) {
	err = st.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(`SELECT DISTINCT key_id FROM vault ORDER BY key_id`)
		if err != nil {
			return fmt.Errorf("list keys in use: %w", err)
		}
		ids, err = store.Collect(rows, store.ScanText)
		return err
	})
	return ids, err
}

// keyFileError adds a remedy to an error about a key file that must not be
// regenerated.
func keyFileError(path string, cause error) error {
	switch {
	case errors.Is(cause, fs.ErrPermission):
		return fmt.Errorf("cannot use %s as user %d: %w; change its owner to the user the server runs as",
			path, os.Geteuid(), cause)
	case errors.Is(cause, fs.ErrNotExist):
		cause = errors.New("file is missing")
	}
	return fmt.Errorf(
		"cannot use %s: %w; restore it from a backup, or the stored secrets cannot be decrypted", path, cause)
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

func newKey() key {
	k, err := parseKey(base64.StdEncoding.EncodeToString(randomKey()))
	if err != nil {
		panic(err) // unreachable: any 32 bytes are a valid key
	}
	return k
}

func parseKeys(data []byte) (keys []key, err error) {
	for line := range bytes.Lines(data) {
		k, err := parseKey(strings.TrimSpace(string(line)))
		if err != nil {
			return nil, err
		}
		keys = append(keys, k)
	}
	if len(keys) == 0 {
		return nil, errors.New("file is empty")
	}
	return keys, nil
}

func parseKey(text string) (k key, err error) {
	raw, err := base64.StdEncoding.Strict().DecodeString(text)
	if err != nil || len(raw) != keySize {
		return k, errors.New("file is corrupt: each line must be 32 bytes in base64")
	}
	k.aead, err = newAEAD(raw)
	sum := sha256.Sum256(append([]byte("beckon-secret-key:v1"), raw...))
	k.id, k.text = hex.EncodeToString(sum[:8]), text
	return k, err
}

// write saves keys to the file and then starts using them. k.mu must be held.
func (k *keyring) write(keys ...key) error {
	var text strings.Builder
	for _, item := range keys {
		text.WriteString(item.text + "\n")
	}
	if err := durable.Write(k.path, []byte(text.String()), 0o600); err != nil {
		return err
	}
	k.active = keys
	return nil
}

func (k *keyring) newest() key {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return k.active[0]
}

func (k *keyring) find(id string) (key, error) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	for _, item := range slices.Concat(k.active, k.retired) {
		if item.id == id {
			return item, nil
		}
	}
	return key{}, fmt.Errorf("key %s, which encrypts stored secrets, is not in the file", id)
}

// rotate generates a new key and keeps the old ones for decryption.
func (k *keyring) rotate() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.write(append([]key{newKey()}, k.active...)...)
}

// hasSingleKey reports whether the file contains only the newest key.
func (k *keyring) hasSingleKey() bool {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return len(k.active) == 1
}

// retireOld removes all but the newest key from the file.
func (k *keyring) retireOld() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	old := k.active[1:]
	if err := k.write(k.active[0]); err != nil {
		return err
	}
	k.retired = append(k.retired, old...)
	return nil
}

// additionalData binds a ciphertext to its ID, so that a copy in another row
// fails to decrypt. The encoding is part of the storage format.
func additionalData(id string) []byte {
	return []byte("beckon-secret:v1\x00" + strings.ReplaceAll(id, "/", "\x00"))
}

func (k key) seal(id string, plaintext []byte) []byte {
	return k.aead.Seal(nil, nil, plaintext, additionalData(id))
}

// open decrypts the value stored under id.
func (k *keyring) open(keyID, id string, sealed []byte) ([]byte, error) {
	found, err := k.find(keyID)
	if err != nil {
		return nil, keyFileError(k.path, err)
	}
	plaintext, err := found.aead.Open(nil, nil, sealed, additionalData(id))
	if err != nil {
		return nil, fmt.Errorf("decrypt %s: stored value was modified: %w", id, err)
	}
	return plaintext, nil
}
