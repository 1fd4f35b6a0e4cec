package node

import (
	"context"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// compare notices a node that has forgotten commands which its journal had
// acked: its disk, or the whole machine, was set back to an earlier state.
func (s *Service) compare(ctx context.Context, c auth.Caller, applied int64) error {
	var forgotten bool
	err := s.Store.View(ctx, func(tx *store.Tx) (err error) {
		forgotten, err = s.Forgotten(tx, c.Node, c.Session.Epoch, applied)
		return err
	})
	if err != nil || !forgotten {
		return err
	}
	return s.Store.Update(ctx, func(tx *store.Tx) error {
		if err := s.SetBack(tx, c.Node, applied); err != nil {
			return err
		}
		return recordSetBack(tx, c.Node)
	})
}

// recordSetBack says why commands are lost and what was replaced may run.
func recordSetBack(tx *store.Tx, node string) error {
	if _, err := tx.Exec(`UPDATE nodes SET set_back_at = $2 WHERE id = $1`, node, tx.Now.UnixMilli()); err != nil {
		return fmt.Errorf("keep when the node was set back: %w", err)
	}
	return event.Record(tx, api.Event{
		Kind: "node_state_reverted", NodeID: node,
		Message: "the node goes on from an earlier state, as after a restore from a snapshot or a backup: what it had acked since is lost",
	})
}
