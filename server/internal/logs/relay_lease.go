package logs

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	// ownerTTL is how long the leases that a server owns remain valid after the server
	// last renewed them. See [relay] for leases and their owners.
	ownerTTL = 30 * time.Second
	// leasesPerWrite limits the leases written in one transaction. These transactions
	// must be short, because they conflict with those that store log lines from agents.
	leasesPerWrite = 50
)

func (s *Service) hasLeases() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.leases) > 0
}

// storeLeases writes this server's new leases and deletes its ended ones.
func (r *relay) storeLeases(ctx context.Context) error {
	if err := r.renew(ctx); err != nil {
		return err
	}
	added, ended := r.unstoredChanges()
	for chunk := range slices.Chunk(added, leasesPerWrite) {
		if err := r.store.Update(ctx, func(tx *store.Tx) error { return r.insertLeases(tx, chunk) }); err != nil {
			return err
		}
		r.mu.Lock()
		for _, l := range chunk {
			l.stored = true
		}
		r.mu.Unlock()
	}
	for chunk := range slices.Chunk(ended, leasesPerWrite) {
		err := r.store.Update(ctx, func(tx *store.Tx) error {
			var args []any
			condition := `TRUE` + store.AndIn(&args, "id", chunk)
			return r.deleteLeases(tx, condition, args...)
		})
		if err != nil {
			return err
		}
		r.mu.Lock()
		r.pendingDeletes = r.pendingDeletes[len(chunk):]
		r.mu.Unlock()
	}
	return nil
}

// unstoredChanges returns the leases to insert and the IDs to delete. Leases that
// follow new lines come before leases for past lines, so that no line is missed
// between the end of a node's history and the start of its live output.
func (r *relay) unstoredChanges() (added []*lease, ended []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var history []*lease
	for _, l := range r.leases {
		switch {
		case l.stored:
		case l.Follow:
			added = append(added, l)
		default:
			history = append(history, l)
		}
	}
	return append(added, history...), slices.Clone(r.pendingDeletes)
}

// insertLeases stores leases, except those of purged nodes. It need not hold r.mu,
// because only [relay.sync] changes the ID and position of a lease.
func (r *relay) insertLeases(tx *store.Tx, leases []*lease) error {
	for _, l := range leases {
		_, err := tx.Exec(`
			INSERT INTO log_leases (id, node_id, app_id, owner, state)
			SELECT $1, id, $3, $4, $5 FROM nodes WHERE id = $2
			ON CONFLICT (id) DO NOTHING`, l.ID, l.node, l.AppID, r.owner, store.JSON(l.LogLease))
		if err != nil {
			return fmt.Errorf("store log lease: %w", err)
		}
		r.notifyNode(tx, l.node)
	}
	return nil
}

// deleteLeases deletes the leases that match an SQL condition, and their batches.
func (r *relay) deleteLeases(tx *store.Tx, condition string, args ...any) error {
	_, err := tx.Exec(
		`DELETE FROM log_batches WHERE lease_id IN (SELECT id FROM log_leases WHERE `+condition+`)`, args...)
	if err != nil {
		return fmt.Errorf("delete log batches: %w", err)
	}
	rows, err := tx.Query(`DELETE FROM log_leases WHERE `+condition+` RETURNING node_id`, args...)
	if err != nil {
		return fmt.Errorf("delete log leases: %w", err)
	}
	nodes, err := store.Collect(rows, store.ScanText)
	for _, node := range nodes {
		r.notifyNode(tx, node)
	}
	return err
}

func (r *relay) notifyNode(tx *store.Tx, node string) {
	leaseCursors.Invalidate(tx, node)
	tx.AfterCommit(func() { r.hub.Nudge(node) })
}

// renew keeps this server's leases from expiring. If they have already expired,
// which can happen during a database outage, it replaces them.
func (r *relay) renew(ctx context.Context) error {
	now := r.clock()
	if now.Sub(r.renewedAt).Abs() < ownerTTL/3 || !r.hasLeases() {
		return nil
	}
	err := r.store.Update(ctx, func(tx *store.Tx) error {
		expiresAt := tx.Now.Add(ownerTTL).UnixMilli()
		renewed, err := tx.ExecAffected(`UPDATE log_owners SET expires_at = $2 WHERE id = $1`, r.owner, expiresAt)
		if renewed || err != nil {
			return err
		}
		// The row is missing, so any leases that this server stored have expired.
		// Replace them now rather than after the commit, because a commit that returns
		// an error may still have succeeded. Replacing them twice is harmless.
		r.replaceLeases()
		_, err = tx.Exec(`INSERT INTO log_owners (id, expires_at) VALUES ($1, $2)`, r.owner, expiresAt)
		return err
	})
	if err != nil {
		return fmt.Errorf("renew log leases: %w", err)
	}
	r.renewedAt = now
	return nil
}

// replaceLeases gives every lease a new ID. The agent treats it as a new lease and
// starts after the last line that was delivered, so it resends any lines that were
// still queued when the expired lease was deleted.
func (r *relay) replaceLeases() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range slices.Collect(maps.Values(r.leases)) {
		delete(r.leases, l.ID)
		r.pendingDeletes = append(r.pendingDeletes, l.ID)
		l.ID, l.Seq, l.stored = newLeaseID(), 0, false
		r.leases[l.ID] = l
	}
}

// expireOwners deletes the leases of servers that have stopped renewing them.
func (r *relay) expireOwners(ctx context.Context) error {
	const orphaned = `owner NOT IN (SELECT id FROM log_owners)`
	var found bool
	err := r.store.QueryRow(ctx, `
		SELECT EXISTS (SELECT 1 FROM log_owners WHERE expires_at < $1)
			OR EXISTS (SELECT 1 FROM log_leases WHERE `+orphaned+`)`, r.store.Now().UnixMilli()).Scan(&found)
	if err != nil || !found {
		return err
	}
	return r.store.Update(ctx, func(tx *store.Tx) error {
		if _, err := tx.Exec(`DELETE FROM log_owners WHERE expires_at < $1`, tx.Now.UnixMilli()); err != nil {
			return fmt.Errorf("expire log leases: %w", err)
		}
		return r.deleteLeases(tx, orphaned)
	})
}
