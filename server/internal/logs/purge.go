package logs

import (
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// PurgeNode deletes the stored log leases (requests to stream logs) of a removed
// node. It reports whether it deleted any rows.
func PurgeNode(tx *store.Tx, nodeID string) (deleted bool, err error) {
	_, err = tx.Exec(`DELETE FROM log_batches WHERE lease_id IN (SELECT id FROM log_leases WHERE node_id = $1)`, nodeID)
	if err != nil {
		return false, err
	}
	return tx.ExecAffected(`DELETE FROM log_leases WHERE node_id = $1`, nodeID)
}
