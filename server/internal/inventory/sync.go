package inventory

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// minSyncEventGap keeps an agent in a crash loop from flooding the event log. A new
// snapshot records no event if the snapshot that it replaces is younger than this.
const minSyncEventGap = 10 * time.Minute

// Begin implements [api.BeginSnapshot]. It first deletes the cluster's unfinished or
// replaced snapshot, so that no sequence of requests can store more than two
// snapshots.
func (s *Service) Begin(ctx context.Context, req api.BeginSnapshotRequest) (res api.BeginSnapshotResponse, err error) {
	for res.ID == "" && err == nil {
		err = s.update(ctx, func(tx *store.Tx, inv *inventory) error {
			res.ID = ""
			if err := inv.checkScope(tx, req.Scope); err != nil {
				return err
			}
			if inv.hidden != nil {
				return inv.hidden.deleteBatch(tx)
			}
			if err := inv.freeze(tx); err != nil {
				return err
			}
			res.ID = tx.NewID("snap")
			next := snapshot{id: res.ID, nodeID: inv.nodeID, state: uploading, updatedAt: tx.Now.UnixMilli()}
			return next.save(tx)
		})
	}
	return res, err
}

// checkScope returns [api.ScopeChanged] unless the agent may send a snapshot with
// the scope that it has applied.
func (inv *inventory) checkScope(tx *store.Tx, applied api.InventoryScope) error {
	paused, err := fleetpause.IsPaused(tx)
	switch {
	case err != nil:
		return err
	case paused:
		return api.Errorf(api.ScopeChanged,
			"the server was restored and accepts no snapshot until an operator runs `beckon fleet resume`")
	case !applied.Equal(inv.scope):
		return api.Errorf(api.ScopeChanged, "the scope is now %s", describeScope(inv.scope))
	}
	return nil
}

// PutChunk implements [api.PutSnapshotChunk].
func (s *Service) PutChunk(ctx context.Context, req api.SnapshotChunk) (res api.InventoryAck, err error) {
	resources, err := encodeResources(req.Resources)
	if err != nil {
		return res, err
	}
	return res, s.update(ctx, func(tx *store.Tx, inv *inventory) error {
		if !inv.hidden.is(req.SnapshotID, uploading) {
			return api.Errorf(api.SnapshotRequired, "the snapshot is no longer being uploaded")
		}
		return inv.hidden.apply(tx, req.Seq, nil, resources, inv.scope)
	})
}

// Commit implements [api.CommitSnapshot].
func (s *Service) Commit(ctx context.Context, req api.CommitSnapshotRequest) (res api.InventoryAck, err error) {
	return res, s.update(ctx, func(tx *store.Tx, inv *inventory) error {
		old, next := inv.visible, inv.hidden
		switch {
		case old.is(req.SnapshotID, live):
			return nil // a retry
		case !next.is(req.SnapshotID, uploading):
			return api.Errorf(api.SnapshotRequired, "the snapshot is no longer being uploaded")
		case next.total() != req.Resources:
			return api.Errorf(api.SnapshotRequired,
				"the server has received %d resources, not %d", next.total(), req.Resources)
		}
		if old != nil {
			old.state = discarded
			if err := old.save(tx); err != nil {
				return err
			}
		}
		now := tx.Now.UnixMilli()
		next.state, next.seq, next.committedAt, next.updatedAt = live, 0, now, now
		if err := next.save(tx); err != nil {
			return err
		}
		if err := inv.recordReport(tx, req.Collectors, ""); err != nil {
			return err
		}
		if old != nil && now-old.committedAt < minSyncEventGap.Milliseconds() {
			return nil
		}
		return event.RecordStateChange(tx, api.Event{
			Kind: "inventory_synced", NodeID: inv.nodeID, Message: fmt.Sprintf("resources: %d", req.Resources),
		})
	})
}

// PostDelta implements [api.PostInventoryDelta].
func (s *Service) PostDelta(ctx context.Context, req api.InventoryDelta) (res api.InventoryAck, err error) {
	updated, err := encodeResources(req.Updated)
	if err != nil {
		return res, err
	}
	removed := slices.Clone(req.Deleted)
	for _, r := range updated {
		removed = append(removed, r.key)
	}
	return res, s.update(ctx, func(tx *store.Tx, inv *inventory) error {
		if !inv.visible.is(req.SnapshotID, live) {
			return api.Errorf(api.SnapshotRequired, "the snapshot does not accept deltas")
		}
		return inv.visible.apply(tx, req.Seq, removed, updated, inv.scope)
	})
}

// apply stores a chunk or delta: it deletes resources and then inserts others. It
// does nothing if seq repeats the previous sequence number.
func (s *snapshot) apply(
	tx *store.Tx, seq int64, removed []api.KubeResourceKey, added []resource, scope api.InventoryScope,
) error {
	if seq == s.seq {
		return nil
	}
	if seq != s.seq+1 {
		return api.Errorf(api.SnapshotRequired, "seq is %d, but the server expects %d", seq, s.seq+1)
	}
	for _, key := range removed {
		if err := s.deleteRange(tx, rangeOfKey(key)); err != nil {
			return err
		}
	}
	if err := s.insert(tx, added, scope); err != nil {
		return err
	}
	s.seq, s.updatedAt = seq, tx.Now.UnixMilli()
	return s.save(tx)
}

// PutStatus implements [api.PutInventoryStatus].
func (s *Service) PutStatus(ctx context.Context, req api.InventoryStatus) (res api.InventoryStatusResponse, err error) {
	err = s.update(ctx, func(tx *store.Tx, inv *inventory) error {
		// The server is ahead if the response to a delta was lost.
		res.SnapshotRequired = !inv.visible.is(req.SnapshotID, live) || inv.visible.seq < req.Seq
		if res.SnapshotRequired {
			if err := inv.freeze(tx); err != nil {
				return err
			}
		}
		return inv.recordReport(tx, req.Collectors, req.Error)
	})
	return res, err
}
