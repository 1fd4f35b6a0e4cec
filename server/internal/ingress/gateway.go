package ingress

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// isGateway is the SQL condition that the node n is a mesh gateway.
const isGateway = `(n.mesh AND n.id IN (SELECT node_id FROM node_mesh WHERE gateway))`

// gateway is an ingress node that also serves the routes of other mesh nodes.
type gateway struct {
	id, name string
	labels   api.Labels      // that the nodes it serves must have
	nodes    map[string]bool // IDs of the nodes that it serves, including its own
}

// queryGateways returns the gateways that match an SQL condition, sorted by ID.
// It does not fill in their nodes.
func queryGateways(tx *store.Tx, condition string, args ...any) ([]gateway, error) {
	rows, err := tx.Query(`
		SELECT n.id, n.name, m.settings FROM node_mesh m JOIN nodes n ON n.id = m.node_id
		WHERE m.gateway AND n.mesh AND n.status = 'active' AND `+condition+` ORDER BY n.id`, args...)
	if err != nil {
		return nil, fmt.Errorf("list gateways: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (g gateway, err error) {
		var settings api.MeshSettings
		err = row.Scan(&g.id, &g.name, store.JSON(&settings))
		g.labels = settings.GatewayLabels
		return g, err
	})
}

// servesNode returns the SQL condition that n is a gateway that serves the node
// whose ID is the given parameter, or is that node.
func servesNode(param string) string {
	return `(n.id = ` + param + ` OR n.id IN (SELECT gateway_id FROM gateway_nodes WHERE node_id = ` + param + `))`
}

// routedDeployment is an active deployment that has routes.
type routedDeployment struct {
	nodeID, app, revisionID string
	// routesID is the revision in which the app's routes last changed. Deployments
	// with the same routesID have the same routes.
	routesID string
	finished bool
}

func queryRoutedDeployments(tx *store.Tx, condition string, args ...any) ([]routedDeployment, error) {
	rows, err := tx.Query(`SELECT n.id, d.app, r.id, r.routes_revision_id, NOT `+isUnfinished+
		fromRoutedDeployments+` AND `+condition, args...)
	if err != nil {
		return nil, fmt.Errorf("list deployments with routes: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (d routedDeployment, err error) {
		err = row.Scan(&d.nodeID, &d.app, &d.revisionID, &d.routesID, &d.finished)
		return d, err
	})
}

// rankRoutes returns one deployment for each distinct routesID, in the order in
// which their routes take precedence on a gateway. The routes that changed last
// win, but a change of an app's routes ranks last until it has finished on a node.
//
// The order of the routes depends neither on the nodes nor on the age of the
// deployments, because a change to a gateway's table reloads its proxy.
func rankRoutes(deployments []routedDeployment) []routedDeployment {
	distinct, finishedApps := map[string]routedDeployment{}, map[string]bool{}
	for _, d := range deployments {
		if !distinct[d.routesID].finished {
			distinct[d.routesID] = d
		}
		finishedApps[d.app] = finishedApps[d.app] || d.finished
	}
	rank := func(d routedDeployment) int {
		if !d.finished && finishedApps[d.app] {
			return 1
		}
		return 0
	}
	return slices.SortedFunc(maps.Values(distinct), func(a, b routedDeployment) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), strings.Compare(b.routesID, a.routesID))
	})
}

// queryGatewayTables returns, by node ID, the tables of the gateways that match an
// SQL condition.
func queryGatewayTables(routes routeLoader, condition string, args ...any) (map[string]*table, error) {
	tables := map[string]*table{}
	gateways, err := queryGateways(routes.tx, condition, args...)
	if err != nil || len(gateways) == 0 {
		return tables, err
	}
	deployments, err := queryRoutedDeployments(routes.tx, `n.mesh`)
	if err != nil {
		return nil, err
	}
	for _, g := range gateways {
		if tables[g.id], err = g.buildTable(routes, deployments); err != nil {
			return nil, err
		}
	}
	return tables, nil
}

// buildTable merges the routes of those deployments that the gateway serves.
func (g gateway) buildTable(routes routeLoader, deployments []routedDeployment) (*table, error) {
	rows, err := routes.tx.Query(`SELECT node_id FROM gateway_nodes WHERE gateway_id = $1`, g.id)
	if err != nil {
		return nil, fmt.Errorf("list served nodes: %w", err)
	}
	ids, err := store.Collect(rows, store.ScanText)
	if err != nil {
		return nil, err
	}
	g.nodes = map[string]bool{g.id: true}
	for _, id := range ids {
		g.nodes[id] = true
	}
	deployments = slices.DeleteFunc(slices.Clone(deployments), func(d routedDeployment) bool {
		return !g.nodes[d.nodeID]
	})
	var revisionIDs []string
	for _, d := range rankRoutes(deployments) {
		revisionIDs = append(revisionIDs, d.revisionID)
	}
	t, err := routes.merge(revisionIDs)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(t.routes, func(a, b api.AppRoute) int {
		return cmp.Or(strings.Compare(a.Host, b.Host), strings.Compare(a.Path, b.Path))
	})
	t.gateway, t.appNodes = &g, map[string]map[string]bool{}
	for _, d := range deployments {
		if t.appNodes[d.app] == nil {
			t.appNodes[d.app] = map[string]bool{}
		}
		t.appNodes[d.app][d.nodeID] = true
	}
	return t, nil
}

// remoteApps returns [api.MeshRoutes.Apps] for a gateway's table.
func (t *table) remoteApps() map[string][]string {
	apps := map[string][]string{}
	for _, app := range slices.Sorted(maps.Keys(t.appNodes)) {
		for id := range t.appNodes[app] {
			if id != t.gateway.id {
				apps[id] = append(apps[id], app)
			}
		}
	}
	return apps
}

// forwards reports whether t is a gateway's table and has the app on another node.
func (t *table) forwards(app string) bool {
	nodes := t.appNodes[app]
	return len(nodes) > 1 || len(nodes) == 1 && !nodes[t.gateway.id]
}

// meshRoutes returns the mesh part of the routes document of the gateway whose
// table is t.
func (t *table) meshRoutes(tx *store.Tx) (*api.MeshRoutes, error) {
	m := &api.MeshRoutes{Gateway: true, Apps: t.remoteApps()}
	others, err := queryGateways(tx, `n.id <> $1`, t.gateway.id)
	for _, other := range others {
		if maps.Equal(other.labels, t.gateway.labels) {
			m.ChallengePeers = append(m.ChallengePeers, other.id)
		}
	}
	return m, err
}

// MeshChanged returns [api.TooLarge] if the routes document of a gateway that
// serves the node, or is the node, exceeds the response size limit. Call it after
// changing the node's mesh settings or labels.
func (*Service) MeshChanged(tx *store.Tx, nodeID string) error {
	tables, err := queryGatewayTables(newRouteLoader(tx), servesNode("$1"), nodeID)
	for _, id := range slices.Sorted(maps.Keys(tables)) {
		if err := tables[id].checkSize(tx, tables[id].gateway.name); err != nil {
			return err
		}
	}
	return err
}

// notifyGateways makes the gateways that serve a node fetch their routes again if
// the node's part in them has changed. It reads only that node's deployments.
//
// The stored digest is cleared at the first change after the mesh is disabled, so
// it cannot be out of date when the mesh is enabled again.
func (s *Service) notifyGateways(tx *store.Tx, nodeID string, inMesh bool, stored string) error {
	var digest string
	if inMesh {
		deployments, err := queryRoutedDeployments(tx, `n.id = $1`, nodeID)
		if err != nil {
			return err
		}
		finished := map[string]bool{} // by routesID
		for _, d := range deployments {
			finished[d.routesID] = finished[d.routesID] || d.finished
		}
		if digest, err = digestOf(finished); err != nil {
			return err
		}
	}
	if digest == stored {
		return nil
	}
	if _, err := tx.Exec(`UPDATE nodes SET mesh_routes_digest = $2 WHERE id = $1`, nodeID, digest); err != nil {
		return fmt.Errorf("store mesh routes digest: %w", err)
	}
	return s.bumpCursors(tx, `id IN (
		SELECT gateway_id FROM gateway_nodes WHERE node_id = $2
		UNION ALL SELECT node_id FROM node_mesh WHERE node_id = $2 AND gateway)`, nodeID)
}
