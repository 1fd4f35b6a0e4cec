package presence

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// These limit the heartbeats that one transaction stores, so that a large fleet
// does not block other writers for long. On PostgreSQL, a concurrent change to any
// of the nodes makes the transaction start over.
const (
	maxFlushPerTx       = 500
	maxSharedFlushPerTx = 50
)

// Flush calls [Tracker.FlushStatus] and [Tracker.FlushHeartbeats].
func (t *Tracker) Flush(ctx context.Context) error {
	if err := t.FlushStatus(ctx); err != nil {
		return err
	}
	return t.FlushHeartbeats(ctx)
}

// FlushStatus shares this server's node status with the other servers, if any. Every
// server must call it every few seconds. A late call is treated as an outage, so run
// it independently of [Tracker.FlushHeartbeats], which takes longer in a larger fleet.
func (t *Tracker) FlushStatus(ctx context.Context) error {
	if t.log == nil {
		return nil
	}
	t.beginFlush()
	if err := t.flushLog(ctx); err != nil {
		return err
	}
	t.endFlush()
	return nil
}

// FlushHeartbeats stores the heartbeats recorded since the last call, and records an
// event for each node that came online. Every server must call it every few seconds.
func (t *Tracker) FlushHeartbeats(ctx context.Context) error {
	perTx := maxFlushPerTx
	if t.log != nil {
		perTx = maxSharedFlushPerTx
	}
	dirty := t.takeDirty()
	for nodeIDs := range slices.Chunk(slices.Sorted(maps.Keys(dirty)), perTx) {
		err := t.store.Update(ctx, func(tx *store.Tx) error {
			for _, nodeID := range nodeIDs {
				if err := t.flushSession(tx, nodeID, dirty[nodeID]); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.markDirty(dirty)
			return err
		}
	}
	return nil
}

// flushSession stores a heartbeat, unless another server has stored a later one.
func (t *Tracker) flushSession(tx *store.Tx, nodeID string, s *session) error {
	const update = `
		UPDATE nodes SET seen_at = $2, cpu_cores = $3, mem_bytes = $4, disk_bytes = $5,
			agent_version = $6, ca_sha256 = COALESCE(NULLIF($7, ''), ca_sha256)
		WHERE id = $1 AND (seen_at <= $2 OR seen_at > $8)`
	// A stored seen_at that is later than latestValid was written before the clock was
	// set back, so it may be overwritten.
	var latestValid int64
	if t.log != nil {
		latestValid = tx.Now.Add(t.OfflineAfter()).UnixMilli()
	}
	args := []any{
		nodeID, s.lastSeen.UnixMilli(), s.capacity.CPUCores, s.capacity.MemBytes, s.capacity.DiskBytes,
		s.caller.Version, string(s.caller.CA), latestValid,
	}
	wasOnline, err := tx.ExecAffected(update+` AND online`, args...)
	var wasOffline bool
	if err == nil && !wasOnline {
		wasOffline, err = tx.ExecAffected(update, args...)
	}
	if err != nil {
		return fmt.Errorf("flush heartbeat: %w", err)
	}
	if !wasOffline {
		return nil
	}
	cameOnline, err := tx.ExecAffected(`
		UPDATE nodes SET online = TRUE
		WHERE id = $1 AND NOT online AND status IN ('active', 'awaiting_approval')`, nodeID)
	if err != nil || !cameOnline {
		return err
	}
	tx.MarkChanged(store.Nodes, nodeID)
	return event.Record(tx, api.Event{Kind: "node_online", NodeID: nodeID})
}

// takeDirty returns copies of the dirty sessions and marks them clean.
func (t *Tracker) takeDirty() map[string]*session {
	t.mu.Lock()
	defer t.mu.Unlock()
	dirty := map[string]*session{}
	for nodeID, s := range t.sessions {
		if s.dirty {
			dirty[nodeID] = new(*s)
			s.dirty = false
		}
	}
	return dirty
}

func (t *Tracker) markDirty(sessions map[string]*session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for nodeID := range sessions {
		if s := t.sessions[nodeID]; s != nil {
			s.dirty = true
		}
	}
}

// Sweep marks nodes offline whose last heartbeat is too old. It must run more
// often than [Tracker.OfflineAfter], because a longer gap looks like a clock jump.
func (t *Tracker) Sweep(ctx context.Context) error {
	if err := t.Sync(ctx); err != nil {
		return err
	}
	var ids []string
	err := t.store.View(ctx, func(tx *store.Tx) (err error) {
		ids, err = t.timedOut(tx)
		return err
	})
	if err != nil || len(ids) == 0 {
		return err
	}
	return t.store.Update(ctx, t.markOffline)
}

// timedOut returns the IDs of the online nodes that have stopped sending heartbeats.
// It considers the heartbeats that have not been flushed.
func (t *Tracker) timedOut(tx *store.Tx) (ids []string, err error) {
	if t.IdleTime(time.Time{}, tx.Now) < t.OfflineAfter() {
		return nil, nil
	}
	rows, err := tx.Query(`SELECT id, seen_at FROM nodes WHERE online AND (seen_at <= $1 OR seen_at >= $2)`,
		tx.Now.Add(-t.OfflineAfter()).UnixMilli(), tx.Now.Add(t.OfflineAfter()).UnixMilli())
	if err != nil {
		return nil, fmt.Errorf("list silent nodes: %w", err)
	}
	nodes, err := store.Collect(rows, func(row store.Scanner) (n Stored, err error) {
		var seen int64
		err = row.Scan(&n.ID, &seen)
		n.Online, n.LastSeen = true, new(time.UnixMilli(seen))
		return n, err
	})
	t.Inspect(t.clock(), func(lookup Lookup) {
		for _, n := range nodes {
			if lookup(n) == api.Offline {
				ids = append(ids, n.ID)
			}
		}
	})
	return ids, err
}

func (t *Tracker) markOffline(tx *store.Tx) error {
	ids, err := t.timedOut(tx)
	if err != nil {
		return err
	}
	slices.Sort(ids)
	message := "no heartbeat for " + t.OfflineAfter().String()
	for _, id := range ids {
		tx.MarkChanged(store.Nodes, id)
		if _, err := tx.Exec(`UPDATE nodes SET online = FALSE WHERE id = $1`, id); err != nil {
			return fmt.Errorf("mark node offline: %w", err)
		}
		if err := event.Record(tx, api.Event{Kind: "node_offline", NodeID: id, Message: message}); err != nil {
			return err
		}
	}
	return nil
}
