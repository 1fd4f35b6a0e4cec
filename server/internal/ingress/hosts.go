package ingress

import (
	"fmt"

	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// AppsByHost returns the hosts that a node serves, each with the names of the apps
// that have routes for it there. It is empty unless the node has ingress enabled.
func AppsByHost(tx *store.Tx, nodeID string) (map[string][]string, error) {
	rows, err := tx.Query(`
		SELECT DISTINCT h.host, d.app
		FROM nodes n JOIN deployments d ON d.node_id = n.id JOIN revision_hosts h ON h.revision_id = d.revision_id
		WHERE n.id = $1 AND n.ingress AND `+deployment.IsActive, nodeID)
	if err != nil {
		return nil, fmt.Errorf("list routed hosts: %w", err)
	}
	defer rows.Close()
	apps := map[string][]string{}
	for rows.Next() {
		var host, app string
		if err := rows.Scan(&host, &app); err != nil {
			return nil, fmt.Errorf("list routed hosts: %w", err)
		}
		apps[host] = append(apps[host], app)
	}
	return apps, rows.Err()
}
