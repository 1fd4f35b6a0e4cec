package deployment

import (
	"cmp"
	"slices"

	"github.com/beckon-fleet/beckon/api"
)

// counts is a multiset. It has no entries that are zero.
type counts[K comparable] map[K]int

func (c counts[K]) add(key K, n int) {
	if c[key] += n; c[key] == 0 {
		delete(c, key)
	}
}

// fleetStatus holds the status of apps as sums over their nodes, so that a change
// on one node can be applied without reading the other nodes' deployments.
type fleetStatus struct {
	apps   map[string]*appStatus       // by app ID; omits apps that are on no node
	active counts[api.DeploymentState] // deployments that match IsActive, by state
}

type appStatus struct {
	name            string
	nodes           map[string]*nodeStatus // by node ID
	active, removed tally                  // sums over active nodes, and over all other nodes
}

// add adds deployments to the sums. The rows must be sorted oldest first, and f
// must not already have a status for the same app and node.
func (f *fleetStatus) add(rows []statusRow) {
	groups := map[[2]string][]statusRow{}
	for _, r := range rows {
		key := [2]string{r.appID, r.nodeID}
		groups[key] = append(groups[key], r)
	}
	for _, rows := range groups {
		r := rows[0]
		a := f.apps[r.appID]
		if a == nil {
			a = &appStatus{nodes: map[string]*nodeStatus{}, active: newTally(), removed: newTally()}
			f.apps[r.appID] = a
		}
		a.name, a.nodes[r.nodeID] = r.appName, newNodeStatus(rows)
		f.count(a, a.nodes[r.nodeID], 1)
	}
}

func (f *fleetStatus) removeNode(id string) {
	for appID, a := range f.apps {
		if n := a.nodes[id]; n != nil {
			f.count(a, n, -1)
			if delete(a.nodes, id); len(a.nodes) == 0 {
				delete(f.apps, appID)
			}
		}
	}
}

func (f *fleetStatus) removeApp(id string) {
	if a := f.apps[id]; a != nil {
		for _, n := range a.nodes {
			f.count(a, n, -1)
		}
		delete(f.apps, id)
	}
}

// count adds n to the sums if sign is 1, and subtracts it if sign is -1.
func (f *fleetStatus) count(a *appStatus, n *nodeStatus, sign int) {
	for _, state := range n.activeStates {
		f.active.add(state, sign)
	}
	if n.nodeActive {
		a.active.count(n, sign)
	} else {
		a.removed.count(n, sign)
	}
}

// nodeStatus is the status of one app on one node.
type nodeStatus struct {
	activeStates                   []api.DeploymentState // one per deployment that matches IsActive
	activeRevision, failedRevision int64                 // highest revision among active and failed deployments, or 0
	problem                        *problem              // the most severe problem, if any
	nodeActive, hostAccess         bool

	// These fields describe the node's current deployment: the installed one if
	// there is one (see Live), or else the newest.
	failedOnFormerNode bool
	state              api.DeploymentState
	ready, desired     int
}

type problem struct {
	severity              int
	deploymentID, message string
}

// compareProblems orders problems by descending severity, then oldest first.
func compareProblems(a, b *problem) int {
	return cmp.Or(cmp.Compare(b.severity, a.severity), cmp.Compare(a.deploymentID, b.deploymentID))
}

// newNodeStatus combines the deployments of an app on a node, given oldest first.
func newNodeStatus(rows []statusRow) *nodeStatus {
	n := &nodeStatus{nodeActive: rows[0].nodeActive}
	var current statusRow
	for _, r := range rows {
		if r.state == api.DeploymentFailed {
			n.failedRevision = max(n.failedRevision, r.revision)
		} else {
			n.activeStates, n.activeRevision = append(n.activeStates, r.state), max(n.activeRevision, r.revision)
			n.hostAccess = n.hostAccess || r.hostAccess && r.nodeActive
		}
		if Live(r.state) || !Live(current.state) && current.state != api.DeploymentUnknown {
			current = r
		}
		if severity, message := r.problem(); severity > 0 && (n.problem == nil || severity > n.problem.severity) {
			n.problem = &problem{severity, r.id, message}
		}
	}
	n.state, n.desired, n.failedOnFormerNode = current.state, current.desired, current.failedOnFormerNode
	if Live(n.state) && current.offline {
		n.state = api.DeploymentUnknown
	} else if Live(n.state) {
		n.ready = current.ready
	}
	return n
}

// tally is the sum of an app's status on some nodes.
type tally struct {
	deploying, live                  int           // numbers of deployments in progress and installed
	hostAccess                       int           // number of nodes where the app has host access
	all, current                     nodeCounts    // current omits nodes with failedOnFormerNode
	activeRevisions, failedRevisions counts[int64] // revision number to number of nodes
	problems                         []*problem    // sorted by compareProblems
}

// nodeCounts sums the current deployments of a set of nodes.
type nodeCounts struct {
	nodes, ready, desired int
	states                counts[api.DeploymentState]
}

func newTally() tally {
	return tally{
		all:             nodeCounts{states: counts[api.DeploymentState]{}},
		current:         nodeCounts{states: counts[api.DeploymentState]{}},
		activeRevisions: counts[int64]{}, failedRevisions: counts[int64]{},
	}
}

func (c *nodeCounts) count(n *nodeStatus, sign int) {
	c.nodes, c.ready, c.desired = c.nodes+sign, c.ready+sign*n.ready, c.desired+sign*n.desired
	c.states.add(n.state, sign)
}

func (t *tally) count(n *nodeStatus, sign int) {
	for _, state := range n.activeStates {
		if !state.Settled() {
			t.deploying += sign
		} else if Live(state) {
			t.live += sign
		}
	}
	if n.hostAccess {
		t.hostAccess += sign
	}
	t.all.count(n, sign)
	if !n.failedOnFormerNode {
		t.current.count(n, sign)
	}
	t.activeRevisions.add(n.activeRevision, sign)
	t.failedRevisions.add(n.failedRevision, sign)
	if n.problem == nil {
		return
	}
	if i, _ := slices.BinarySearchFunc(t.problems, n.problem, compareProblems); sign > 0 {
		t.problems = slices.Insert(t.problems, i, n.problem)
	} else {
		t.problems = slices.Delete(t.problems, i, i+1)
	}
}

func (a *appStatus) summary() (s Summary) {
	t := &a.active
	if t.all.nodes == 0 { // nodes that were removed matter only if the app has no others
		t = &a.removed
	}
	// If the app is installed anywhere, do not count nodes where a deploy failed and
	// that should no longer run it. Their failures can still set the status message.
	c := t.all
	if t.live > 0 {
		c = t.current
	}
	s.HostAccess = t.hostAccess > 0
	s.Status.Nodes, s.Status.Ready, s.Status.Desired = c.nodes, c.ready, c.desired
	if len(t.problems) > 0 {
		s.Status.Message = t.problems[0].message
	}
	if active := newest(t.activeRevisions); newest(t.failedRevisions) > active {
		s.Status.FallbackRevision = active
	}
	switch nodes := c.states; {
	case t.deploying > 0:
		s.Status.State = api.AppDeploying
	case nodes[api.DeploymentStopped] == c.nodes:
		s.Status.State = api.AppStopped
	case nodes[api.DeploymentRunning] == c.nodes && c.desired == 0:
		s.Status.State = api.AppCompleted
	case nodes[api.DeploymentRunning]+nodes[api.DeploymentStopped] == c.nodes:
		s.Status.State = api.AppRunning
	case nodes[api.DeploymentUnknown] == c.nodes:
		s.Status.State = api.AppUnknown
	case nodes[api.DeploymentFailed] == c.nodes:
		s.Status.State = api.AppFailed
	default:
		s.Status.State = api.AppDegraded
	}
	return s
}

func newest(revisions counts[int64]) (newest int64) {
	for number := range revisions {
		newest = max(newest, number)
	}
	return newest
}
