package inventory

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/store"
)

// uploadTTL is how long an unfinished snapshot is retained after its last chunk.
const uploadTTL = 15 * time.Minute

// Prune deletes the snapshots that were replaced or abandoned. A revoked cluster
// keeps its inventory until it is deleted or purged.
func (s *Service) Prune(ctx context.Context) error {
	for {
		var nodeID string
		err := s.store.View(ctx, func(tx *store.Tx) (err error) {
			nodeID, err = nextToPrune(tx)
			return err
		})
		if err != nil || nodeID == "" {
			return err
		}
		err = s.store.Update(ctx, func(tx *store.Tx) error {
			nodeID, err := nextToPrune(tx) // the agent may have made progress
			if err == nil && nodeID != "" {
				_, err = PurgeNode(tx, nodeID)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
}

// nextToPrune returns the ID of a cluster that has an unused snapshot, or "".
func nextToPrune(tx *store.Tx) (nodeID string, err error) {
	err = tx.QueryRow(`
		SELECT s.node_id FROM inventory_snapshots s
		WHERE s.state = 'discarded' OR s.state = 'uploading' AND s.updated_at < $1
		LIMIT 1`, tx.Now.Add(-uploadTTL).UnixMilli()).Scan(&nodeID)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return "", fmt.Errorf("find unused snapshots: %w", err)
	}
	return nodeID, nil
}

// Delete deletes a cluster's whole inventory.
func Delete(tx *store.Tx, nodeID string) error {
	if err := lock(tx, nodeID); err != nil {
		return err
	}
	if _, err := tx.Exec(`DELETE FROM inventory_snapshots WHERE node_id = $1`, nodeID); err != nil { // cascades
		return fmt.Errorf("delete inventory: %w", err)
	}
	return nil
}

// PurgeNode deletes one batch of a node's inventory, and reports whether there was
// anything to delete. It deletes an uploading or discarded snapshot first, and only
// then the snapshot that operators can see.
func PurgeNode(tx *store.Tx, nodeID string) (deleted bool, err error) {
	visible, hidden, err := loadSnapshots(tx, nodeID)
	s := cmp.Or(hidden, visible)
	if err != nil || s == nil {
		return false, err
	}
	if err := lock(tx, nodeID); err != nil {
		return false, err
	}
	return true, s.deleteBatch(tx)
}

// deleteBatch discards the snapshot and deletes some of its resources. The last
// batch deletes the snapshot itself.
func (s *snapshot) deleteBatch(tx *store.Tx) error {
	var end []byte
	err := tx.QueryRow(`
		SELECT sort_key FROM inventory_resources WHERE snapshot_id = $1 ORDER BY sort_key LIMIT 1 OFFSET $2`,
		s.id, deleteBatchSize).Scan(&end)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		_, err = tx.Exec(`DELETE FROM inventory_snapshots WHERE id = $1`, s.id) // cascades
	case err == nil:
		s.state = discarded
		if err := s.save(tx); err != nil {
			return err
		}
		_, err = tx.Exec(`DELETE FROM inventory_resources WHERE snapshot_id = $1 AND sort_key < $2`, s.id, end)
	}
	if err != nil {
		return fmt.Errorf("delete snapshot: %w", err)
	}
	return nil
}

// FreezeAfterRestore makes every agent send a new snapshot, because the restored
// snapshots lack the changes since the backup.
func FreezeAfterRestore(tx *store.Tx) error {
	_, err := tx.Exec(`
		UPDATE inventory_snapshots SET state = CASE state WHEN 'live' THEN 'frozen' ELSE 'discarded' END
		WHERE state IN ('live', 'uploading')`)
	if err != nil {
		return fmt.Errorf("freeze inventories: %w", err)
	}
	return nil
}
