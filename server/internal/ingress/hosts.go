package ingress

import (
	"fmt"

	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// AppsByHost maps each hostname that a node serves to the names of the apps that have
// routes for that hostname. If the node is a mesh gateway, the result includes the apps
// on the nodes that it forwards requests to.
// The result is empty unless the node has ingress enabled.
func AppsByHost(tx *store.Tx, nodeID string) (map[string][]string, error) {
	rows, err := tx.Query(`
		SELECT DISTINCT h.host, used.app FROM (
			SELECT DISTINCT d.revision_id, d.app FROM deployments d
			WHERE `+deployment.IsAssigned+` AND d.node_id IN (
				SELECT id FROM nodes WHERE id = $1 AND ingress
				UNION ALL SELECT node_id FROM gateway_nodes WHERE gateway_id = $1)
		) used JOIN revision_hosts h ON h.revision_id = used.revision_id`, nodeID)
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
