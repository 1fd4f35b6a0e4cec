package enroll

import (
	"context"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/access"
	"github.com/beckon-fleet/beckon/server/internal/app"
	"github.com/beckon-fleet/beckon/server/internal/build"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/history"
	"github.com/beckon-fleet/beckon/server/internal/inventory"
	"github.com/beckon-fleet/beckon/server/internal/logs"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/secret"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/transfer"
	"github.com/beckon-fleet/beckon/server/internal/upgrade"
)

// Purge deletes nodes that were removed at least [api.TombstoneTTL] ago, along with all
// their data except events. It also deletes join tokens that expired at least that
// long ago.
//
// Until then a removed node's row serves as a tombstone, so that an agent whose
// certificate is still usable gets [api.NodeRevoked]. Purge does nothing while the
// fleet is paused after a restore.
func (s *Service) Purge(ctx context.Context) error {
	if paused, err := fleetpause.Active(ctx, s.store); err != nil || paused {
		return err
	}
	var ids []string
	err := s.store.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(`
			SELECT id FROM nodes WHERE status IN ('revoked', 'left') AND revoked_at <= $1
			ORDER BY revoked_at`, tx.Now.Add(-api.TombstoneTTL).UnixMilli())
		if err != nil {
			return err
		}
		ids, err = store.Collect(rows, store.ScanText)
		return err
	})
	if err != nil {
		return fmt.Errorf("list removed nodes: %w", err)
	}
	for _, id := range ids {
		for more := true; more; {
			err := s.store.Update(ctx, func(tx *store.Tx) (err error) {
				more, err = purgeStep(tx, id)
				return err
			})
			if err != nil {
				return fmt.Errorf("purge node %s: %w", id, err)
			}
		}
	}
	return s.store.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Exec(`
			DELETE FROM join_tokens WHERE expires_at <= $1 AND node_id NOT IN (SELECT id FROM nodes)`,
			tx.Now.Add(-api.TombstoneTTL).UnixMilli())
		return err
	})
}

// purgeStep deletes one batch of a node's rows, to keep transactions short, and
// reports whether another step is needed. The last step deletes the node.
func purgeStep(tx *store.Tx, id string) (more bool, err error) {
	for _, purge := range []func(*store.Tx, string) (bool, error){
		command.PurgeNode, app.PurgeNode, logs.PurgeNode, secret.PurgeNode, access.PurgeNode,
		rollout.PurgeNode, history.PurgeNode, transfer.PurgeNode, build.PurgeNode, upgrade.PurgeNode,
		inventory.PurgeNode,
	} {
		if deleted, err := purge(tx, id); err != nil || deleted {
			return deleted, err
		}
	}
	return false, node.Delete(tx, id)
}
