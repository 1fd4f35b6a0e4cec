package logs

import (
	"context"
	"crypto/ecdh"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	// syncTimeout keeps an unresponsive database connection from stopping the relay.
	syncTimeout = 20 * time.Second
	retryDelay  = time.Second
	// leasesPerRead is the number of leases whose queued batches are read in one query.
	// It bounds memory use.
	leasesPerRead = 16
)

// relay passes log lines from an agent to the clients that read them, which may be
// connected to a different server.
//
// A lease (a request for a node's logs) is owned by the server that its readers are
// connected to, and is stored in the database so that any server can list it.
// Whichever server receives a batch of lines adds the batch to the lease's queue in
// table log_batches, and the owner dequeues it. The message bus between the servers
// carries only nudges (change notifications), not log lines.
//
// Batches are encrypted to a key that exists only in the owner's memory, so they
// cannot be recovered from the database, its logs or its backups.
type relay struct {
	*Service
	key    *ecdh.PrivateKey
	owner  string // the public key in hex; also the topic for nudges about new batches
	wakeup chan struct{}

	syncing   chan struct{} // a lock that guards renewedAt and serializes calls of sync
	renewedAt time.Time
}

func newRelay(s *Service) *relay {
	key, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		panic(err) // unreachable: rand.Reader does not fail
	}
	return &relay{
		Service: s, key: key, owner: hex.EncodeToString(key.PublicKey().Bytes()),
		wakeup: make(chan struct{}, 1), syncing: make(chan struct{}, 1),
	}
}

// Run exchanges leases and lines with the other servers until ctx is done or the
// hub closes. It returns immediately on SQLite, which allows only one server.
func (s *Service) Run(ctx context.Context) {
	if s.relay == nil {
		return
	}
	sub := s.hub.Subscribe(s.relay.owner)
	defer sub.Unsubscribe()
	for open, failing := true, false; open; {
		err := s.relay.sync(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			s.log.Warn("failed to relay app logs; will retry", "err", err)
		}
		var retry <-chan time.Time
		if failing = err != nil; failing {
			retry = time.After(retryDelay)
		}
		select {
		case <-ctx.Done():
			return
		case <-retry:
		case <-s.relay.wakeup:
		case _, open = <-sub.C():
		}
	}
}

func (r *relay) wake() {
	select {
	case r.wakeup <- struct{}{}:
	default:
	}
}

// sync stores the changes to this server's leases and delivers their batches.
func (r *relay) sync(ctx context.Context) error {
	select {
	case r.syncing <- struct{}{}:
		defer func() { <-r.syncing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	if err := r.storeLeases(ctx); err != nil {
		return err
	}
	ids, err := r.deliverableLeases(ctx)
	if err != nil {
		return err
	}
	for chunk := range slices.Chunk(ids, leasesPerRead) {
		if err := r.deliver(ctx, chunk); err != nil {
			return err
		}
	}
	return nil
}

// deliverableLeases returns the IDs of the leases that have queued batches. It omits
// leases for past logs whose reader has a full buffer. Their batches stay queued, which
// applies backpressure to the agents.
func (r *relay) deliverableLeases(ctx context.Context) (ids []string, err error) {
	if !r.hasLeases() {
		return nil, nil
	}
	err = r.store.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(`SELECT DISTINCT lease_id FROM log_batches WHERE owner = $1`, r.owner)
		if err != nil {
			return fmt.Errorf("list log batches: %w", err)
		}
		ids, err = store.Collect(rows, store.ScanText)
		return err
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(ids, func(id string) bool {
		l := r.leases[id]
		return l == nil || l.blocked()
	}), err
}

// batch is a row of table log_batches.
type batch struct {
	leaseID string
	seq     int64
	sealed  []byte // the [api.PostLogRequest] in JSON
}

func (b batch) info() seal.Info { return fmt.Appendf(nil, "beckon-log:v1 %s %d", b.leaseID, b.seq) }

// deliver passes the queued batches of the given leases to their readers and then
// deletes the batches. If the deletion fails, the leases' sequence numbers prevent a
// second delivery.
func (r *relay) deliver(ctx context.Context, ids []string) error {
	var batches []batch
	err := r.store.View(ctx, func(tx *store.Tx) error {
		var args []any
		query := `SELECT lease_id, seq, sealed FROM log_batches WHERE TRUE` + store.AndIn(&args, "lease_id", ids)
		rows, err := tx.Query(query+` ORDER BY seq`, args...)
		if err != nil {
			return fmt.Errorf("read log batches: %w", err)
		}
		batches, err = store.Collect(rows, func(row store.Scanner) (b batch, err error) {
			err = row.Scan(&b.leaseID, &b.seq, &b.sealed)
			return b, err
		})
		return err
	})
	if err != nil {
		return err
	}
	delivered := map[string]int64{}
	for _, b := range batches {
		req := r.decrypt(b)
		r.mu.Lock()
		if l := r.leases[b.leaseID]; l != nil && b.seq > l.Seq && r.apply(l, req) {
			r.wake()
		}
		r.mu.Unlock()
		delivered[b.leaseID] = b.seq
	}
	return r.store.Update(ctx, func(tx *store.Tx) error {
		for id, seq := range delivered {
			if _, err := tx.Exec(`DELETE FROM log_batches WHERE lease_id = $1 AND seq <= $2`, id, seq); err != nil {
				return fmt.Errorf("delete log batches: %w", err)
			}
			tx.AfterCommit(func() { r.hub.Nudge(id) }) // an agent may be waiting for room in the queue
		}
		return nil
	})
}

// decrypt returns the request in b. If b is corrupt, it returns a request that has
// only a note that lines were lost.
func (r *relay) decrypt(b batch) (req api.PostLogRequest) {
	data, err := seal.Open(r.key, b.info(), b.sealed)
	if err == nil {
		err = json.Unmarshal(data, &req)
	}
	if err != nil {
		return api.PostLogRequest{Seq: b.seq, Note: "lines were lost because they were corrupted in the database"}
	}
	return req
}
