package controller

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/ingress"
	"github.com/beckon-fleet/beckon/server/internal/mesh"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// paginate sorts items by key and returns the requested page.
func paginate[T any](items []T, req api.PageRequest, key func(T) string) (api.Page[T], error) {
	items = slices.DeleteFunc(items, func(item T) bool { return key(item) <= req.After })
	slices.SortFunc(items, func(a, b T) int { return strings.Compare(key(a), key(b)) })
	return store.Paginate(append([]T{}, items...), req.PageLimit(), key)
}

// ListPlacement implements [api.ListPlacement].
func (c *Controller) ListPlacement(
	ctx context.Context, req api.ListPlacementRequest,
) (page api.Page[api.NodePlacement], err error) {
	err = c.cfg.Store.View(ctx, func(tx *store.Tx) error {
		a, err := authorizeApp(tx, req.App)
		if err != nil {
			return err
		}
		f, err := c.loadFleet(tx)
		if err != nil {
			return err
		}
		p, _, err := loadPlanner(tx, f, a.id, true)
		if err != nil {
			return err
		}
		var items []api.NodePlacement
		for _, ch := range p.plan() {
			items = append(items, api.NodePlacement{
				NodeID: ch.ID, Node: ch.Name, Selected: ch.selected, Reason: ch.reason, Revision: ch.revision,
			})
		}
		page, err = paginate(items, req.PageRequest, func(n api.NodePlacement) string { return n.Node })
		return err
	})
	return page, err
}

// planAllApps returns the planned action for every app on each node that runs it or
// will run it, and lists the deployments of unknown apps (orphans). If node IDs are
// given, it returns only the results for those nodes.
//
// Each [api.Difference] is one planned action for one node, not a diff between
// revisions. The type is named after "beckon fleet diff" and its API endpoint.
func (c *Controller) planAllApps(tx *store.Tx, ids ...string) (items []api.Difference, err error) {
	apps, err := queryApps(tx, `ORDER BY name`)
	if err != nil {
		return nil, err
	}
	f, err := c.loadFleet(tx, ids...)
	if err != nil {
		return nil, err
	}
	var wholeFleet fleet // loaded on demand
	add := func(d api.Difference) {
		if d.Action != "" && (ids == nil || slices.Contains(ids, d.NodeID)) {
			items = append(items, d)
		}
	}
	for _, a := range apps {
		p, _, err := loadPlanner(tx, f, a.id, false)
		if err == nil && ids != nil && p.dependsOnOtherNodes() {
			if wholeFleet.nodes == nil {
				if wholeFleet, err = c.loadFleet(tx); err != nil {
					return nil, err
				}
			}
			p, _, err = loadPlanner(tx, wholeFleet, a.id, false)
		}
		if err != nil {
			return nil, err
		}
		for _, ch := range p.plan() {
			add(api.Difference{
				NodeID: ch.ID, Node: ch.Name, NodeApp: api.NodeApp{App: a.name, Action: ch.action, Reason: ch.reason},
				DesiredRevision: ch.desiredRevision, ActualRevision: cmp.Or(ch.orphanRevision, ch.revision),
			})
		}
	}
	orphan := api.Difference{NodeApp: api.NodeApp{Action: api.PlacementBlocked, Reason: reasonOrphan}}
	err = scanEach(tx, `
		SELECT n.id, n.name, o.app, MAX(o.revision) FROM orphans o JOIN nodes n ON n.id = o.node_id
		WHERE o.app NOT IN (SELECT name FROM apps) GROUP BY n.id, n.name, o.app ORDER BY o.app`, nil, nil,
		[]any{&orphan.NodeID, &orphan.Node, &orphan.App, &orphan.ActualRevision}, func() { add(orphan) })
	return items, err
}

// dependsOnOtherNodes reports whether planning for p's nodes requires the state of all
// other nodes too, because the placement has a node count or a node is draining.
func (p *planner) dependsOnOtherNodes() bool {
	return slices.ContainsFunc(p.nodes, func(n appNode) bool {
		return p.stable.Placement.Count > 0 || p.next.Placement.Count > 0 || n.Availability == api.Draining
	})
}

// NodeApps returns the apps that a node has or is about to get, according to the
// state in tx. For a draining node, it also lists the databases.
func (c *Controller) NodeApps(tx *store.Tx, nodeID string) ([]api.NodeApp, error) {
	items, err := c.planAllApps(tx, nodeID)
	if err != nil {
		return nil, err
	}
	databases, err := databaseDifferences(tx, nodeID)
	items = append(items, databases...)
	apps := make([]api.NodeApp, len(items))
	for i, item := range items {
		apps[i] = item.NodeApp
	}
	return apps, err
}

// ListNodeApps implements [api.ListNodeApps].
func (c *Controller) ListNodeApps(
	ctx context.Context, req api.ListNodeAppsRequest,
) (page api.Page[api.NodeApp], err error) {
	err = c.cfg.Store.View(ctx, func(tx *store.Tx) error {
		n, err := node.Find(tx, req.Node)
		if err != nil {
			return err
		}
		apps, err := c.NodeApps(tx, n.ID)
		if err == nil {
			page, err = paginate(apps, req.PageRequest, api.NodeApp.Name)
		}
		return err
	})
	return page, err
}

// ListDifferences implements [api.ListDifferences] ("beckon fleet diff"). It lists the
// planned actions for the nodes that are not in their desired state.
func (c *Controller) ListDifferences(
	ctx context.Context, req api.ListDifferencesRequest,
) (page api.Page[api.Difference], err error) {
	err = c.cfg.Store.View(ctx, func(tx *store.Tx) error {
		items, err := c.planAllApps(tx)
		if err != nil {
			return err
		}
		databases := func(tx *store.Tx) ([]api.Difference, error) { return databaseDifferences(tx, "") }
		for _, list := range []func(*store.Tx) ([]api.Difference, error){
			databases, c.cfg.Upgrades.Differences, ingress.Differences, mesh.Differences, c.cfg.Clusters.Differences,
		} {
			more, err := list(tx)
			if err != nil {
				return err
			}
			items = append(items, more...)
		}
		items = slices.DeleteFunc(items, func(d api.Difference) bool {
			return d.Action == api.PlacementKeep && (d.DesiredRevision == 0 || d.DesiredRevision == d.ActualRevision)
		})
		page, err = paginate(items, req.PageRequest, func(d api.Difference) string {
			return d.Name() + " " + d.Node
		})
		return err
	})
	return page, err
}
