package secret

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

// Keys holds the keys that encrypt secret values in the database. They are
// stored in a separate file, one per line, as 32 base64-encoded bytes (the
// output of `openssl rand -base64 32`). The first key is the current one;
// others are present only during a rotation.
type Keys struct {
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

// OpenKeys loads the key file at path. It creates a missing file only if the
// database has no secret values, and fails if a key that they need is missing.
func OpenKeys(ctx context.Context, st *store.Store, path string) (*Keys, error) {
	needed, err := keysInUse(ctx, st)
	if err != nil {
		return nil, err
	}
	k := &Keys{path: path}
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

// VerifyKeys checks that the key file at path decrypts every value in the
// database. It returns the file's content and the number of values. If the file
// is unusable but there are no values, it returns nil content and no error.
func VerifyKeys(tx *store.Tx, path string) (data []byte, values int, err error) {
	k := &Keys{path: path}
	data, fileErr := os.ReadFile(path)
	if fileErr == nil {
		k.active, fileErr = parseKeys(data)
	}
	rows, err := tx.Query(`SELECT secret_id, name, version, key_id, sealed FROM secret_values`)
	if err != nil {
		return nil, 0, fmt.Errorf("read secrets: %w", err)
	}
	defer rows.Close()
	for ; rows.Next(); values++ {
		if fileErr != nil {
			return nil, values, keyFileError(path, fileErr)
		}
		var ref valueRef
		var id string
		var sealed []byte
		if err := rows.Scan(&ref.set, &ref.name, &ref.version, &id, &sealed); err != nil {
			return nil, values, fmt.Errorf("read secrets: %w", err)
		}
		if _, err := k.open(id, ref, sealed); err != nil {
			return nil, values, err
		}
	}
	if fileErr != nil {
		data = nil
	}
	return data, values, rows.Err()
}

func keysInUse(ctx context.Context, st *store.Store) (ids []string, err error) {
	err = st.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(`SELECT DISTINCT key_id FROM secret_values ORDER BY key_id`)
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

func newKey() key {
	raw := make([]byte, 32)
	rand.Read(raw) // never fails
	k, err := parseKey(base64.StdEncoding.EncodeToString(raw))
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
	if err != nil || len(raw) != 32 {
		return k, errors.New("file is corrupt: each line must be 32 bytes in base64")
	}
	block, err := aes.NewCipher(raw)
	if err == nil {
		k.aead, err = cipher.NewGCMWithRandomNonce(block)
	}
	sum := sha256.Sum256(append([]byte("beckon-secret-key:v1"), raw...))
	k.id, k.text = hex.EncodeToString(sum[:8]), text
	return k, err
}

// write saves keys to the file and then starts using them. k.mu must be held.
func (k *Keys) write(keys ...key) error {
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

// current returns the key used to encrypt new values.
func (k *Keys) current() key {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return k.active[0]
}

func (k *Keys) find(id string) (key, error) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	for _, item := range slices.Concat(k.active, k.retired) {
		if item.id == id {
			return item, nil
		}
	}
	return key{}, fmt.Errorf("key %s, which encrypts stored secrets, is not in the file", id)
}

// rotate generates a new current key and keeps the old ones for decryption.
func (k *Keys) rotate() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.write(append([]key{newKey()}, k.active...)...)
}

// hasSingleKey reports whether the file contains only the current key.
func (k *Keys) hasSingleKey() bool {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return len(k.active) == 1
}

// retireOld removes all but the current key from the file.
func (k *Keys) retireOld() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	old := k.active[1:]
	if err := k.write(k.active[0]); err != nil {
		return err
	}
	k.retired = append(k.retired, old...)
	return nil
}

// valueRef identifies a value. It is the AEAD's additional data, so a
// ciphertext copied to another row fails to decrypt.
type valueRef struct {
	set     string // set ID
	name    string
	version int64
}

func (r valueRef) additionalData() []byte {
	return fmt.Appendf(nil, "beckon-secret:v1\x00%s\x00%s\x00%d", r.set, r.name, r.version)
}

func (k key) seal(ref valueRef, value string) []byte {
	return k.aead.Seal(nil, nil, []byte(value), ref.additionalData())
}

// open decrypts a value using the key with the given ID.
func (k *Keys) open(id string, ref valueRef, sealed []byte) (string, error) {
	dataKey, err := k.find(id)
	if err != nil {
		return "", keyFileError(k.path, err)
	}
	value, err := dataKey.aead.Open(nil, nil, sealed, ref.additionalData())
	if err != nil {
		return "", fmt.Errorf("decrypt %s in secret set %s: stored value was modified: %w", ref.name, ref.set, err)
	}
	return string(value), nil
}
