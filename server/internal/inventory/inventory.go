// Package inventory stores the resources that the agents of Kubernetes clusters
// report. See PROTOCOL.md, "Inventory".
//
// An agent uploads a snapshot in chunks. Committing it changes only two rows, so a
// reader sees either the old or the new inventory in full. Deltas then update the
// snapshot in place, and the replaced snapshot is deleted in batches.
package inventory

import (
	"context"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Service implements the inventory endpoints of the agent API.
type Service struct {
	store *store.Store
}

// New returns a Service.
func New(st *store.Store) *Service { return &Service{store: st} }

// inventory is a cluster's inventory, without the resources, as one transaction
// sees it.
type inventory struct {
	nodeID string
	status api.NodeStatus
	scope  api.InventoryScope // which resources are collected
	report report             // collector status that the agent last reported

	visible *snapshot // live or frozen; nil until the first commit
	hidden  *snapshot // uploading or discarded; may be nil
}

func load(tx *store.Tx, nodeID string) (*inventory, error) {
	inv := &inventory{nodeID: nodeID}
	var n api.Node
	err := tx.QueryRow(`
		SELECT n.status, n.tier, n.settings,
			COALESCE(i.collectors, ''), COALESCE(i.error, ''), COALESCE(i.reported_at, 0)
		FROM nodes n LEFT JOIN inventories i ON i.node_id = n.id WHERE n.id = $1`, nodeID).
		Scan(&inv.status, &n.Tier, store.JSON(&n.Settings),
			store.JSON(&inv.report.collectors), &inv.report.syncError, &inv.report.at)
	if err != nil {
		return nil, fmt.Errorf("read inventory: %w", err)
	}
	inv.scope = Scope(n)
	inv.visible, inv.hidden, err = loadSnapshots(tx, nodeID)
	return inv, err
}

// lock makes tx conflict with every concurrent transaction that changes the same
// inventory or its scope, so that one of them is retried. Otherwise PostgreSQL would
// let both act on the same state by writing different rows.
func lock(tx *store.Tx, nodeID string) error {
	_, err := tx.Exec(`
		INSERT INTO inventories (node_id) VALUES ($1)
		ON CONFLICT (node_id) DO UPDATE SET reported_at = inventories.reported_at`, nodeID)
	if err != nil {
		return fmt.Errorf("lock inventory: %w", err)
	}
	return nil
}

func loadForUpdate(tx *store.Tx, nodeID string) (*inventory, error) {
	if err := lock(tx, nodeID); err != nil {
		return nil, err
	}
	return load(tx, nodeID)
}

// update runs fn in a transaction on the calling agent's inventory.
func (s *Service) update(ctx context.Context, fn func(*store.Tx, *inventory) error) error {
	return s.store.Update(ctx, func(tx *store.Tx) error {
		inv, err := loadForUpdate(tx, auth.CallerFrom(ctx).Node)
		if err != nil {
			return err
		}
		return fn(tx, inv)
	})
}

// freeze makes the visible snapshot, if any, refuse deltas until it is replaced.
func (inv *inventory) freeze(tx *store.Tx) error {
	if !inv.visible.isLive() {
		return nil
	}
	inv.visible.state = frozen
	return inv.visible.save(tx)
}
