package app

import (
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// LogSources returns the app with the given ID or name and the active nodes
// that may have logs for it: those that may have an instance, and those where
// the latest revision failed.
func LogSources(tx *store.Tx, ref string) (a api.App, nodes []node.Row, err error) {
	if a, err = find(tx, ref); err != nil {
		return a, nil, err
	}
	rows, err := tx.Query(`
		SELECT DISTINCT d.node_id FROM deployments d JOIN nodes n ON n.id = d.node_id
		WHERE d.app_id = $1 AND n.status = 'active' AND (`+mayRun+` OR d.state = 'failed' AND d.revision = $2)
		ORDER BY d.node_id`, a.ID, a.Revision)
	if err != nil {
		return a, nil, fmt.Errorf("list log sources of app: %w", err)
	}
	ids, err := store.Collect(rows, store.ScanText)
	if err != nil {
		return a, nil, err
	}
	for _, id := range ids {
		n, err := node.Find(tx, id)
		if err != nil {
			return a, nil, err
		}
		nodes = append(nodes, n)
	}
	return a, nodes, nil
}
