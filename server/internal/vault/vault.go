// Package vault stores encrypted values in the database: secret values, app
// specs, file keys, certificates and registry passwords. They share one table, so
// that key rotation and integrity checks cover all of them. The keys are in a file
// outside the database.
package vault

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/beckon-fleet/beckon/server/internal/store"
)

// ErrNotFound reports that the vault has no value with the requested ID.
var ErrNotFound = errors.New("value not found in the vault")

// Vault encrypts and decrypts stored values. It is safe for concurrent use.
type Vault struct {
	store *store.Store
	keys  *keyring

	rekeyMu sync.Mutex // serializes key rotations
}

// Open loads the key file at path. It creates a missing file only if the vault
// is empty, and fails if a key that stored values need is missing. Call
// [Vault.Start] before serving requests.
func Open(ctx context.Context, st *store.Store, path string) (*Vault, error) {
	keys, err := openKeyring(ctx, st, path)
	if err != nil {
		return nil, err
	}
	v := &Vault{store: st, keys: keys}
	if err := st.Update(ctx, v.ensureDataKey); err != nil {
		return nil, fmt.Errorf("create data key: %w", err)
	}
	return v, nil
}

// Put stores plaintext under id, replacing any existing value. An ID is a
// slash-separated path that starts with the value's owner, as in "file/ID".
func (v *Vault) Put(tx *store.Tx, id string, plaintext []byte) error {
	k, err := v.currentKey(tx)
	if err != nil {
		return err
	}
	return put(tx, k, id, plaintext)
}

func put(tx *store.Tx, k key, id string, plaintext []byte) error {
	_, err := tx.Exec(`
		INSERT INTO vault (id, key_id, sealed) VALUES ($1, $2, $3)
		ON CONFLICT (id) DO UPDATE SET key_id = excluded.key_id, sealed = excluded.sealed`,
		id, k.id, k.seal(id, plaintext))
	if err != nil {
		return fmt.Errorf("store %s: %w", id, err)
	}
	return nil
}

// currentKey returns the key for new values, which is the one that encrypts the
// data key. The no-op UPDATE conflicts with a concurrent rotation, so no value
// can be committed under a key that is about to be retired.
func (v *Vault) currentKey(tx *store.Tx) (key, error) {
	var id string
	err := tx.QueryRow(`UPDATE vault SET key_id = key_id WHERE id = $1 RETURNING key_id`, dataKeyID).Scan(&id)
	if err != nil {
		return key{}, fmt.Errorf("find current key: %w", err)
	}
	return v.keys.find(id)
}

// Get returns the plaintext stored under id, or [ErrNotFound].
func (v *Vault) Get(tx *store.Tx, id string) ([]byte, error) {
	var keyID string
	var sealed []byte
	err := tx.QueryRow(`SELECT key_id, sealed FROM vault WHERE id = $1`, id).Scan(&keyID, &sealed)
	if errors.Is(err, sql.ErrNoRows) {
		err = ErrNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", id, err)
	}
	return v.keys.open(keyID, id, sealed)
}

// Delete deletes the value stored under id, if there is one.
func Delete(tx *store.Tx, id string) error {
	if _, err := tx.Exec(`DELETE FROM vault WHERE id = $1`, id); err != nil {
		return fmt.Errorf("delete %s: %w", id, err)
	}
	return nil
}

// Verify checks that the key file at path decrypts everything in the vault. It
// returns the file's content and the number of values stored with [Vault.Put].
// If the file is unusable but the vault is empty, it returns nil content and no
// error.
func Verify(tx *store.Tx, path string) (keyFile []byte, values int, err error) {
	k := &keyring{path: path}
	keyFile, fileErr := os.ReadFile(path)
	if fileErr == nil {
		k.active, fileErr = parseKeys(keyFile)
	}
	rows, err := tx.Query(`SELECT id, key_id, sealed FROM vault`)
	if err != nil {
		return nil, 0, fmt.Errorf("read vault: %w", err)
	}
	defer rows.Close()
	for rows.Next() {
		if fileErr != nil {
			return nil, 0, keyFileError(path, fileErr)
		}
		var id, keyID string
		var sealed []byte
		if err := rows.Scan(&id, &keyID, &sealed); err != nil {
			return nil, 0, fmt.Errorf("read vault: %w", err)
		}
		if _, err := k.open(keyID, id, sealed); err != nil {
			return nil, 0, err
		}
		if id != dataKeyID {
			values++
		}
	}
	if fileErr != nil {
		keyFile = nil
	}
	return keyFile, values, rows.Err()
}
