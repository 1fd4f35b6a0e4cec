package ingress

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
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
	nodes    map[string]string // names of the served nodes and the gateway itself, by ID
}

// queryGateways returns the gateways that match an SQL condition, sorted by ID.
// It does not fill in their nodes.
func queryGateways(tx *store.Tx, condition string, args ...any) ([]gateway, error) {
	rows, err := tx.Query(`
		SELECT n.id, n.name FROM node_mesh m JOIN nodes n ON n.id = m.node_id
		WHERE m.gateway AND n.mesh AND n.status = 'active' AND `+condition+` ORDER BY n.id`, args...)
	if err != nil {
		return nil, fmt.Errorf("list gateways: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (g gateway, err error) {
		err = row.Scan(&g.id, &g.name)
		return g, err
	})
}

// servesNode returns an SQL condition that matches a node and the gateways that
// serve it. param is the placeholder for the node's ID, and n is the alias of the
// table nodes.
func servesNode(param string) string {
	return `(n.id = ` + param + ` OR n.id IN (SELECT gateway_id FROM gateway_nodes WHERE node_id = ` + param + `))`
}

// routedDeployment is a deployment that has routes and is assigned to its node (see
// [deployment.IsAssigned]).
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
// which their routes take precedence on a gateway. The most recently changed routes
// win, except that an app's new routes rank last until their deployment has
// finished on at least one node.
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

// queryGatewayTables returns, by node ID, the routing tables of the gateways that
// match an SQL condition.
func queryGatewayTables(routes routeLoader, condition string, args ...any) (map[string]*table, error) {
	tables := map[string]*table{}
	gateways, err := queryGateways(routes.tx, condition, args...)
	if err != nil || len(gateways) == 0 {
		return tables, err
	}
	ids := make([]string, len(gateways))
	for i, g := range gateways {
		ids[i] = g.id
	}
	args = nil
	deployments, err := queryRoutedDeployments(routes.tx, `n.id IN (
		SELECT node_id FROM gateway_nodes WHERE TRUE`+store.AndIn(&args, "gateway_id", ids)+`
		UNION SELECT id FROM nodes WHERE TRUE`+store.AndIn(&args, "id", ids)+`)`, args...)
	if err != nil {
		return nil, err
	}
	owned, err := queryOwnedRoutes(routes.tx, deployments)
	if err != nil {
		return nil, err
	}
	for _, g := range gateways {
		if err := g.loadNodes(routes.tx); err != nil {
			return nil, err
		}
		if tables[g.id], err = g.buildTable(routes, deployments, owned); err != nil {
			return nil, err
		}
	}
	return tables, nil
}

// queryOwnedRoutes determines which app currently owns each route on the host names that
// the deployments use. It returns the set of those app and route pairs, keyed by
// [statusKey]. A deployment on an offline node may also have routes that its app no
// longer owns.
func queryOwnedRoutes(tx *store.Tx, deployments []routedDeployment) (map[string]bool, error) {
	if len(deployments) == 0 {
		return nil, nil
	}
	var revisionIDs []string
	for _, d := range rankRoutes(deployments) {
		revisionIDs = append(revisionIDs, d.revisionID)
	}
	var args []any
	condition := `host IN (SELECT host FROM revision_hosts WHERE TRUE` +
		store.AndIn(&args, "revision_id", revisionIDs) + `)`
	claims, err := queryClaims(tx, condition, args...)
	owned := map[string]bool{}
	for _, c := range winningClaims(claims) {
		owned[statusKey(c)] = true
	}
	return owned, err
}

func (g *gateway) loadNodes(tx *store.Tx) error {
	rows, err := tx.Query(`
		SELECT n.id, n.name FROM gateway_nodes g JOIN nodes n ON n.id = g.node_id WHERE g.gateway_id = $1`, g.id)
	if err != nil {
		return fmt.Errorf("list served nodes: %w", err)
	}
	g.nodes = map[string]string{g.id: g.name}
	_, err = store.Collect(rows, func(row store.Scanner) (id string, err error) {
		var name string
		err = row.Scan(&id, &name)
		g.nodes[id] = name
		return id, err
	})
	return err
}

func (g *gateway) serves(nodeID string) bool {
	_, ok := g.nodes[nodeID]
	return ok
}

var nodeIDPattern = regexp.MustCompile(`node_[0-9a-f-]{36}`)

// replaceNodeIDs replaces the IDs of served nodes in a gateway's message with their
// names, which agents do not receive.
func (g *gateway) replaceNodeIDs(message string) string {
	return nodeIDPattern.ReplaceAllStringFunc(message, func(id string) string { return cmp.Or(g.nodes[id], id) })
}

// buildTable merges the routes of the deployments on the nodes that g serves. It omits
// the routes that are not in owned.
func (g gateway) buildTable(loader routeLoader, deployments []routedDeployment, owned map[string]bool) (*table, error) {
	deployments = slices.DeleteFunc(slices.Clone(deployments), func(d routedDeployment) bool {
		return !g.serves(d.nodeID)
	})
	var revisionIDs []string
	for _, d := range rankRoutes(deployments) {
		revisionIDs = append(revisionIDs, d.revisionID)
	}
	routes, err := loader.load(revisionIDs)
	if err != nil {
		return nil, err
	}
	t := newTable(slices.DeleteFunc(routes, func(r api.AppRoute) bool { return !owned[statusKey(r)] }))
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

// trimToFit omits the apps with the most route data from a gateway's table until the
// table fits in a response, and also returns the names of the omitted apps. The
// controller places apps without checking the table's size, and an oversized table
// must not block route changes for the other apps.
func (t *table) trimToFit(tx *store.Tx) (fitted *table, omitted map[string]bool, err error) {
	if err := t.checkSize(tx, t.gateway.name); !errors.Is(err, api.TooLarge) {
		return t, nil, err
	}
	sizes := map[string]int{}
	for app := range t.appNodes {
		sizes[app] = 0
	}
	for _, r := range t.routes {
		sizes[r.App] += encodedSize(r)
	}
	omitted = map[string]bool{}
	for _, app := range slices.SortedFunc(maps.Keys(sizes), func(a, b string) int {
		return cmp.Or(cmp.Compare(sizes[b], sizes[a]), strings.Compare(a, b))
	}) {
		omitted[app] = true
		isOmitted := func(r api.AppRoute) bool { return omitted[r.App] }
		fitted = newTable(slices.DeleteFunc(slices.Clone(t.routes), isOmitted))
		fitted.gateway, fitted.appNodes = t.gateway, maps.Clone(t.appNodes)
		maps.DeleteFunc(fitted.appNodes, func(app string, _ map[string]bool) bool { return omitted[app] })
		if err = fitted.checkSize(tx, t.gateway.name); !errors.Is(err, api.TooLarge) {
			break
		}
	}
	return fitted, omitted, err
}

// remoteApps returns the names of the apps on each other node that a gateway serves, by
// node ID. See [api.MeshRoutes.Apps].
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

// forwards reports whether t is the table of a gateway that forwards the app's
// requests to another node.
func (t *table) forwards(app string) bool {
	nodes := t.appNodes[app]
	return len(nodes) > 1 || len(nodes) == 1 && !nodes[t.gateway.id]
}

// CheckGatewaySize returns [api.TooLarge] if the node is, or is served by, a
// gateway whose routes document exceeds the response size limit. Call it after
// changing the node's mesh settings or labels.
func (*Service) CheckGatewaySize(tx *store.Tx, nodeID string) error {
	tables, err := queryGatewayTables(newRouteLoader(tx), servesNode("$1"), nodeID)
	for _, id := range slices.Sorted(maps.Keys(tables)) {
		if err := tables[id].checkSize(tx, tables[id].gateway.name); err != nil {
			return err
		}
	}
	return err
}
