package ingress

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// CheckNodes returns warnings about deploying an app's routes to nodes. It returns
// [api.TooLarge] if the ingress configuration of one of the nodes, or of a gateway
// that serves any of them, would exceed the response size limit.
func CheckNodes(tx *store.Tx, routes []api.AppRoute, nodes []node.Row) (warnings []string, err error) {
	if len(routes) == 0 || len(nodes) == 0 {
		return nil, nil
	}
	condition, args := `n.ingress`, []any{}
	if len(nodes) == 1 {
		condition, args = `n.ingress AND `+servesNode("$1"), []any{nodes[0].ID}
	}
	tables, err := queryTables(tx, condition, args...)
	if err != nil {
		return nil, err
	}
	served, err := checkGateways(tx, tables, routes, nodes)
	if err != nil {
		return nil, err
	}
	roles, err := queryRoles(tx, nodes)
	if err != nil {
		return nil, err
	}
	var noIngress, noGateway []string
	empty, checked := newTable(nil), map[*table]bool{}
	for _, n := range nodes {
		switch {
		case served[n.ID]:
		case roles[n.ID].mesh:
			noGateway = append(noGateway, n.Name)
		case !roles[n.ID].ingress:
			noIngress = append(noIngress, n.Name)
		}
		if t := cmp.Or(tables[n.ID], empty); roles[n.ID].ingress && t.gateway == nil && !checked[t] {
			checked[t] = true
			if err := t.checkGrowth(tx, routes, nil, n.Name); err != nil {
				return nil, err
			}
		}
	}
	if len(noIngress) > 0 {
		warnings = append(warnings, fmt.Sprintf("ingress is not enabled on %s, so the app's routes are not "+
			"served there; enable it with `beckon node set %s --ingress`", api.Abbreviate(noIngress), noIngress[0]))
	}
	if len(noGateway) > 0 {
		warnings = append(warnings, fmt.Sprintf(
			"no gateway serves %s, so the app's routes are not published through the mesh; %s",
			api.Abbreviate(noGateway), noGatewayRemedy))
	}
	return warnings, nil
}

const noGatewayRemedy = "run `beckon node set NODE --mesh-gateway` for a public node, " +
	"or check the labels of the existing gateways"

// role records whether a node has ingress and the mesh enabled.
type role struct{ ingress, mesh bool }

// queryRoles returns the roles of nodes, by ID. It omits those that have neither
// ingress nor the mesh enabled, and may include other nodes.
func queryRoles(tx *store.Tx, nodes []node.Row) (map[string]role, error) {
	query, args := `SELECT id, ingress, mesh FROM nodes WHERE (ingress OR mesh)`, []any{}
	if len(nodes) == 1 {
		query += store.AndIn(&args, "id", []string{nodes[0].ID})
	}
	rows, err := tx.Query(query, args...)
	if err != nil {
		return nil, fmt.Errorf("list ingress and mesh nodes: %w", err)
	}
	roles := map[string]role{}
	_, err = store.Collect(rows, func(row store.Scanner) (id string, err error) {
		var r role
		err = row.Scan(&id, &r.ingress, &r.mesh)
		roles[id] = r
		return id, err
	})
	return roles, err
}

// checkGateways checks that routes fit in the routing table of each mesh gateway
// that forwards traffic to any of nodes. tables holds routing tables by node ID. It
// returns the set of IDs of the nodes that have such a gateway.
func checkGateways(
	tx *store.Tx, tables map[string]*table, routes []api.AppRoute, nodes []node.Row,
) (served map[string]bool, err error) {
	served = map[string]bool{}
	for _, id := range slices.Sorted(maps.Keys(tables)) {
		t := tables[id]
		if t.gateway == nil {
			continue
		}
		var ids []string
		for _, n := range nodes {
			if t.gateway.serves(n.ID) {
				ids, served[n.ID] = append(ids, n.ID), true
			}
		}
		if len(ids) > 0 {
			if err := t.checkGrowth(tx, routes, ids, t.gateway.name); err != nil {
				return nil, err
			}
		}
	}
	if size := encodedSize(routes); len(served) > 0 && size > maxAppBytes {
		return nil, api.Errorf(api.TooLarge, "the app's %d routes need %d KiB, but a gateway allows %d KiB "+
			"for each app; use wildcard hosts", len(routes), (size+1023)>>10, maxAppBytes>>10)
	}
	return served, nil
}
