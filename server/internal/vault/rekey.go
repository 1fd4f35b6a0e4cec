package vault

import (
	"context"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Rekey handles [api.RekeySecrets]. It re-encrypts all values with a new vault key,
// which is encrypted with the first key in the secret key file. If the vault was
// opened with [Open], Rekey also replaces the secret key. The old keys are retained
// until nothing needs them, so [Vault.Start] can resume after an interruption.
func (v *Vault) Rekey(ctx context.Context, _ api.RekeySecretsRequest) (res api.SecretKey, err error) {
	ctx = context.WithoutCancel(ctx) // finish even if the client disconnects
	v.rekeyMu.Lock()
	defer v.rekeyMu.Unlock()
	secretKeys, err := v.file.keys()
	if err != nil {
		return res, err
	}
	if v.managesFile {
		secretKeys = append([]key{newKey()}, secretKeys...)
		if err := v.file.write(secretKeys...); err != nil {
			return res, fmt.Errorf("generate key: %w", err)
		}
	}
	k := newKey()
	res.ID = k.id
	err = v.store.Mutate(ctx, func(tx *store.Tx) error {
		if err := v.activate(tx, k, secretKeys[0]); err != nil {
			return err
		}
		return event.Record(tx, api.Event{Kind: "secrets_rekeyed", Message: "new key " + res.ID})
	})
	if err != nil {
		return res, err
	}
	return res, v.finishRekey(ctx, secretKeys)
}

// Start completes an interrupted rekey, if there is one.
func (v *Vault) Start(ctx context.Context) error {
	v.rekeyMu.Lock()
	defer v.rekeyMu.Unlock()
	secretKeys, err := v.file.keys()
	if err != nil {
		return err
	}
	if v.managesFile && len(secretKeys) > 1 {
		err := v.store.Update(ctx, func(tx *store.Tx) error { return v.activate(tx, newKey(), secretKeys[0]) })
		if err != nil {
			return err
		}
	}
	var vaultKeys int
	err = v.store.QueryRow(ctx, `SELECT COUNT(*) FROM vault_keys`).Scan(&vaultKeys)
	if err != nil || vaultKeys == 1 {
		return err
	}
	return v.finishRekey(ctx, secretKeys)
}

// activate stores the vault key k, encrypted with secretKey, and makes it the key
// for new values. Once tx commits, no transaction on any server can write with an
// older key; see currentKey.
func (v *Vault) activate(tx *store.Tx, k, secretKey key) error {
	if err := storeVaultKey(tx, k, secretKey); err != nil {
		return err
	}
	return v.reencrypt(tx, k, dataKeyID)
}

// finishRekey re-encrypts all values with the current vault key and deletes the old
// keys. Several servers may run it at once.
func (v *Vault) finishRekey(ctx context.Context, secretKeys []key) error {
	for done := false; !done; {
		err := v.store.Update(ctx, func(tx *store.Tx) (err error) {
			done, err = v.reencryptBatch(tx)
			return err
		})
		if err != nil {
			return fmt.Errorf("re-encrypt secrets: %w", err)
		}
	}
	if v.managesFile && len(secretKeys) > 1 {
		if err := v.file.write(secretKeys[0]); err != nil {
			return fmt.Errorf("retire old keys: %w", err)
		}
	}
	return nil
}

// reencryptBatch re-encrypts a few values, to avoid blocking other writers. If none
// are left, it deletes the old vault keys and reports that it is done.
func (v *Vault) reencryptBatch(tx *store.Tx) (done bool, err error) {
	k, err := v.currentKey(tx)
	if err != nil {
		return false, err
	}
	ids, err := tx.QueryStrings(`SELECT id FROM vault WHERE key_id <> $1 LIMIT 20`, k.id)
	if err != nil {
		return false, err
	}
	if len(ids) > 0 {
		return false, v.reencrypt(tx, k, ids...)
	}
	_, err = tx.Exec(`DELETE FROM vault_keys WHERE id <> $1`, k.id)
	return true, err
}

func (v *Vault) reencrypt(tx *store.Tx, k key, ids ...string) error {
	for _, id := range ids {
		plaintext, err := v.Get(tx, id)
		if err != nil {
			return err
		}
		// An UPDATE conflicts with a concurrent deletion, whereas an upsert could
		// recreate the deleted value.
		_, err = tx.Exec(`UPDATE vault SET key_id = $2, sealed = $3 WHERE id = $1`, id, k.id, k.seal(id, plaintext))
		if err != nil {
			return fmt.Errorf("store %s: %w", id, err)
		}
	}
	return nil
}

// ChangeKeyFile encrypts the vault keys with the first key in another secret key
// file. After tx commits, the vault must be opened with that file.
func (v *Vault) ChangeKeyFile(tx *store.Tx, path string) error {
	secretKeys, err := keyFile(path).keys()
	if err != nil {
		return err
	}
	keys, err := v.vaultKeys(tx)
	if err != nil {
		return err
	}
	for _, k := range keys {
		if err := storeVaultKey(tx, k, secretKeys[0]); err != nil {
			return err
		}
	}
	return nil
}
