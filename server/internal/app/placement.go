package app

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// choosePlacement returns the requested placement, or else the stored one, or
// else the only active machine.
func choosePlacement(tx *store.Tx, requested, stored api.Placement) (api.Placement, error) {
	switch {
	case requested.Node != "":
		_, err := node.FindMachine(tx, requested.Node)
		return requested, err
	case !requested.IsEmpty():
		return requested, nil
	case !stored.IsEmpty():
		return stored, nil
	}
	nodes, err := node.ListActiveMachines(tx)
	switch {
	case err != nil:
		return requested, err
	case len(nodes) == 0:
		return requested, api.Errorf(api.NoNodeMatches,
			"there are no active machines; join and approve one first (Kubernetes clusters do not run apps)")
	case len(nodes) > 1:
		return requested, api.Errorf(api.Invalid,
			"there are %d active nodes; specify a node or labels (in the CLI, --node or --label)", len(nodes))
	}
	return api.Placement{Node: nodes[0].Name}, nil
}

// placeWithDatabases checks the databases that the draft revision links to, and places
// the app on the node that runs them. It leaves the placement unchanged if the request
// specifies a placement, or if the app's stored placement uses labels or a count.
func (d *draft) placeWithDatabases(tx *store.Tx, requested api.Placement) error {
	linked, err := dbrecord.ResolveLinks(tx, d.app.Name, d.Spec)
	if err != nil || len(linked) == 0 {
		return err
	}
	db, stored := linked[0], d.app.Placement
	if requested.Node != "" && requested.Node != db.Node && requested.Node != db.NodeID {
		return api.Errorf(api.Invalid, "the app links to database %s and must run on its node, %s, not on %s; "+
			"change or remove the placement", db.Name, db.Node, requested.Node)
	}
	if !requested.IsEmpty() || stored.Node == "" && !stored.IsEmpty() {
		return nil
	}
	d.app.Placement = api.Placement{Node: db.Node}
	if stored.Node == "" || stored.Node == db.Node || stored.Node == db.NodeID {
		return nil
	}
	var hasData bool
	err = tx.QueryRow(`
		SELECT COUNT(*) > 0 FROM volumes v JOIN nodes n ON n.id = v.node_id
		WHERE v.app = $1 AND (n.id = $2 OR n.name = $2)`, d.app.Name, stored.Node).Scan(&hasData)
	if err != nil {
		return fmt.Errorf("check for volumes: %w", err)
	}
	if hasData {
		return api.Errorf(api.InvalidState, "database %s is on node %s, but the app has volumes on %s, "+
			"which do not move; to move the app without them, deploy it with --node %[2]s",
			db.Name, db.Node, stored.Node)
	}
	d.warnings = append(d.warnings,
		fmt.Sprintf("the app moves from node %s to %s, which has database %s", stored.Node, db.Node, db.Name))
	return nil
}

// loadNodes returns the nodes with the given IDs, sorted and without duplicates.
func loadNodes(tx *store.Tx, ids []string) (nodes []node.Row, err error) {
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		n, err := node.Find(tx, id)
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

// servicesByNode returns the active nodes that have an app or are deploying it.
// It maps their IDs to the services that they may be running.
func servicesByNode(tx *store.Tx, appName string) (map[string][]string, error) {
	active, err := deployment.Active(tx, appName, "")
	services := map[string][]string{}
	for _, d := range active {
		services[d.NodeID] = append(services[d.NodeID], d.Services...)
	}
	return services, err
}

// checkServices returns [api.NotFound] unless each requested service is known.
func checkServices(appName string, requested []string, known ...[]string) error {
	names := slices.Compact(slices.Sorted(slices.Values(slices.Concat(known...))))
	for _, name := range requested {
		if !slices.Contains(names, name) {
			return api.Errorf(api.NotFound, "app %s has no service %q (available: %s)",
				appName, name, cmp.Or(strings.Join(names, ", "), "none"))
		}
	}
	return nil
}

// LogSources returns an app and the active nodes that may have logs for it:
// those that have the app, and those that tried to deploy its latest revision.
// It returns [api.NotFound] if the app or one of the services is unknown.
func LogSources(tx *store.Tx, ref string, services []string) (api.App, []node.Row, error) {
	a, err := findApp(tx, ref)
	if err != nil {
		return a.App, nil, err
	}
	deployed, err := servicesByNode(tx, a.Name)
	if err != nil {
		return a.App, nil, err
	}
	known := append(slices.Collect(maps.Values(deployed)), a.Spec.ServiceNames())
	if err := checkServices(a.Name, services, known...); err != nil {
		return a.App, nil, err
	}
	ids, err := deployment.StartedNodes(tx, a.ID, a.Revision)
	if err != nil {
		return a.App, nil, err
	}
	nodes, err := loadNodes(tx, slices.AppendSeq(ids, maps.Keys(deployed)))
	return a.App, nodes, err
}
