package vault

import (
	"context"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Rekey handles [api.RekeySecrets]. It re-encrypts all values with a new key.
// The old key stays in the file until that finishes, so [Vault.Start] can resume
// after an interruption.
func (v *Vault) Rekey(ctx context.Context, _ api.RekeySecretsRequest) (res api.SecretKey, err error) {
	ctx = context.WithoutCancel(ctx) // finish even if the client disconnects
	v.rekeyMu.Lock()
	defer v.rekeyMu.Unlock()
	if err := v.keys.rotate(); err != nil {
		return res, fmt.Errorf("generate key: %w", err)
	}
	res.ID = v.keys.newest().id
	err = v.store.Mutate(ctx, func(tx *store.Tx) error {
		return event.Record(tx, api.Event{Kind: "secrets_rekeyed", Message: "new key " + res.ID})
	})
	if err != nil {
		return res, err
	}
	return res, v.finishRotation(ctx)
}

// Start completes an interrupted key rotation, if there is one.
func (v *Vault) Start(ctx context.Context) error {
	v.rekeyMu.Lock()
	defer v.rekeyMu.Unlock()
	if v.keys.hasSingleKey() {
		return nil
	}
	return v.finishRotation(ctx)
}

// finishRotation moves all values to the newest key and then retires the others.
func (v *Vault) finishRotation(ctx context.Context) error {
	// Once this commits, no transaction can write with an old key.
	if err := v.store.Update(ctx, func(tx *store.Tx) error { return v.reencrypt(tx, dataKeyID) }); err != nil {
		return fmt.Errorf("activate new key: %w", err)
	}
	for more := true; more; {
		err := v.store.Update(ctx, func(tx *store.Tx) (err error) {
			more, err = v.reencryptBatch(tx)
			return err
		})
		if err != nil {
			return fmt.Errorf("re-encrypt secrets: %w", err)
		}
	}
	if err := v.keys.retireOld(); err != nil {
		return fmt.Errorf("retire old keys: %w", err)
	}
	return nil
}

// reencryptBatch re-encrypts a few values, to avoid blocking other writers, and
// reports whether it found any.
func (v *Vault) reencryptBatch(tx *store.Tx) (found bool, err error) {
	rows, err := tx.Query(`SELECT id FROM vault WHERE key_id <> $1 LIMIT 20`, v.keys.newest().id)
	if err != nil {
		return false, err
	}
	ids, err := store.Collect(rows, store.ScanText)
	if err != nil {
		return false, err
	}
	return len(ids) > 0, v.reencrypt(tx, ids...)
}

func (v *Vault) reencrypt(tx *store.Tx, ids ...string) error {
	for _, id := range ids {
		plaintext, err := v.Get(tx, id)
		if err != nil {
			return err
		}
		if err := put(tx, v.keys.newest(), id, plaintext); err != nil {
			return err
		}
	}
	return nil
}
