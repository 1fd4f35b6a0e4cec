package auth

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	// maxSignatureAge is the maximum age of a signature at the time its nonce is stored. It
	// allows for the time that it takes to read the request's body.
	maxSignatureAge = api.SignatureTTL + time.Minute
	// nonceTTL is how long a nonce is stored. It allows for a signature that is dated
	// in the future, and for a minute of difference between the servers' clocks.
	nonceTTL = api.SignatureTTL + maxSignatureAge + time.Minute

	// nonceBatchInterval is the minimum time between the starts of two transactions.
	nonceBatchInterval = 5 * time.Millisecond
	nonceWriteTimeout  = 5 * time.Second
)

// nonceWriter stores nonces in PostgreSQL. Concurrent calls share a transaction,
// which the first caller of each batch runs.
type nonceWriter struct {
	store *store.Store
	// turn acts as a lock: a writer receives from it before writing a batch and sends
	// to it afterward. The value is the start time of the previous write.
	turn chan time.Time

	mu   sync.Mutex
	next *nonceBatch // nil if no nonce is waiting
}

type nonceBatch struct {
	digests [][]byte
	done    chan struct{} // closed after inserted and err are set

	inserted map[string]bool
	err      error
}

func newNonceWriter(st *store.Store) *nonceWriter {
	w := &nonceWriter{store: st, turn: make(chan time.Time, 1)}
	w.turn <- time.Time{}
	return w
}

// add durably stores a nonce and reports whether it is new. The caller must not add
// the same nonce twice concurrently.
func (w *nonceWriter) add(ctx context.Context, node, nonce string) (isNew bool, err error) {
	sum := sha256.Sum256([]byte(node + " " + nonce))
	digest := sum[:16]
	w.mu.Lock()
	first := w.next == nil
	if first {
		w.next = &nonceBatch{done: make(chan struct{})}
	}
	b := w.next
	b.digests = append(b.digests, digest)
	w.mu.Unlock()
	if first {
		w.flush(b)
	}
	select {
	case <-b.done:
		return b.inserted[string(digest)], b.err
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// flush waits for the previous batch, closes b to further nonces and writes it.
func (w *nonceWriter) flush(b *nonceBatch) {
	defer close(b.done)
	time.Sleep(nonceBatchInterval - time.Since(<-w.turn))
	start := time.Now()
	defer func() { w.turn <- start }()
	w.mu.Lock()
	w.next = nil
	w.mu.Unlock()

	ctx, cancel := context.WithTimeout(context.Background(), nonceWriteTimeout)
	defer cancel()
	slices.SortFunc(b.digests, bytes.Compare) // a fixed order avoids deadlocks
	b.err = w.store.Update(ctx, b.insert)
	if b.err != nil && ctx.Err() != nil {
		b.err = api.Errorf(api.Unavailable, "the server's database is not responding; try again").WithCause(b.err)
	}
}

func (b *nonceBatch) insert(tx *store.Tx) error {
	rows, err := tx.Query(`
		INSERT INTO request_nonces (digest, expires_at) SELECT unnest($1::bytea[]), $2::bigint
		ON CONFLICT DO NOTHING RETURNING digest`, b.digests, tx.Now.Add(nonceTTL).UnixMilli())
	if err != nil {
		return fmt.Errorf("store nonces: %w", err)
	}
	inserted, err := store.Collect(rows, store.ScanText)
	b.inserted = make(map[string]bool, len(inserted))
	for _, digest := range inserted {
		b.inserted[digest] = true
	}
	return err
}

// Prune deletes expired nonces from the database. SQLite has none, unless it was
// restored from a backup of PostgreSQL.
func (c *ReplayCache) Prune(ctx context.Context) error {
	const expired = ` FROM request_nonces WHERE expires_at < $1`
	now := c.store.Now().UnixMilli()
	var found bool
	err := c.store.QueryRow(ctx, `SELECT EXISTS (SELECT 1`+expired+`)`, now).Scan(&found)
	if err != nil || !found {
		return err
	}
	return c.store.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Exec(`DELETE`+expired, now)
		return err
	})
}
