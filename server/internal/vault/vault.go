// Package vault stores encrypted values in the database: the CA's keys, secret
// values, app specs, file keys, certificates and registry passwords. They share one
// table, so that key rotation and integrity checks cover all of them.
//
// Values are encrypted with a vault key. That key is in the database too, so that
// every server has it, and is encrypted with the secret key, which is in a file
// outside the database. A third key, the data key, is stored as a value in the
// vault. It protects data that is stored elsewhere; see [Vault.Encrypt].
package vault

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/beckon-fleet/beckon/server/internal/store"
)

// ErrNotFound reports that the vault has no value with the requested ID.
var ErrNotFound = errors.New("value not found in the vault")

// Vault encrypts and decrypts stored values. It is safe for concurrent use.
type Vault struct {
	store       *store.Store
	file        keyFile
	managesFile bool     // creates and replaces the secret key
	keys        sync.Map // decrypted vault keys, by ID

	rekeyMu sync.Mutex // serializes this server's rekeys
}

// Put stores plaintext under id, replacing any existing value. An ID is a
// slash-separated path that starts with the value's owner, as in "file/ID".
func (v *Vault) Put(tx *store.Tx, id string, plaintext []byte) error {
	k, err := v.currentKey(tx)
	if err != nil {
		return err
	}
	_, err = tx.Exec(`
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
	return v.vaultKey(tx, id)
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
	k, err := v.vaultKey(tx, keyID)
	if err != nil {
		return nil, err
	}
	return k.open(id, sealed)
}

// Delete deletes the value stored under id, if there is one.
func Delete(tx *store.Tx, id string) error {
	if _, err := tx.Exec(`DELETE FROM vault WHERE id = $1`, id); err != nil {
		return fmt.Errorf("delete %s: %w", id, err)
	}
	return nil
}

// Verify checks that the secret key file at path decrypts everything in the vault.
// It returns the file's content without unused keys, and the number of values stored
// with [Vault.Put].
func Verify(tx *store.Tx, path string) (content []byte, values int, err error) {
	v := Existing(path)
	keys, err := v.vaultKeys(tx)
	if err != nil {
		return nil, 0, err
	}
	if content, err = v.minimalKeyFile(tx); err != nil {
		return nil, 0, err
	}
	rows, err := tx.Query(`SELECT id, key_id, sealed FROM vault`)
	if err != nil {
		return nil, 0, fmt.Errorf("read vault: %w", err)
	}
	defer rows.Close()
	for rows.Next() {
		var id, keyID string
		var sealed []byte
		if err := rows.Scan(&id, &keyID, &sealed); err != nil {
			return nil, 0, fmt.Errorf("read vault: %w", err)
		}
		i := slices.IndexFunc(keys, func(k key) bool { return k.id == keyID })
		if i < 0 {
			return nil, 0, fmt.Errorf("decrypt %s: vault key %s is missing from the database", id, keyID)
		}
		if _, err := keys[i].open(id, sealed); err != nil {
			return nil, 0, err
		}
		if id != dataKeyID {
			values++
		}
	}
	return content, values, rows.Err()
}

// minimalKeyFile returns the content of a secret key file with exactly the keys
// needed to decrypt the vault keys in tx.
func (v *Vault) minimalKeyFile(tx *store.Tx) ([]byte, error) {
	ids, err := tx.QueryStrings(`SELECT DISTINCT secret_key_id FROM vault_keys ORDER BY secret_key_id`)
	if err != nil {
		return nil, err
	}
	keys, err := v.file.keys()
	if err != nil {
		return nil, err
	}
	keys = slices.DeleteFunc(keys, func(k key) bool { return !slices.Contains(ids, k.id) })
	if len(keys) < len(ids) {
		return nil, fmt.Errorf("%s changed while it was being read", v.file)
	}
	return encodeKeys(keys), nil
}
