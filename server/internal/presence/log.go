package presence

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/bus"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	// logTopic is the bus topic that announces new rows. The payload is empty.
	logTopic = "node-status"
	// logRetention is how long a batch (one row of the log) is stored. If no batch
	// has included a node for that long, the node's status is appended again.
	logRetention = time.Minute
	// compactInterval is how often a server deletes old batches and appends the full
	// list of nodes that have an event stream open to it.
	compactInterval = 20 * time.Second
	// logTimeout bounds an incremental read or an append. Each holds a lock that
	// other requests wait for.
	logTimeout       = 15 * time.Second
	maxNodesPerBatch = 500
)

// statusLog is a server's position in the table node_status_log, through which
// the servers on a PostgreSQL database share node status. Each server appends the
// status that it receives from agents and merges what the other servers append. See
// ADR 46.
type statusLog struct {
	writer string // random ID of this server process, stored in the rows that it appends

	announced atomic.Int64 // incremented whenever the log may have new rows
	applied   atomic.Int64 // value of announced before the last successful read
	wakeup    chan struct{}
	reading   contextMutex

	appending   contextMutex // guards the next three fields
	seq         int64
	compactedAt time.Time
	lastStreams []string // IDs of nodes with an event stream to this server at the previous flush

	// These fields are guarded by Tracker.mu.
	servers       map[string]*server // by writer ID, including this server
	flushingSince time.Time          // time of the first flush attempt since the last success, or zero
}

// batch is the content of a row.
type batch struct {
	ListeningSince time.Time    `json:"listening_since"`
	Streams        streamChange `json:"streams,omitzero"`
	Nodes          []status     `json:"nodes,omitzero"`
}

// logState tracks whether a node's latest status is in the log. This server numbers
// the changes that it makes to the status, starting at 1.
type logState struct {
	changes  int64     // number of the latest change
	urgent   int64     // number of the latest change that [Tracker.Commit] must append
	appended int64     // number of the latest change that is in the log
	at       time.Time // creation time of the newest batch with the node's latest heartbeat
}

// contextMutex is a lock that a canceled request can stop waiting for.
type contextMutex chan struct{}

func (m contextMutex) lock(ctx context.Context) error {
	select {
	case m <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (m contextMutex) unlock() { <-m }

func newStatusLog(b *bus.Bus) *statusLog {
	l := &statusLog{
		writer: rand.Text(), wakeup: make(chan struct{}, 1),
		reading: make(contextMutex, 1), appending: make(contextMutex, 1), servers: map[string]*server{},
	}
	l.announced.Store(1)
	b.Subscribe(logTopic, bus.Handler{Receive: func(string) { l.announce() }, Resync: l.announce})
	return l
}

func (l *statusLog) announce() {
	l.announced.Add(1)
	select {
	case l.wakeup <- struct{}{}:
	default:
	}
}

// Run merges the status that other servers store, as they announce it, until ctx
// is done.
func (t *Tracker) Run(ctx context.Context) {
	for t.log != nil {
		select {
		case <-ctx.Done():
			return
		case <-t.log.wakeup:
			_ = t.Refresh(ctx) // the next Flush retries, and reports a failure
		}
	}
}

// Sync waits until t has the status that any server stored before the call. That
// includes the [report] of every heartbeat to which a server has responded.
func (t *Tracker) Sync(ctx context.Context) error {
	if t.log != nil && t.store.Bus().Sync(ctx) != nil {
		t.log.announced.Add(1)
	}
	return t.Refresh(ctx)
}

// Refresh is a cheaper [Tracker.Sync] for a request that has already called
// [bus.Bus.Sync], as authorizing a node does. It uses the database only if there
// is something to read or the bus is disconnected.
func (t *Tracker) Refresh(ctx context.Context) error {
	l := t.log
	if l == nil {
		return nil
	}
	if !t.store.Bus().Connected() {
		l.announced.Add(1)
	}
	wanted := l.announced.Load()
	if l.applied.Load() >= wanted {
		return nil
	}
	if err := l.reading.lock(ctx); err != nil {
		return err
	}
	defer l.reading.unlock()
	if l.applied.Load() >= wanted { // concurrent calls share a read
		return nil
	}
	if l.applied.Load() > 0 { // the first read, at startup, loads the whole log
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, logTimeout)
		defer cancel()
	}
	announced := l.announced.Load()
	if err := t.store.View(ctx, t.readLog); err != nil {
		return fmt.Errorf("read node status: %w", err)
	}
	l.applied.Store(announced)
	return nil
}

// readLog merges the batches that this server has not seen. Each server appends
// one transaction at a time, so its batches become visible in order.
func (t *Tracker) readLog(tx *store.Tx) error {
	positions := map[string]int64{}
	t.mu.Lock()
	for writer, s := range t.log.servers {
		positions[writer] = s.seq
	}
	t.mu.Unlock()
	rows, err := tx.Query(`
		SELECT writer, seq, created_at, data FROM node_status_log
		WHERE writer <> $1 AND seq > COALESCE(($2::text::jsonb ->> writer)::bigint, 0)
		ORDER BY seq`, t.log.writer, store.JSON(positions))
	if err != nil {
		return err
	}
	for rows.Next() {
		var writer string
		var seq, createdAt int64
		var data []byte
		if err := rows.Scan(&writer, &seq, &createdAt, &data); err != nil {
			return err
		}
		var b batch
		if err := json.Unmarshal(data, &b); err != nil {
			slog.Warn("skipping malformed node status", "writer", writer, "seq", seq, "err", err)
			b = batch{}
		}
		t.applyBatch(writer, seq, time.UnixMilli(createdAt), b)
	}
	return rows.Err()
}

func (t *Tracker) applyBatch(writer string, seq int64, createdAt time.Time, b batch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.clock()
	t.log.server(writer).update(seq, createdAt, b.Streams)
	t.adoptListeningSinceLocked(b.ListeningSince, createdAt, now)
	for _, st := range b.Nodes {
		if t.mergeLocked(st, now) {
			t.health[st.NodeID].log.at = createdAt
		}
	}
}

// DiscardAfterRestore deletes the node status in a restored database, so that every
// agent is asked to send its [api.Hello] again and reports its apps.
func DiscardAfterRestore(tx *store.Tx) error {
	if _, err := tx.Exec(`DELETE FROM node_status_log`); err != nil {
		return fmt.Errorf("discard node status: %w", err)
	}
	return nil
}

// Commit stores the node's status for the other servers if a heartbeat has changed
// something that they must see immediately, such as the node's [report]. Other changes
// wait for the next flush. Call it before responding to the heartbeat. Concurrent
// calls share a transaction.
func (t *Tracker) Commit(ctx context.Context, nodeID string) error {
	if t.log == nil || !t.hasUrgentChange(nodeID) {
		return nil
	}
	if err := t.log.appending.lock(ctx); err != nil {
		return err
	}
	defer t.log.appending.unlock()
	if !t.hasUrgentChange(nodeID) {
		return nil
	}
	nodeIDs := t.selectNodes(func(l logState) bool { return l.urgent > l.appended })
	return t.appendLog(ctx, nodeIDs, streamChange{}, false)
}

func (t *Tracker) hasUrgentChange(nodeID string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.health[nodeID]
	return h != nil && h.log.urgent > h.log.appended
}

func (t *Tracker) selectNodes(match func(logState) bool) (nodeIDs []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, h := range t.health {
		if match(h.log) {
			nodeIDs = append(nodeIDs, id)
		}
	}
	return nodeIDs
}

// flushLog appends all changes. It appends a batch even if there are none, which
// shows the other servers that this one is running.
func (t *Tracker) flushLog(ctx context.Context) error {
	l := t.log
	if err := t.Sync(ctx); err != nil {
		return err
	}
	if err := l.appending.lock(ctx); err != nil {
		return err
	}
	defer l.appending.unlock()
	now := t.clock()
	compact := now.Sub(l.compactedAt).Abs() >= compactInterval
	if compact {
		if err := t.markExpiring(ctx, now); err != nil {
			return err
		}
	}
	nodeIDs := t.selectNodes(func(l logState) bool { return l.changes > l.appended })
	if err := t.appendLog(ctx, nodeIDs, t.takeStreamChange(compact), compact); err != nil {
		return err
	}
	if compact {
		l.compactedAt = now
	}
	return nil
}

// markExpiring marks nodes as changed if their status is about to be deleted from
// the log. If a node was revoked or has left, it discards the node's state instead.
func (t *Tracker) markExpiring(ctx context.Context, now time.Time) error {
	expiring := t.selectNodes(func(l logState) bool { return now.Sub(l.at).Abs() >= logRetention })
	if len(expiring) == 0 {
		return nil
	}
	var removed []string
	err := t.store.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(`
			SELECT unnest($1::text[])
			EXCEPT SELECT id FROM nodes WHERE status IN ('active', 'awaiting_approval')`, expiring)
		if err == nil {
			removed, err = store.Collect(rows, store.ScanText)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("list removed nodes: %w", err)
	}
	for _, id := range removed {
		t.Remove(id)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range expiring {
		if h := t.health[id]; h != nil {
			h.log.changes++
		}
	}
	return nil
}

// appendLog appends the status of the given nodes. If compact is set, it also
// deletes the batches that have expired. The caller must hold t.log.appending.
func (t *Tracker) appendLog(ctx context.Context, nodeIDs []string, streams streamChange, compact bool) error {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	statuses, changes := t.snapshot(nodeIDs)
	batches := slices.Collect(slices.Chunk(statuses, maxNodesPerBatch))
	if len(batches) == 0 {
		batches = append(batches, nil)
	}
	l := t.log
	var createdAt time.Time
	err := t.store.Update(ctx, func(tx *store.Tx) error {
		createdAt = tx.Now
		b := batch{ListeningSince: t.observeClock(tx.Now), Streams: streams}
		for _, b.Nodes = range batches {
			l.seq++ // never reused, because a commit that seems to fail may succeed
			_, err := tx.Exec(`INSERT INTO node_status_log (writer, seq, created_at, data) VALUES ($1, $2, $3, $4)`,
				l.writer, l.seq, tx.Now.UnixMilli(), store.JSON(b))
			if err != nil {
				return err
			}
			b.Streams = streamChange{}
		}
		tx.Publish(logTopic, "")
		if compact {
			return deleteExpired(tx)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("store node status: %w", err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	l.server(l.writer).update(l.seq, createdAt, streams)
	for h, n := range changes {
		h.log.appended, h.log.at = n, createdAt
	}
	return nil
}

// deleteExpired deletes expired batches. It retains them for an extra logTimeout, so
// that it does not delete a batch that expired after [Tracker.markExpiring] ran.
func deleteExpired(tx *store.Tx) error {
	const age = logRetention + logTimeout
	_, err := tx.Exec(`DELETE FROM node_status_log WHERE created_at NOT BETWEEN $1 AND $2`,
		tx.Now.Add(-age).UnixMilli(), tx.Now.Add(age).UnixMilli())
	return err
}

// snapshot returns the status of the given nodes. changes maps each node's state to
// the number of the latest change that its returned status includes.
func (t *Tracker) snapshot(nodeIDs []string) (statuses []status, changes map[*healthState]int64) {
	changes = map[*healthState]int64{}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range nodeIDs {
		if h := t.health[id]; h != nil {
			statuses, changes[h] = append(statuses, t.statusLocked(id)), h.log.changes
		}
	}
	return statuses, changes
}
