package heartbeat

import (
	"cmp"
	"context"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/presence"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Sweep clears the records of duplicate agents that have not sent a request for
// [api.DuplicateIdentityTTL], and so must have exited or joined as a new node. A
// duplicate is a second agent process that uses the identity of a connected node.
func (s *Service) Sweep(ctx context.Context) error {
	var ids []string
	err := s.store.View(ctx, func(tx *store.Tx) (err error) {
		ids, err = expiredDuplicates(tx)
		return err
	})
	if err != nil || len(ids) == 0 {
		return err
	}
	return s.store.Update(ctx, s.clearExpiredDuplicates)
}

// expiredDuplicates returns the IDs of nodes whose duplicate was last seen too
// long ago or, if the clock has moved backward, too far in the future.
func expiredDuplicates(tx *store.Tx) ([]string, error) {
	return tx.QueryStrings(`
		SELECT id FROM nodes
		WHERE duplicate_seen_at <> 0 AND (duplicate_seen_at <= $1 OR duplicate_seen_at >= $2)`,
		tx.Now.Add(-api.DuplicateIdentityTTL).UnixMilli(), tx.Now.Add(api.DuplicateIdentityTTL).UnixMilli())
}

func (s *Service) clearExpiredDuplicates(tx *store.Tx) error {
	ids, err := expiredDuplicates(tx)
	if err != nil {
		return err
	}
	for _, id := range ids {
		lease, err := s.loadLease(tx, id)
		if err != nil {
			return err
		}
		if lease.duplicate.Confirmed() {
			if err := lease.recordDuplicateResolved(tx, "the second agent stopped connecting"); err != nil {
				return err
			}
		}
		lease.duplicate = node.Duplicate{}
		if err := lease.save(tx); err != nil {
			return err
		}
	}
	return nil
}

func (l sessionLease) recordDuplicate(tx *store.Tx) error {
	return event.Record(tx, api.Event{
		Kind: "duplicate_identity", NodeID: l.nodeID,
		Message: fmt.Sprintf("rejected a second agent using the identity of %s from %s: %s",
			l.nodeName, cmp.Or(l.duplicate.Address, "an unknown address"), presence.DuplicateIdentityHint),
	})
}

func (l sessionLease) recordDuplicateResolved(tx *store.Tx, reason string) error {
	return event.Record(tx, api.Event{
		Kind: "duplicate_identity_resolved", NodeID: l.nodeID, Message: l.nodeName + ": " + reason,
	})
}
