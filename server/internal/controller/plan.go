package controller

import (
	"encoding/json"
	"fmt"
	"maps"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/scheduler"
)

// A failed deploy is retried after a delay that doubles with each attempt. A
// failed removal is always retried after the minimum.
const (
	minRetryDelay = 5 * time.Minute
	maxRetryDelay = 6 * time.Hour
)

const (
	reasonOrphan      = "has an orphan of the app, which is never changed automatically; see `beckon orphan list`"
	reasonHostAccess  = "has data from a deployment with host access; deploy the app with an admin token"
	reasonUnreported  = "waiting for the node to report its apps after the restore"
	reasonUnmanaged   = "the placement is not enforced until the app is deployed again"
	reasonFleetPaused = "waiting for `beckon fleet resume`"
)

// schedule returns the scheduler's decision for each node.
func (t target) schedule(nodes []appNode) []scheduler.Decision {
	if t.Placement.IsEmpty() {
		return make([]scheduler.Decision, len(nodes))
	}
	app, candidates := t.schedulerApp(), make([]scheduler.Node, len(nodes))
	for i, n := range nodes {
		// Treat a node that an unfinished rollout has selected as if it had the app,
		// so that the scheduler does not replace it.
		chosen := t.Open() && t.Placement.Count > 0 && n.Online &&
			(n.rolloutState == api.RolloutNodePending || n.rolloutState == api.RolloutNodeFailed)
		candidates[i] = n.Node
		candidates[i].HasApp, candidates[i].HasVolumes = n.hasApp() || n.orphan || chosen, n.hasVolumes
		candidates[i].OldestVolumeID = n.oldestVolumeID
		if n.ID == t.Placement.Node {
			app.Placement.Node = n.Name // so that the scheduler's reasons show the name, not the ID
		}
	}
	return scheduler.Schedule(app, candidates)
}

// change is the plan for one app on one node.
type change struct {
	*appNode
	action          api.PlacementAction // empty if the node neither has nor gets the app
	reason          string
	selected        bool
	desiredRevision int64      // 0 if there is none
	ready           bool       // the controller may carry out the action now
	replacements    []*appNode // other nodes that must be healthy before the app is removed
}

// notReady returns c with its action postponed for the given reason.
func (c change) notReady(reason string) change {
	c.reason, c.ready = reason, false
	return c
}

// reportOnly returns c with an action that is reported but not executed.
func (c change) reportOnly(action api.PlacementAction, reason string) change {
	c.action = action
	return c.notReady(reason)
}

func (c change) deploys() bool {
	return c.action == api.PlacementAdd || c.action == api.PlacementUpdate
}

// planner compares an app's desired state with its nodes. It does no I/O.
//
// In this file, "stable" refers to the app's last completed rollout, and "next" to a
// later rollout that has not completed.
type planner struct {
	desired
	nodes                          []appNode
	stableDecisions, nextDecisions []scheduler.Decision
	selectedCount                  int        // nodes that the stable placement selects
	healthy                        []*appNode // selected nodes that are up to date and running
	failed                         []*appNode // selected nodes whose failed update counts toward max_failures
}

func newPlanner(d desired, nodes []appNode) *planner {
	p := &planner{
		desired: d, nodes: nodes,
		stableDecisions: d.stable.schedule(nodes), nextDecisions: d.next.schedule(nodes),
	}
	for i, n := range nodes {
		if !p.stableDecisions[i].Selected {
			continue
		}
		p.selectedCount++
		if p.behind(&n) && n.failures > 0 && !n.failureSkipped {
			p.failed = append(p.failed, &nodes[i])
		}
		if n.Online && n.state == api.DeploymentRunning && !n.stopped && !n.commandPending && !n.unreported &&
			!p.outdated(&n) {
			p.healthy = append(p.healthy, &nodes[i])
		}
	}
	return p
}

// plan returns one change for each node.
func (p *planner) plan() []change {
	changes := make([]change, len(p.nodes))
	for i := range p.nodes {
		changes[i] = p.checkPreconditions(p.planNode(&p.nodes[i], p.stableDecisions[i], p.nextDecisions[i]))
	}
	return changes
}

// planNode decides what should happen on a node, now or later.
func (p *planner) planNode(n *appNode, stable, next scheduler.Decision) change {
	c := change{appNode: n, reason: stable.Reason, selected: stable.Selected}
	if stable.Selected {
		c.desiredRevision = p.stable.Version
	} else if p.stable.ID == "" {
		c.reason = next.Reason
	}
	rolling := p.next.State == api.RolloutRunning || p.next.PausedByRestore()
	hasNewerRevision := n.hasApp() && max(n.revision, n.deployingRevision) > p.stable.Version
	switch {
	case n.orphan:
		return c.reportOnly(api.PlacementBlocked, reasonOrphan)
	case p.removing:
		if c.reason = "the app is being removed"; n.hasApp() {
			c.action, c.ready = api.PlacementRemove, true
		}
		return c
	case p.stable.ID == "" && p.next.ID == "":
		if c.reason = reasonUnmanaged; n.hasApp() {
			c.action, c.selected = api.PlacementKeep, true
		}
		if n.hasApp() && n.Availability == api.Draining {
			return c.reportOnly(api.PlacementBlocked, "cannot be drained: "+reasonUnmanaged)
		}
		return c
	case next.Selected && (rolling || !stable.Selected && (p.next.Open() || hasNewerRevision)):
		return p.deferToRollout(c, next)
	case stable.Blocked:
		// An app that cannot leave a draining node still gets its updates.
		if update := p.checkPreconditions(p.planCatchUp(c, stable)); update.ready {
			return update
		}
		return c.reportOnly(api.PlacementBlocked, stable.Reason)
	case stable.Selected:
		return p.planCatchUp(c, stable)
	case n.hasApp():
		return p.planEviction(c, stable, next)
	}
	return c
}

// deferToRollout returns a report-only change for a node that only the latest
// rollout may update.
func (p *planner) deferToRollout(c change, next scheduler.Decision) change {
	c.selected, c.desiredRevision = true, p.next.Version
	reason := fmt.Sprintf("%s; the rollout of revision %d is %s", next.Reason, c.desiredRevision, p.next.State)
	switch {
	case next.Blocked:
		return c.reportOnly(api.PlacementBlocked, next.Reason)
	case c.revision == c.desiredRevision || !p.next.Open():
		return c.reportOnly(api.PlacementKeep, reason)
	case c.deploymentID == "":
		return c.reportOnly(api.PlacementAdd, reason)
	}
	return c.reportOnly(api.PlacementUpdate, reason)
}

// behind reports whether n has a revision older than the stable one.
func (p *planner) behind(n *appNode) bool {
	return n.deploymentID != "" && n.revision < p.stable.Version
}

// outdated reports whether n needs a deploy of the stable revision. A newer
// revision is replaced only if it was rolled back.
func (p *planner) outdated(n *appNode) bool {
	if n.revision != p.stable.Version {
		return n.revision < p.stable.Version || p.rollbackReverts(p.stable.RollbackOf, n.revision)
	}
	if n.adopted { // its node_env values are unknown
		return false
	}
	var have map[string]string
	want, err := p.stable.revision.Redacted.ResolveNodeEnv(n.ID, n.Name, n.Labels)
	return err == nil && len(want) > 0 &&
		(json.Unmarshal([]byte(n.nodeValues), &have) != nil || !maps.Equal(have, want))
}

// planCatchUp plans a deploy of the stable revision to a selected node, if the
// node needs one.
func (p *planner) planCatchUp(c change, stable scheduler.Decision) change {
	switch {
	case !p.outdated(c.appNode):
		return c.reportOnly(api.PlacementKeep, stable.Reason)
	case c.deploymentID == "":
		c.action = api.PlacementAdd
	case c.revision == p.stable.Version:
		c.action, c.reason = api.PlacementUpdate, "the node's name or labels, which the app reads, have changed"
	default:
		c.action = api.PlacementUpdate
	}
	retryAt := c.failedAt.Add(min(minRetryDelay<<min(max(c.failures-1, 0), 10), maxRetryDelay))
	switch {
	case !stable.Eligible || !c.Online:
		return c.notReady(stable.Reason)
	case c.hostAccess && !p.stable.Admin:
		return c.notReady(reasonHostAccess)
	case p.stopped || c.stopped:
		return c.notReady("an operator stopped the app; waiting for `beckon app start`")
	case p.next.State == api.RolloutRunning:
		return c.notReady("waiting for the running rollout")
	case c.state == api.DeploymentUnknown:
		return c.notReady("waiting for the node to report the app's state")
	case c.failures > 0 && p.now.Before(retryAt):
		return c.notReady(fmt.Sprintf("revision %d failed; retrying at %s",
			c.desiredRevision, retryAt.UTC().Format(time.RFC3339)))
	case c.failures == 0 && p.behind(c.appNode) && len(p.failed) >= max(p.stable.Policy.MaxFailures, 1):
		// This limit does not apply to nodes without the app, because a failure there breaks
		// nothing, and the deploy may be an urgent failover.
		return c.notReady(fmt.Sprintf("waiting for revision %d to succeed on %s (max_failures is %d)",
			c.desiredRevision, p.failed[0].Name, p.stable.Policy.MaxFailures))
	}
	c.ready = true
	return c
}

// planEviction plans for a node that has the app but is not selected.
func (p *planner) planEviction(c change, stable, next scheduler.Decision) change {
	switch {
	case p.stable.ID == "" && (next.Matches || c.revision != p.next.Version):
		return c.reportOnly(api.PlacementBlocked, c.reason+"; waiting for a rollout of the app to complete")
	case c.adoptedAfterStable:
		return c.reportOnly(api.PlacementBlocked, "adopted after the last deploy; "+reasonUnmanaged)
	case !stable.Matches && c.revision != p.next.Version && c.Availability != api.Draining &&
		matchesPlacement(&c.Node, p.canceled[c.revision]):
		return c.reportOnly(api.PlacementKeep, fmt.Sprintf("the rollout of revision %d was canceled", c.revision))
	}
	// If the node still matches the placement, it is draining or exceeds the count,
	// so the full number of healthy copies must exist elsewhere first. Otherwise,
	// require only as many copies as the scheduler could place.
	needed := min(p.stable.Placement.Count, p.selectedCount)
	if stable.Matches {
		needed = max(p.stable.Placement.Count, 1)
	}
	c.action = api.PlacementRemove
	if p.stable.Placement.Count > 0 && needed > 0 {
		c.action = api.PlacementMove
	}
	switch {
	case len(p.healthy) >= needed:
		c.ready, c.replacements = true, p.healthy[:needed]
		return c
	case p.stopped:
		return c.reportOnly(api.PlacementBlocked, c.reason+"; the app is stopped, so nothing can replace this copy")
	case c.action == api.PlacementRemove:
		c.action = api.PlacementBlocked
	}
	return c.notReady(c.reason + "; waiting for a healthy copy on another node")
}

// checkPreconditions marks c as not ready unless it meets the conditions that
// apply to every automatic change.
func (p *planner) checkPreconditions(c change) change {
	switch {
	case !c.ready:
	case p.fleetPaused:
		return c.notReady(c.reason + "; " + reasonFleetPaused)
	case !c.Online:
		return c.notReady(c.reason + "; waiting for the node to come online")
	case c.unreported:
		return c.notReady(reasonUnreported)
	case c.commandPending || c.deployingID != "" || p.operationPending:
		return c.notReady(c.reason + "; a command is in progress")
	case c.deploys():
	case c.Tier != nil && *c.Tier < int(api.TierDeploy):
		return c.reportOnly(api.PlacementBlocked,
			fmt.Sprintf("allows tier %d, which does not permit removing apps", *c.Tier))
	case c.removeFailed:
		return c.notReady("the removal did not succeed and will be retried; see `beckon command list`")
	}
	return c
}

// initialMember returns the state that a node has in t's rollout before the node's
// update has begun.
func (t target) initialMember(n appNode, d scheduler.Decision, replaceOrphan bool) rollout.Member {
	m := rollout.Member{NodeID: n.ID, State: api.RolloutNodeSkipped}
	switch {
	case !d.Eligible:
		m.Message = d.Reason
	case n.orphan && !replaceOrphan:
		m.Message = reasonOrphan
	case n.hostAccess && !t.Admin:
		m.Message = reasonHostAccess
	case n.unreported && !t.userInitiated():
		m.State, m.Message = api.RolloutNodeOffline, reasonUnreported
	case !n.Online && t.Placement.Node == "":
		m.State = api.RolloutNodeOffline
	default:
		m.State = api.RolloutNodePending
	}
	return m
}

// memberChange updates a node of a rollout, or adds it if old is the zero value.
type memberChange struct{ old, next rollout.Member }

// planMembers returns the changes that synchronize the unfinished rollout's
// members (its nodes and their progress) with the current state of the fleet.
func (p *planner) planMembers(members map[string]rollout.Member) (changes []memberChange) {
	if !p.next.Open() {
		return nil
	}
	gone := maps.Clone(members)
	for i, n := range p.nodes {
		old, known := members[n.ID]
		delete(gone, n.ID)
		next := old
		switch {
		case old.State == api.RolloutNodeSucceeded || old.State == api.RolloutNodeFailed:
		case old.TaskID == "":
			next = p.next.initialMember(n, p.nextDecisions[i], known && p.next.userInitiated())
		case n.Online || p.next.Placement.Node != "":
			next.State = api.RolloutNodeUpdating
		default:
			next.State = api.RolloutNodeOffline
		}
		if next != old && (known || next.State == api.RolloutNodePending && p.next.RollbackOf == 0) {
			changes = append(changes, memberChange{old, next})
		}
	}
	for id, old := range gone {
		if old.TaskID == "" && (old.State == api.RolloutNodePending || old.State == api.RolloutNodeOffline) {
			changes = append(changes, memberChange{old, notSelected(id)})
		}
	}
	return changes
}

func notSelected(nodeID string) rollout.Member {
	return rollout.Member{NodeID: nodeID, State: api.RolloutNodeSkipped, Message: "no longer selected"}
}

// planDeployCancellations returns the nodes whose unacked deploy should be canceled.
func (p *planner) planDeployCancellations() (nodes []appNode) {
	latest := p.next
	if latest.ID == "" {
		latest = p.stable
	}
	if latest.ID == "" || p.fleetPaused && latest.Restored && latest.State != api.RolloutCanceled {
		return nil
	}
	for _, n := range p.nodes {
		canceled := latest.State == api.RolloutCanceled && n.deployingRevision == latest.Version
		if n.unacked && (canceled || !n.Online && latest.Placement.Node != n.ID) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// describeDrift summarizes how the nodes differ from the stable placement.
func (p *planner) describeDrift(changes []change) (drift string) {
	if p.stable.ID == "" || p.next.Open() || p.stopped {
		return ""
	}
	count := 0
	for i, c := range changes {
		ineligible := c.action == "" && p.stableDecisions[i].Matches && p.stable.Placement.Count == 0 &&
			c.Availability == api.Schedulable
		if !ineligible && (c.action == "" || c.action == api.PlacementKeep || c.ready || c.commandPending) {
			continue
		}
		if count++; count == 1 {
			drift = c.Name + ": " + c.reason
		}
	}
	switch want := p.stable.Placement.Count; {
	case p.selectedCount < want:
		drift = fmt.Sprintf("only %d of %d nodes could be selected", p.selectedCount, want)
	case count == 0:
		return ""
	case count > 1:
		drift = fmt.Sprintf("%d nodes are not up to date, such as %s", count, drift)
	default:
		drift = "not up to date on " + drift
	}
	return fmt.Sprintf("%s; see `beckon app placement %s`", drift, p.name)
}
