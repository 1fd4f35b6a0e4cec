package secret

import (
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// PurgeNode deletes the secret read log of a removed node.
// It reports whether it deleted any rows.
func PurgeNode(tx *store.Tx, nodeID string) (deleted bool, err error) {
	return tx.ExecAffected(`DELETE FROM secret_reads WHERE node_id = $1`, nodeID)
}
