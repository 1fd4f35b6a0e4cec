package node

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// tombstones selects the nodes that were out by $1 and that nobody needs: not
// even a rollback, which may want back what ran on them in the last $2 revisions
// of an app.
const tombstones = `
	SELECT n.id FROM nodes n WHERE n.status IN ('revoked', 'left') AND n.revoked_at <= $1 AND NOT EXISTS (
		SELECT 1 FROM deployments d JOIN apps a ON a.id = d.app_id WHERE d.node_id = n.id AND d.revision > a.revision - $2)
	ORDER BY n.revoked_at LIMIT 1`

// Purge forgets the nodes that have been out for api.TombstoneLife, with what
// belonged to them, and tokens as old. Until then a node that comes back is told
// why it is refused; by then its certificate is worth nothing. Events stay.
func (s *Service) Purge(ctx context.Context) error {
	for {
		var id string
		err := s.Store.View(ctx, func(tx *store.Tx) error {
			return tx.QueryRow(tombstones, tx.Now.Add(-api.TombstoneTTL).UnixMilli(), api.RetainedRevisions).Scan(&id)
		})
		if errors.Is(err, sql.ErrNoRows) {
			break
		}
		if err != nil {
			return fmt.Errorf("look for tombstones: %w", err)
		}
		if err := s.Store.Update(ctx, func(tx *store.Tx) error { return purge(tx, id) }); err != nil {
			return err
		}
	}
	return s.Store.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Exec(`DELETE FROM join_tokens WHERE expires_at <= $1 AND node_id NOT IN (SELECT id FROM nodes)`,
			tx.Now.Add(-api.TombstoneTTL).UnixMilli())
		return err
	})
}

// purge takes a part away, so that nobody waits long for the database; the node
// itself is the last.
func purge(tx *store.Tx, id string) error {
	for _, part := range []string{
		`DELETE FROM commands WHERE id IN (SELECT id FROM commands WHERE node_id = $1 LIMIT 500)`,
		`DELETE FROM deployments WHERE id IN (SELECT id FROM deployments WHERE node_id = $1 LIMIT 500)`,
		`DELETE FROM batch_nodes WHERE node_id = $1`,
		`DELETE FROM node_keys WHERE node_id = $1`,
		`DELETE FROM log_leases WHERE node_id = $1`,
		`DELETE FROM orphans WHERE node_id = $1`,
		`DELETE FROM secret_reads WHERE node_id = $1`,
		`DELETE FROM grant_uses WHERE node_id = $1`,
		`DELETE FROM nodes WHERE id = $1`,
	} {
		if some, err := tx.Changed(part, id); err != nil || some {
			return err
		}
	}
	return nil
}
