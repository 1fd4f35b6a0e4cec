package access

import (
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// PurgeNode deletes the SSH access log of a removed node.
// It reports whether it deleted any rows.
func PurgeNode(tx *store.Tx, nodeID string) (deleted bool, err error) {
	return tx.ExecAffected(`DELETE FROM grant_uses WHERE node_id = $1`, nodeID)
}
