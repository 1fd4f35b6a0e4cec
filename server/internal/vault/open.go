package vault

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Open opens the vault of a server that is the only user of the database, and that
// therefore manages the secret key file at path. It creates a missing file only if
// the vault is empty, and fails if the file does not decrypt the vault. Call
// [Vault.Start] before serving requests.
func Open(ctx context.Context, st *store.Store, path string) (*Vault, error) {
	v := &Vault{store: st, file: keyFile(path), managesFile: true}
	if err := v.open(ctx); err != nil {
		return nil, err
	}
	if _, err := durable.ReadPrivate(path); err != nil { // restricts the file's mode
		return nil, v.file.unusable(err)
	}
	return v, nil
}

// OpenShared is like [Open] for one of several servers. It never creates or
// changes the file, because the other servers have their own copies.
func OpenShared(ctx context.Context, st *store.Store, path string) (*Vault, error) {
	v := &Vault{store: st, file: keyFile(path)}
	if err := v.open(ctx); err != nil {
		return nil, err
	}
	return v, nil
}

// Existing returns the vault of a database that a server has already opened, for
// maintenance commands. It does no I/O, and does not support rekeying.
func Existing(path string) *Vault { return &Vault{file: keyFile(path)} }

// IsEmpty reports whether the vault has never been opened.
func IsEmpty(tx *store.Tx) (empty bool, err error) {
	err = tx.QueryRow(`SELECT NOT EXISTS (SELECT 1 FROM vault)`).Scan(&empty)
	return empty, err
}

func (v *Vault) open(ctx context.Context) error {
	secretKeys, err := v.file.read()
	if err != nil {
		if secretKeys, err = v.createFile(ctx, err); err != nil {
			return err
		}
	}
	return v.store.Update(ctx, func(tx *store.Tx) error {
		if _, err := v.vaultKeys(tx); err != nil {
			return err
		}
		return createFirstKeys(tx, secretKeys[0])
	})
}

// createFile generates the secret key file if it is missing, v manages it and the
// vault is empty. Otherwise it returns readErr with a remedy.
func (v *Vault) createFile(ctx context.Context, readErr error) (keys []key, err error) {
	var empty bool
	err = v.store.View(ctx, func(tx *store.Tx) error {
		empty, err = IsEmpty(tx)
		return err
	})
	switch {
	case err != nil:
		return nil, err
	case !empty || errors.Is(readErr, fs.ErrPermission):
		return nil, v.file.unusable(readErr)
	case !v.managesFile:
		return nil, fmt.Errorf("cannot use the secret key file %s: %w; servers that use --storage do not generate it: "+
			"create it with `openssl rand -base64 32` and give each server a copy", v.file, readErr)
	case !errors.Is(readErr, fs.ErrNotExist):
		return nil, fmt.Errorf(
			"cannot use %s: %w; no secrets depend on it, so remove it to generate a new key", v.file, readErr)
	}
	keys = []key{newKey()}
	return keys, v.file.write(keys...)
}

// createFirstKeys initializes an empty vault. It generates the first vault key, which
// encrypts the values in the vault, and stores the data key (see [dataKeyID]) as the
// first value. If two servers do so at once, their inserts conflict and one of them
// retries its transaction.
func createFirstKeys(tx *store.Tx, secretKey key) error {
	k := newKey()
	inserted, err := tx.ExecAffected(`INSERT INTO vault (id, key_id, sealed) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`,
		dataKeyID, k.id, k.seal(dataKeyID, randomKey()))
	if err != nil {
		return fmt.Errorf("create data key: %w", err)
	}
	if !inserted {
		return nil
	}
	return storeVaultKey(tx, k, secretKey)
}
