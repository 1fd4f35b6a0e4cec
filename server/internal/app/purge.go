package app

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// PurgeNode deletes some of the deployments and orphans of a removed
// node, few enough to keep the transaction short. Call it until it returns false.
func PurgeNode(tx *store.Tx, nodeID string) (deleted bool, err error) {
	deleted, err = tx.ExecAffected(`
		DELETE FROM deployments
		WHERE id IN (SELECT id FROM deployments WHERE node_id = $1 LIMIT 500)`, nodeID)
	if err != nil || deleted {
		return deleted, err
	}
	return tx.ExecAffected(`DELETE FROM orphans WHERE node_id = $1`, nodeID)
}

// NeededForRollback reports whether the node has a deployment of one of the last
// [api.RetainedRevisions] revisions of an app. Such a node must not be purged.
func NeededForRollback(tx *store.Tx, nodeID string) (needed bool, err error) {
	err = tx.QueryRow(`
		SELECT COUNT(*) > 0 FROM deployments d JOIN apps a ON a.id = d.app_id
		WHERE d.node_id = $1 AND d.revision > a.revision - $2`,
		nodeID, api.RetainedRevisions).Scan(&needed)
	return needed, err
}
