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
	reasonOrphan     = "has an orphan of the app, which is never changed automatically; see `beckon orphan list`"
	reasonHostAccess = "has data from a deployment with host access; deploy the app with an admin token"
	reasonUnreported = "waiting for the node to report its apps after the restore"
	reasonUnmanaged  = "the placement is not enforced until the app is deployed again"
	reasonHeld       = "waiting for `beckon fleet resume`"
)

// schedule returns the scheduler's decision for each host.
func (t target) schedule(hosts []host) []scheduler.Decision {
	if t.Placement.IsEmpty() {
		return make([]scheduler.Decision, len(hosts))
	}
	app, nodes := t.schedulerApp(), make([]scheduler.Node, len(hosts))
	for i, h := range hosts {
		// A node that an open rollout has chosen keeps its place.
		chosen := t.Open() && t.Placement.Count > 0 && h.Online &&
			(h.member == api.RolloutNodePending || h.member == api.RolloutNodeFailed)
		nodes[i] = h.Node
		nodes[i].HasApp, nodes[i].HasVolumes = h.hasApp() || h.orphan || chosen, h.volumes
		nodes[i].OldestVolumeID = h.oldestVolumeID
		if h.ID == t.Placement.Node {
			app.Placement.Node = h.Name // for readable reasons
		}
	}
	return scheduler.Schedule(app, nodes)
}

// change is the plan for one app on one node.
type change struct {
	*host
	action    api.PlacementAction // empty if the node neither has nor gets the app
	reason    string
	selected  bool
	want      int64   // desired revision, if any
	ready     bool    // convergence may carry out the action now
	replacers []*host // healthy copies that a removal relies on
}

func (c change) wait(reason string) change {
	c.reason, c.ready = reason, false
	return c
}

func (c change) as(action api.PlacementAction, reason string) change {
	c.action = action
	return c.wait(reason)
}

func (c change) deploys() bool {
	return c.action == api.PlacementAdd || c.action == api.PlacementUpdate
}

// planner compares an app's desired state with its hosts. It does no I/O.
type planner struct {
	desired
	hosts            []host
	byStable, byNext []scheduler.Decision
	selected         int     // hosts that the stable placement selects
	healthy          []*host // those of them that are up to date and running
	failed           []*host // those of them whose failed update counts toward max_failures
}

func newPlanner(d desired, hosts []host) *planner {
	p := &planner{desired: d, hosts: hosts, byStable: d.stable.schedule(hosts), byNext: d.next.schedule(hosts)}
	for i, h := range hosts {
		if !p.byStable[i].Selected {
			continue
		}
		p.selected++
		if p.behind(&h) && h.failures > 0 && !h.skipped {
			p.failed = append(p.failed, &hosts[i])
		}
		if h.Online && h.state == api.DeploymentRunning && !h.stopped && !h.busy && !h.unreported &&
			!p.outdated(&h) {
			p.healthy = append(p.healthy, &hosts[i])
		}
	}
	return p
}

// plan returns one change for each host.
func (p *planner) plan() []change {
	changes := make([]change, len(p.hosts))
	for i := range p.hosts {
		changes[i] = p.postpone(p.goal(&p.hosts[i], p.byStable[i], p.byNext[i]))
	}
	return changes
}

// goal decides what should happen on a host, now or later.
func (p *planner) goal(h *host, stable, next scheduler.Decision) change {
	c := change{host: h, reason: stable.Reason, selected: stable.Selected}
	if stable.Selected {
		c.want = p.stable.Version
	} else if p.stable.ID == "" {
		c.reason = next.Reason
	}
	rolling := p.next.State == api.RolloutRunning || p.next.Held()
	touched := h.hasApp() && max(h.revision, h.deployingRevision) > p.stable.Version
	switch {
	case h.orphan:
		return c.as(api.PlacementBlocked, reasonOrphan)
	case p.removing:
		if c.reason = "the app is being removed"; h.hasApp() {
			c.action, c.ready = api.PlacementRemove, true
		}
		return c
	case p.stable.ID == "" && p.next.ID == "":
		if c.reason = reasonUnmanaged; h.hasApp() {
			c.action, c.selected = api.PlacementKeep, true
		}
		return c
	case next.Selected && (rolling || !stable.Selected && (p.next.Open() || touched)):
		return p.leaveToRollout(c, next)
	case stable.Blocked:
		// An app that cannot leave a draining node still gets its updates.
		if update := p.postpone(p.catchUp(c, stable)); update.ready {
			return update
		}
		return c.as(api.PlacementBlocked, stable.Reason)
	case stable.Selected:
		return p.catchUp(c, stable)
	case h.hasApp():
		return p.evict(c, stable, next)
	}
	return c
}

// leaveToRollout describes a host that only the latest rollout may change.
func (p *planner) leaveToRollout(c change, next scheduler.Decision) change {
	c.selected, c.want = true, p.next.Version
	reason := fmt.Sprintf("%s; the rollout of revision %d is %s", next.Reason, c.want, p.next.State)
	switch {
	case next.Blocked:
		return c.as(api.PlacementBlocked, next.Reason)
	case c.revision == c.want || !p.next.Open():
		return c.as(api.PlacementKeep, reason)
	case c.deploymentID == "":
		return c.as(api.PlacementAdd, reason)
	}
	return c.as(api.PlacementUpdate, reason)
}

// behind reports whether h has a revision older than the stable one.
func (p *planner) behind(h *host) bool { return h.deploymentID != "" && h.revision < p.stable.Version }

// outdated reports whether h needs a deploy of the stable revision. A newer
// revision is replaced only if it was rolled back.
func (p *planner) outdated(h *host) bool {
	if h.revision != p.stable.Version {
		return h.revision < p.stable.Version || p.reverts(p.stable.Undoes, h.revision)
	}
	if h.adopted { // its values are unknown
		return false
	}
	var have map[string]string
	want, err := p.stable.revision.Redacted.NodeValues(h.ID, h.Name, h.Labels)
	return err == nil && len(want) > 0 &&
		(json.Unmarshal([]byte(h.nodeValues), &have) != nil || !maps.Equal(have, want))
}

// catchUp plans for a host that the stable placement selects.
func (p *planner) catchUp(c change, stable scheduler.Decision) change {
	switch {
	case !p.outdated(c.host):
		return c.as(api.PlacementKeep, stable.Reason)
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
		return c.wait(stable.Reason)
	case c.hostAccess && !p.stable.Admin:
		return c.wait(reasonHostAccess)
	case p.stopped || c.stopped:
		return c.wait("an operator stopped the app; waiting for `beckon app start`")
	case p.next.State == api.RolloutRunning:
		return c.wait("waiting for the running rollout")
	case c.state == api.DeploymentUnknown:
		return c.wait("waiting for the node to report the app's state")
	case c.failures > 0 && p.now.Before(retryAt):
		return c.wait(fmt.Sprintf("revision %d failed; retrying at %s", c.want, retryAt.UTC().Format(time.RFC3339)))
	case c.failures == 0 && p.behind(c.host) && len(p.failed) >= max(p.stable.Policy.MaxFailures, 1):
		// A node without the app has nothing to lose, and may be needed for a failover.
		return c.wait(fmt.Sprintf("waiting for revision %d to succeed on %s (max_failures is %d)",
			c.want, p.failed[0].Name, p.stable.Policy.MaxFailures))
	}
	c.ready = true
	return c
}

// evict plans for a host that has the app but is not selected.
func (p *planner) evict(c change, stable, next scheduler.Decision) change {
	switch {
	case p.stable.ID == "" && (next.Matches || c.revision != p.next.Version):
		return c.as(api.PlacementBlocked, c.reason+"; waiting for a rollout of the app to complete")
	case c.adoptedLater:
		return c.as(api.PlacementBlocked, "adopted after the last deploy; "+reasonUnmanaged)
	case !stable.Matches && c.revision != p.next.Version && c.Availability != api.Draining &&
		matchesPlacement(&c.Node, p.canceled[c.revision]):
		return c.as(api.PlacementKeep, fmt.Sprintf("the rollout of revision %d was canceled", c.revision))
	}
	// A node that still matches is draining or surplus, and must be replaced. One
	// that an operator relabeled waits only for the replacements that are possible.
	needed := min(p.stable.Placement.Count, p.selected)
	if stable.Matches {
		needed = max(p.stable.Placement.Count, 1)
	}
	c.action = api.PlacementRemove
	if p.stable.Placement.Count > 0 && needed > 0 {
		c.action = api.PlacementMove
	}
	switch {
	case len(p.healthy) >= needed:
		c.ready, c.replacers = true, p.healthy[:needed]
		return c
	case p.stopped:
		return c.as(api.PlacementBlocked, c.reason+"; the app is stopped, so nothing can replace this copy")
	case c.action == api.PlacementRemove:
		c.action = api.PlacementBlocked
	}
	return c.wait(c.reason + "; waiting for a healthy copy on another node")
}

// postpone applies the conditions that every automatic change has to meet.
func (p *planner) postpone(c change) change {
	switch {
	case !c.ready:
	case p.held:
		return c.wait(c.reason + "; " + reasonHeld)
	case !c.Online:
		return c.wait(c.reason + "; waiting for the node to come online")
	case c.unreported:
		return c.wait(reasonUnreported)
	case c.busy || c.deployingID != "" || p.operating:
		return c.wait(c.reason + "; a command is in progress")
	case c.deploys():
	case c.Tier != nil && *c.Tier < int(api.TierDeploy):
		return c.as(api.PlacementBlocked, fmt.Sprintf("allows tier %d, which does not permit removing apps", *c.Tier))
	case c.removeFailed:
		return c.wait("the removal did not succeed and will be retried; see `beckon command list`")
	}
	return c
}

// admit returns the state of a host whose update in t's rollout has not begun.
func (t target) admit(h host, d scheduler.Decision, replaceOrphan bool) rollout.Member {
	m := rollout.Member{NodeID: h.ID, State: api.RolloutNodeSkipped}
	switch {
	case !d.Eligible:
		m.Message = d.Reason
	case h.orphan && !replaceOrphan:
		m.Message = reasonOrphan
	case h.hostAccess && !t.Admin:
		m.Message = reasonHostAccess
	case h.unreported && !t.explicit():
		m.State, m.Message = api.RolloutNodeOffline, reasonUnreported
	case !h.Online && t.Placement.Node == "":
		m.State = api.RolloutNodeOffline
	default:
		m.State = api.RolloutNodePending
	}
	return m
}

// memberChange updates a node of a rollout, or adds it if old is the zero value.
type memberChange struct{ old, next rollout.Member }

// planMembers keeps the nodes of the open rollout in step with the fleet.
func (p *planner) planMembers(members map[string]rollout.Member) (changes []memberChange) {
	if !p.next.Open() {
		return nil
	}
	gone := maps.Clone(members)
	for i, h := range p.hosts {
		old, known := members[h.ID]
		delete(gone, h.ID)
		next := old
		switch {
		case old.State == api.RolloutNodeSucceeded || old.State == api.RolloutNodeFailed:
		case old.TaskID == "":
			next = p.next.admit(h, p.byNext[i], known && p.next.explicit())
		case h.Online || p.next.Placement.Node != "":
			next.State = api.RolloutNodeUpdating
		default:
			next.State = api.RolloutNodeOffline
		}
		if next != old && (known || next.State == api.RolloutNodePending && p.next.Undoes == 0) {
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

// planWithdrawals returns the hosts whose unacked deploy should be canceled.
func (p *planner) planWithdrawals() (hosts []host) {
	latest := p.next
	if latest.ID == "" {
		latest = p.stable
	}
	if latest.ID == "" || p.held && latest.Restored && latest.State != api.RolloutCanceled {
		return nil
	}
	for _, h := range p.hosts {
		canceled := latest.State == api.RolloutCanceled && h.deployingRevision == latest.Version
		if h.unacked && (canceled || !h.Online && latest.Placement.Node != h.ID) {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

// describeDrift summarizes how the hosts differ from the stable placement.
func (p *planner) describeDrift(changes []change) (drift string) {
	if p.stable.ID == "" || p.next.Open() || p.stopped {
		return ""
	}
	count := 0
	for i, c := range changes {
		ineligible := c.action == "" && p.byStable[i].Matches && p.stable.Placement.Count == 0 &&
			c.Availability == api.Schedulable
		if !ineligible && (c.action == "" || c.action == api.PlacementKeep || c.ready || c.busy) {
			continue
		}
		if count++; count == 1 {
			drift = c.Name + ": " + c.reason
		}
	}
	switch want := p.stable.Placement.Count; {
	case p.selected < want:
		drift = fmt.Sprintf("only %d of %d nodes could be selected", p.selected, want)
	case count == 0:
		return ""
	case count > 1:
		drift = fmt.Sprintf("%d nodes are not up to date, such as %s", count, drift)
	default:
		drift = "not up to date on " + drift
	}
	return fmt.Sprintf("%s; see `beckon app placement %s`", drift, p.name)
}
