package command

import (
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// PurgeNode deletes some of the commands and batch memberships of a removed
// node, few enough to keep the transaction short. Call it until it returns false.
func PurgeNode(tx *store.Tx, nodeID string) (deleted bool, err error) {
	ackedCommands.Invalidate(tx, nodeID)
	deleted, err = tx.ExecAffected(`
		DELETE FROM commands
		WHERE id IN (SELECT id FROM commands WHERE node_id = $1 LIMIT 500)`, nodeID)
	if err != nil || deleted {
		return deleted, err
	}
	return tx.ExecAffected(`DELETE FROM batch_nodes WHERE node_id = $1`, nodeID)
}
