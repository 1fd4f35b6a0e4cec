package pki

import (
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Stage begins a rotation by generating new keys and adding them to the trust
// document, which lists the keys that agents accept. The current keys continue to
// sign. It returns false, and does nothing, if keys are already staged. See
// PROTOCOL.md, "CA rotation".
func (a *Authority) Stage(tx *store.Tx) (staged bool, err error) {
	k, err := a.KeysIn(tx)
	if err != nil || k.next != nil {
		return false, err
	}
	next, err := newKeySet(tx.Now)
	if err != nil {
		return false, fmt.Errorf("generate new keys: %w", err)
	}
	err = a.replace(tx, k, k.current, &next)
	return err == nil, err
}

// Finish completes a rotation by replacing the current keys with the staged
// ones. Nodes that trust only the old keys must then rejoin. It returns false
// if no keys were staged.
func (a *Authority) Finish(tx *store.Tx) (finished bool, err error) {
	k, err := a.KeysIn(tx)
	if err != nil || k.next == nil {
		return false, err
	}
	err = a.replace(tx, k, *k.next, nil)
	return err == nil, err
}

// replace stores current and next as the version (generation) of the keys that follows
// old, and starts using that version once tx commits.
func (a *Authority) replace(tx *store.Tx, old *Keys, current keySet, next *keySet) error {
	k := &Keys{
		generation: old.generation + 1, since: tx.Now, restoredAt: old.restoredAt, current: current, next: next,
		superseded: old.superseded,
	}
	if pin := seal.PinOf(old.current.ca.cert); !k.Supersedes(pin) {
		k.superseded = append(slices.Clone(k.superseded), pin)
	}
	if err := k.buildDocumentAndChain(tx.Now); err != nil {
		return err
	}
	tx.AfterCommit(func() { a.use(k) })
	return k.save(tx, a.vault)
}

// Restore stores k in a restored database, with a generation (version number) that
// no node has seen. Every agent then refetches the trust document and renews its
// certificate, which registers any node keys created since the backup.
func Restore(tx *store.Tx, v Vault, k *Keys) error {
	restored := &Keys{
		generation: max(k.generation+1, tx.Now.Unix()), since: tx.Now,
		restoredAt: max(k.restoredAt+1, tx.Now.UnixMilli()),
		current:    k.current, next: k.next, superseded: k.superseded,
	}
	return restored.save(tx, v)
}
