package ingress

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// maxTableBytes limits the size of the routes and certificates in a response. It
// leaves room for the settings and the signature.
const maxTableBytes = api.MaxBody - 128<<10

// maxAppBytes limits the size of one app's routes on a gateway, which serves many apps.
const maxAppBytes = maxTableBytes / 4

// gatewaySizeRemedy is the advice in errors about a gateway whose routing table is too
// large.
const gatewaySizeRemedy = "divide the nodes among several gateways with gateway labels"

// table is the routing table of one node.
type table struct {
	routes []api.AppRoute // one per host and path; routes of a host share TLS settings
	// certificates holds the names of the uploaded certificates that the node's routes
	// refer to, including routes that lost a conflict and are not in routes.
	certificates []string

	// gateway is nil unless the node is a mesh gateway.
	gateway *gateway
	// appNodes maps an app's name to the set of IDs of the nodes that it is deployed to,
	// among the gateway and the nodes behind it. It is nil unless the node is a gateway.
	appNodes map[string]map[string]bool
}

// newTable merges routes. Where they conflict, the first one wins.
func newTable(routes []api.AppRoute) *table {
	t := &table{routes: []api.AppRoute{}}
	seenRoutes, routeByHost, certificateNames := map[string]bool{}, map[string]api.Route{}, map[string]bool{}
	for _, r := range routes {
		if r.Certificate != "" {
			certificateNames[r.Certificate] = true
		}
		if seenRoutes[r.Key()] {
			continue
		}
		if first, ok := routeByHost[r.Host]; ok {
			r.TLS, r.Certificate = first.TLS, first.Certificate
		}
		seenRoutes[r.Key()], routeByHost[r.Host] = true, r.Route
		t.routes = append(t.routes, r)
	}
	t.certificates = slices.Sorted(maps.Keys(certificateNames))
	return t
}

// checkGrowth checks the size of t after an app's routes are deployed to nodes,
// counting both the old and the new routes, because a node has both during a
// deploy. It accepts a deploy that adds nothing, so that an oversized table can
// shrink.
func (t *table) checkGrowth(tx *store.Tx, routes []api.AppRoute, nodeIDs []string, nodeName string) error {
	app := routes[0].App
	next := newTable(slices.Concat(routes, t.routes))
	next.certificates = slices.Compact(slices.Sorted(slices.Values(append(next.certificates, t.certificates...))))
	if t.gateway != nil {
		nodes := map[string]bool{}
		maps.Copy(nodes, t.appNodes[app])
		for _, id := range nodeIDs {
			nodes[id] = true
		}
		next.gateway, next.appNodes = t.gateway, maps.Clone(t.appNodes)
		next.appNodes[app] = nodes
	}
	if len(next.routes) == len(t.routes) && len(next.certificates) == len(t.certificates) &&
		len(next.appNodes[app]) == len(t.appNodes[app]) && errors.Is(t.checkSize(tx, nodeName), api.TooLarge) {
		return nil
	}
	return next.checkSize(tx, nodeName)
}

// encodedSize returns the number of bytes that v takes in a signed response, which
// embeds its JSON as a string.
func encodedSize[T api.AppRoute | []api.AppRoute | map[string][]string](v T) int {
	data, _ := json.Marshal(v) // cannot fail for these types
	return len(data) + bytes.Count(data, []byte(`"`))
}

// checkSize returns [api.TooLarge] if the table does not fit in one response.
func (t *table) checkSize(tx *store.Tx, nodeName string) error {
	size := encodedSize(t.routes) + encodedSize(t.remoteApps())
	for _, name := range t.certificates {
		var n int
		err := tx.QueryRow(`SELECT COALESCE(MAX(size_bytes), 0) FROM certificates WHERE name = $1`, name).Scan(&n)
		if err != nil {
			return fmt.Errorf("read certificate size: %w", err)
		}
		size += (n + 2) * 4 / 3 // in base64, with a separator
	}
	if size > maxTableBytes {
		remedy := "move apps to other nodes"
		if t.gateway != nil {
			remedy = gatewaySizeRemedy
		}
		return api.Errorf(api.TooLarge, "the %d routes and %d certificates of node %s need %d KiB, but the limit "+
			"is %d KiB; use wildcard hosts or %s",
			len(t.routes), len(t.certificates), nodeName, (size+1023)>>10, maxTableBytes>>10, remedy)
	}
	return nil
}

const (
	fromRoutedDeployments = `
		FROM nodes n JOIN deployments d ON d.node_id = n.id JOIN revisions r ON r.id = d.revision_id
		WHERE n.status = 'active' AND r.routes_digest <> '' AND ` + deployment.IsAssigned
	isUnfinished = `(d.state IN ('waiting', 'starting'))`
	// byPrecedence sorts a node's deployments so that, if several have the same route,
	// the one that gets the route comes first. Unfinished deploys come last. Otherwise
	// the newest deployment wins, because its app was the last to own the route.
	byPrecedence = ` ORDER BY ` + isUnfinished + `, d.id DESC`
)

// routeLoader reads the routes of each revision at most once.
type routeLoader struct {
	tx     *store.Tx
	loaded map[string][]api.AppRoute // by revision ID
}

func newRouteLoader(tx *store.Tx) routeLoader {
	return routeLoader{tx: tx, loaded: map[string][]api.AppRoute{}}
}

// load returns the routes of some revisions, in order.
func (l routeLoader) load(revisionIDs []string) (all []api.AppRoute, err error) {
	for _, id := range revisionIDs {
		if l.loaded[id] == nil {
			r, err := revision.Get(l.tx, id)
			if err != nil {
				return nil, err
			}
			l.loaded[id] = r.Redacted.Routes(r.App)
		}
		all = append(all, l.loaded[id]...)
	}
	return all, nil
}

// queryTables returns, by node ID, the tables of the nodes that match an SQL
// condition and have routes or are gateways. Except for gateways, nodes with the
// same revisions share a table.
func queryTables(tx *store.Tx, condition string, args ...any) (map[string]*table, error) {
	routes := newRouteLoader(tx)
	tables, err := queryGatewayTables(routes, condition, args...)
	if err != nil {
		return nil, err
	}
	rows, err := tx.Query(`SELECT n.id, r.id`+fromRoutedDeployments+` AND `+condition+byPrecedence, args...)
	if err != nil {
		return nil, fmt.Errorf("list deployments with routes: %w", err)
	}
	revisions := map[string][]string{} // by node ID
	_, err = store.Collect(rows, func(row store.Scanner) (id string, err error) {
		var nodeID string
		if err = row.Scan(&nodeID, &id); tables[nodeID] == nil {
			revisions[nodeID] = append(revisions[nodeID], id)
		}
		return id, err
	})
	if err != nil {
		return nil, err
	}
	shared := map[string]*table{}
	for nodeID, ids := range revisions {
		key := strings.Join(ids, " ")
		if shared[key] == nil {
			all, err := routes.load(ids)
			if err != nil {
				return nil, err
			}
			shared[key] = newTable(all)
		}
		tables[nodeID] = shared[key]
	}
	return tables, nil
}

// getTable returns a node's table, whether or not it has ingress enabled.
func getTable(tx *store.Tx, nodeID string) (*table, error) {
	tables, err := queryTables(tx, `n.id = $1`, nodeID)
	return cmp.Or(tables[nodeID], newTable(nil)), err
}

// routesDigest returns a value that changes whenever the routes of a node's own
// apps do. It does not read the routes.
func routesDigest(tx *store.Tx, nodeID string) (string, error) {
	digests, err := tx.QueryStrings(`SELECT r.routes_digest`+fromRoutedDeployments+` AND n.id = $1`+byPrecedence, nodeID)
	if err != nil {
		return "", fmt.Errorf("list deployments with routes: %w", err)
	}
	return digestOf(slices.Compact(digests))
}

func digestOf(v any) (string, error) {
	data, err := json.Marshal(v)
	return fmt.Sprintf("%x", sha256.Sum256(data)), err
}
