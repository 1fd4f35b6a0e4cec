package logs

import (
	"context"
	"database/sql"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// This file holds the part of [relay] that serves agents. An agent lists its leases,
// which are requests for an app's logs, and posts batches of log lines for them.

// maxQueuedBatches is how many batches can wait in the database for one lease. The
// owner delivers all of a lease's queued batches at once, so together they should fit
// in a reader's buffer (bufferLimit). Agents send batches of about 80 KiB.
const maxQueuedBatches = 2

// leaseCursors caches the cursor of each node's leases (see loadLeases), by node ID.
const leaseCursors store.KeyedCache[int64] = "log_cursor"

func loadCursor(tx *store.Tx, node string) (int64, error) {
	res, err := loadLeases(tx, node)
	return res.Cursor, err
}

// loadLeases returns a node's leases, whichever server owns them, and their cursor, a
// value that tells the agent when its set of leases has changed. The cursor is 0 if
// there are no leases. Otherwise it is a hash of the lease IDs, truncated to 52 bits so
// that JSON decoders that use float64 read it exactly.
func loadLeases(tx *store.Tx, node string) (res api.LogLeasesResponse, err error) {
	rows, err := tx.Query(`SELECT state FROM log_leases WHERE node_id = $1 AND owner <> '' ORDER BY id`, node)
	if err != nil {
		return res, fmt.Errorf("read log leases: %w", err)
	}
	hash := fnv.New64a()
	res.Leases, err = store.Collect(rows, func(row store.Scanner) (l api.LogLease, err error) {
		err = row.Scan(store.JSON(&l))
		l.ExpiresAt = tx.Now.Add(api.LogLeaseTTL)
		hash.Write([]byte(l.ID))
		return l, err
	})
	if len(res.Leases) == 0 {
		return api.LogLeasesResponse{Leases: []api.LogLease{}}, err
	}
	res.Cursor = int64(hash.Sum64()>>12) + 1
	return res, err
}

// post queues a batch for the server that owns its lease, waiting while the queue is
// full.
func (r *relay) post(ctx context.Context, node string, req api.PostLogRequest) error {
	var full bool
	err := r.hub.WaitWhile(ctx, maxPostWait, []string{req.ID}, func() (bool, error) {
		err := r.store.Update(ctx, func(tx *store.Tx) (err error) {
			full, err = r.enqueue(tx, node, req)
			return err
		})
		return full, err
	})
	if err == nil && full {
		return api.Errorf(api.Unavailable, "the reader of log lease %q is not keeping up; try again", req.ID)
	}
	return err
}

// enqueue stores a batch and the lease's new position, unless the batch is a
// duplicate or the queue is full.
func (r *relay) enqueue(tx *store.Tx, node string, req api.PostLogRequest) (full bool, err error) {
	var l lease
	var owner string
	var queued int
	err = tx.QueryRow(`
		SELECT owner, state, (SELECT COUNT(*) FROM log_batches WHERE lease_id = $1)
		FROM log_leases WHERE id = $1 AND node_id = $2 AND owner <> ''`, req.ID, node).
		Scan(&owner, store.JSON(&l.LogLease), &queued)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return false, leaseEndedError(req.ID)
	case err != nil:
		return false, fmt.Errorf("read log lease: %w", err)
	}
	// Notify the owning server even if this batch is a duplicate or the queue is full,
	// because the notification about an earlier batch may have been lost.
	tx.AfterCommit(func() { r.hub.Nudge(owner) })
	if req.Seq <= l.Seq {
		return false, nil
	}
	if queued >= maxQueuedBatches {
		return true, nil
	}
	b, err := encrypt(owner, req)
	if err != nil {
		return false, fmt.Errorf("encrypt log batch: %w", err)
	}
	l.recordPosition(req)
	// Updating the lease row also serializes this transaction with others that post to
	// or delete the lease: if two of them overlap, one is retried.
	if _, err := tx.Exec(`UPDATE log_leases SET state = $2 WHERE id = $1`, l.ID, store.JSON(l.LogLease)); err != nil {
		return false, fmt.Errorf("update log lease: %w", err)
	}
	_, err = tx.Exec(`INSERT INTO log_batches (lease_id, seq, owner, sealed) VALUES ($1, $2, $3, $4)`,
		b.leaseID, b.seq, owner, b.sealed)
	if err != nil {
		return false, fmt.Errorf("queue log batch: %w", err)
	}
	return false, nil
}

// encrypt encrypts a batch for the server that owns its lease. owner is that server's
// public key in hex.
func encrypt(owner string, req api.PostLogRequest) (batch, error) {
	b := batch{leaseID: req.ID, seq: req.Seq}
	key, err := hex.DecodeString(owner)
	if err != nil {
		return b, err
	}
	recipient, err := seal.ParseRecipient(key)
	if err != nil {
		return b, err
	}
	data, err := json.Marshal(req)
	if err == nil {
		b.sealed, err = seal.Seal(recipient, b.info(), data)
	}
	return b, err
}
