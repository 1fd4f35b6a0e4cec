package secret

import (
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// PurgeNode deletes the records of secret reads and deliveries for a removed node.
// It reports whether it deleted any rows.
func PurgeNode(tx *store.Tx, nodeID string) (deleted bool, err error) {
	reads, err := tx.ExecAffected(`DELETE FROM secret_reads WHERE node_id = $1`, nodeID)
	if err != nil {
		return false, err
	}
	deliveries, err := tx.ExecAffected(`DELETE FROM secret_deliveries WHERE node_id = $1`, nodeID)
	return reads || deliveries, err
}
