package presence

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// maxFlushPerTx limits the heartbeats that one transaction stores, so that a large
// fleet does not block other writers for long.
const maxFlushPerTx = 500

// Flush stores the heartbeats recorded since the last flush, and records an event
// for each node that came online.
func (t *Tracker) Flush(ctx context.Context) error {
	dirty := t.takeDirty()
	for nodeIDs := range slices.Chunk(slices.Sorted(maps.Keys(dirty)), maxFlushPerTx) {
		err := t.store.Update(ctx, func(tx *store.Tx) error {
			for _, nodeID := range nodeIDs {
				if err := flushSession(tx, nodeID, dirty[nodeID]); err != nil {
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

func flushSession(tx *store.Tx, nodeID string, s *session) error {
	const update = `
		UPDATE nodes SET seen_at = $2, cpu_cores = $3, mem_bytes = $4, disk_bytes = $5,
			agent_version = $6, ca_sha256 = COALESCE(NULLIF($7, ''), ca_sha256)
		WHERE id = $1`
	args := []any{
		nodeID, s.lastSeen.UnixMilli(), s.capacity.CPUCores, s.capacity.MemBytes, s.capacity.DiskBytes,
		s.caller.Version, string(s.caller.CA),
	}
	wasOnline, err := tx.ExecAffected(update+` AND online`, args...)
	if err == nil && !wasOnline {
		_, err = tx.Exec(update, args...)
	}
	if err != nil {
		return fmt.Errorf("flush heartbeat: %w", err)
	}
	if wasOnline {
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
func (t *Tracker) timedOut(tx *store.Tx) ([]string, error) {
	from, to := t.onlineRange(tx.Now)
	rows, err := tx.Query(`SELECT id FROM nodes WHERE online AND (seen_at <= $1 OR seen_at >= $2)`, from, to)
	if err != nil {
		return nil, fmt.Errorf("list silent nodes: %w", err)
	}
	ids, err := store.Collect(rows, store.ScanText)
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.DeleteFunc(ids, func(id string) bool { return t.wasShedLocked(id, tx.Now) }), err
}

// onlineRange returns the range of last-seen times, in Unix milliseconds, for
// which a node stays online.
func (t *Tracker) onlineRange(now time.Time) (from, to int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.inGracePeriodLocked(now) {
		return math.MinInt64, math.MaxInt64
	}
	return now.Add(-t.OfflineAfter()).UnixMilli(), now.Add(t.OfflineAfter()).UnixMilli()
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
