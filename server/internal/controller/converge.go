package controller

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// converge plans and applies the changes for every app. It returns a measure of its
// cost, in nodes examined.
func (c *Controller) converge(ctx context.Context) (examined int, err error) {
	if err := c.cfg.Presence.Sync(ctx); err != nil {
		return 0, err
	}
	if err := c.expireUnreported(ctx); err != nil {
		return 0, err
	}
	var apps []appRow
	var f fleet
	err = c.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		if apps, err = queryApps(tx, `ORDER BY name`); len(apps) > 0 {
			f, err = c.loadFleet(tx)
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	const appOverhead = 20 // loading an app costs about as much as this many nodes
	for _, a := range apps {
		var p *planner
		var members map[string]rollout.Member
		appErr := c.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
			p, members, err = loadPlanner(tx, f, a.id, false)
			return err
		})
		if appErr == nil {
			examined, appErr = examined+appOverhead+len(p.nodes), c.apply(ctx, p, members)
		}
		if appErr != nil && !errors.Is(appErr, errStalePlan) {
			err = errors.Join(err, fmt.Errorf("app %s: %w", a.name, appErr))
		}
	}
	return examined + len(f.nodes), err
}

// loadPlanner reads the state of an app. If the app has an open (running or
// paused) rollout, it also returns the rollout's members: each node's progress,
// by node ID. Unless allNodes is set, it omits the nodes that are unrelated to
// the app.
func loadPlanner(
	tx *store.Tx, f fleet, appID string, allNodes bool,
) (_ *planner, members map[string]rollout.Member, err error) {
	d, err := loadDesired(tx, appID)
	if err != nil {
		return nil, nil, err
	}
	all, err := observeWithAttempts(tx, d, f.ids...)
	if err == nil && d.next.Open() && f.ids == nil {
		members, err = d.next.Members(tx)
	}
	if err != nil {
		return nil, nil, err
	}
	placements := []api.Placement{d.stable.Placement, d.next.Placement}
	if allNodes {
		placements = nil
	}
	nodes := f.appNodes(all, placements...)
	for i := range nodes {
		nodes[i].rolloutState = members[nodes[i].ID].State
	}
	p := newPlanner(d, nodes)
	// Each node's app count and reserved resources are expensive to read. They matter
	// only if a placement with a node count selects a node that lacks the app.
	for i, n := range nodes {
		if f.ids == nil && !n.hasApp() && (d.stable.Placement.Count > 0 && p.stableDecisions[i].Selected ||
			d.next.Placement.Count > 0 && p.nextDecisions[i].Selected) {
			err = addLoad(tx, nodes)
			return newPlanner(d, nodes), members, err
		}
	}
	return p, members, nil
}

// errStalePlan means that the app changed after its plan was computed. The change
// triggers another reconciliation, so the plan can be discarded.
var errStalePlan = errors.New("the plan is out of date")

// updateInChunks calls fn for each chunk of items in a separate transaction. It
// returns errStalePlan if the desired state no longer matches d.
func updateInChunks[T any](
	ctx context.Context, st *store.Store, d desired, items []T, fn func(*store.Tx, []T) error,
) error {
	for chunk := range slices.Chunk(items, rollout.NodesPerStep) {
		err := st.Update(ctx, func(tx *store.Tx) error {
			if err := lockApp(tx, d.id); err != nil {
				return err
			}
			if current, err := loadDesired(tx, d.id); err != nil {
				return err
			} else if !current.equivalent(d) {
				return errStalePlan
			}
			return fn(tx, chunk)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// lockApp serializes the transactions that queue commands for an app.
func lockApp(tx *store.Tx, id string) error {
	_, err := tx.Exec(`UPDATE apps SET stopped = stopped WHERE id = $1`, id)
	return err
}

// apply carries out one app's plan: it cancels obsolete deploys, updates the open
// rollout's members, queues commands and stores a description of how
// the nodes still differ from the desired placement (the drift).
func (c *Controller) apply(ctx context.Context, p *planner, members map[string]rollout.Member) error {
	st := c.cfg.Store
	if err := updateInChunks(ctx, st, p.desired, p.planDeployCancellations(), c.cancelUnackedDeploys); err != nil {
		return err
	}
	if err := updateInChunks(ctx, st, p.desired, p.planMembers(members), p.next.updateMembers); err != nil {
		return err
	}
	changes := p.plan()
	err := updateInChunks(ctx, st, p.desired, p.runnable(changes), func(tx *store.Tx, chunk []change) error {
		tx.AfterCommit(func() { fault.CrashPoint("nodes converged") })
		return c.execute(tx, p, chunk)
	})
	drift := p.describeDrift(changes)
	if err != nil || drift == p.drift {
		return err
	}
	return updateInChunks(ctx, st, p.desired, []string{drift}, func(tx *store.Tx, _ []string) error {
		_, err := tx.Exec(`UPDATE apps SET placement_drift = $2 WHERE id = $1`, p.id, drift)
		return err
	})
}

// maxParallel returns the number of nodes that convergence may update at once. A
// percentage refers to the number of nodes that are currently selected.
func (p *planner) maxParallel() int { return p.stable.Policy.BatchSize(p.selectedCount) }

// runnable returns the changes that are ready and fit within max_parallel. Nodes
// that keep failing go last, so that they cannot starve the others.
func (p *planner) runnable(changes []change) (ready []change) {
	free := p.maxParallel()
	for _, c := range changes {
		if c.deployingID != "" && c.Online {
			free--
		}
		if c.ready {
			ready = append(ready, c)
		}
	}
	slices.SortStableFunc(ready, func(a, b change) int { return a.failures - b.failures })
	return slices.DeleteFunc(ready, func(c change) bool {
		if c.deploys() {
			free--
		}
		return c.deploys() && free < 0
	})
}

func (t target) updateMembers(tx *store.Tx, changes []memberChange) (err error) {
	for _, c := range changes {
		if c.old.NodeID == "" {
			err = t.Add(tx, c.next.State, priorityLateJoiner, c.next.NodeID)
		} else {
			err = t.CompareAndSwap(tx, c.old, c.next)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// cancelUnackedDeploys cancels the deploys that nodes have not acknowledged.
func (c *Controller) cancelUnackedDeploys(tx *store.Tx, nodes []appNode) error {
	for _, n := range nodes {
		state := api.RolloutNodeOffline
		if n.Online {
			state = api.RolloutNodeSkipped
		}
		if err := c.cancelUnackedDeploy(tx, n.deployingID, state); err != nil {
			return err
		}
	}
	return nil
}

// cancelUnackedDeploy cancels a deploy and sets the node's state in the rollout to
// state. It does nothing if the node has already acknowledged the deploy.
func (c *Controller) cancelUnackedDeploy(tx *store.Tx, deploymentID string, state api.RolloutNodeState) error {
	d, err := deployment.Get(tx, deploymentID)
	if err != nil || d.State != api.DeploymentWaiting {
		return err
	}
	if err := rollout.Withdraw(tx, d.NodeID, d.ID, state); err != nil {
		return err
	}
	return c.cfg.Commands.Withdraw(tx, d.CommandID)
}

// execute queues the command for each change. It skips a change if its node, or a
// node that is taking over the app from it, has changed since the plan was
// computed.
func (c *Controller) execute(tx *store.Tx, p *planner, changes []change) error {
	var planned []*appNode
	for _, ch := range changes {
		planned = append(append(planned, ch.appNode), ch.replacements...)
	}
	unchanged, err := c.unchangedNodes(tx, p.desired, planned)
	if err != nil {
		return err
	}
	updating, err := deployment.CountUpdatingNodes(tx, p.name)
	if err != nil {
		return err
	}
	changed := func(n *appNode) bool { return !unchanged[n.ID] }
	for _, ch := range changes {
		switch {
		case changed(ch.appNode) || slices.ContainsFunc(ch.replacements, changed):
			continue
		case !ch.deploys():
			err = c.remove(tx, p.appRow, ch.appNode)
		case updating >= p.maxParallel():
			continue
		default:
			updating++
			var id string
			if id, err = c.deploy(tx, p.stable, *ch.appNode); err == nil {
				err = p.stable.RecordCatchUp(tx, ch.ID, id, api.RolloutNodeUpdating)
			}
		}
		if errors.Is(err, api.CapabilityMissing) {
			continue // one outdated agent must not hold up the other nodes
		}
		if err == nil {
			err = event.Record(tx, api.Event{
				Kind: "placement_" + string(ch.action), NodeID: ch.ID, AppID: p.id, App: p.name, Message: ch.reason,
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// unchangedNodes returns the IDs of the nodes that have not changed since they were read.
func (c *Controller) unchangedNodes(tx *store.Tx, d desired, nodes []*appNode) (map[string]bool, error) {
	before, unchanged := map[string]*appNode{}, map[string]bool{}
	for _, n := range nodes {
		before[n.ID] = n
	}
	for ids := range slices.Chunk(slices.Sorted(maps.Keys(before)), rollout.NodesPerStep) {
		f, err := c.loadFleet(tx, ids...)
		if err != nil {
			return nil, err
		}
		all, err := observeWithAttempts(tx, d, ids...)
		if err != nil {
			return nil, err
		}
		for _, n := range f.appNodes(all) {
			old := before[n.ID]
			unchanged[n.ID] = n.observed == old.observed && n.Online && n.Name == old.Name &&
				n.Availability == old.Availability && maps.Equal(n.Labels, old.Labels)
		}
	}
	return unchanged, nil
}

func (c *Controller) remove(tx *store.Tx, a appRow, n *appNode) error {
	// The agent removes the app only if DeploymentID is its current deployment. This
	// protects a deployment that the server has no record of.
	p := api.RemovePayload{AppID: a.id, App: a.name, DeploymentID: n.deploymentID}
	if a.removing {
		p.DeploymentID, p.Volumes = "", a.removeVolumes
	}
	_, err := command.Enqueue(tx, c.cfg.Commands, n.row(), api.Remove, p)
	return err
}
