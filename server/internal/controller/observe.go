package controller

import (
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/ingress"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/scheduler"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// fleet is a snapshot of active nodes, sorted by name.
type fleet struct {
	ids        []string // limits the snapshot to these nodes, if set
	nodes      []scheduler.Node
	unreported map[string]bool // IDs of nodes that have not reported their apps since a server restore
}

// loadFleet loads the nodes with the given IDs, or all nodes if there are none.
func (c *Controller) loadFleet(tx *store.Tx, ids ...string) (f fleet, err error) {
	if f.nodes, err = c.cfg.Nodes.SchedulerNodes(tx, ids...); err != nil {
		return f, err
	}
	markLost(f.nodes, c.cfg.RescheduleAfter)
	f.ids, f.unreported = ids, map[string]bool{}
	var id string
	err = scanEach(tx, `SELECT node_id FROM unreported_nodes WHERE TRUE`, nil, ids,
		[]any{&id}, func() { f.unreported[id] = true })
	return f, err
}

// scanEach runs a query, limited to the given node IDs if there are any, and calls
// fn after scanning each row into dest.
func scanEach(tx *store.Tx, query string, args []any, nodeIDs []string, dest []any, fn func()) error {
	query += store.AndIn(&args, "node_id", nodeIDs)
	rows, err := tx.Query(query, args...)
	if err != nil {
		return fmt.Errorf("read node state: %w", err)
	}
	defer rows.Close()
	for rows.Next() {
		if err := rows.Scan(dest...); err != nil {
			return fmt.Errorf("read node state: %w", err)
		}
		fn()
	}
	return rows.Err()
}

// Nodes that go offline within outageWindow of each other count as one outage.
const outageWindow = 2 * time.Minute

// markLost marks the nodes that have been offline long enough for their apps to
// be rescheduled. A group of two or more nodes that went offline together is not
// marked if it is at least as large as the number of nodes still online, because the
// fault is then probably on the server's side.
func markLost(nodes []scheduler.Node, after time.Duration) {
	var offlineSince []time.Time
	for _, n := range nodes {
		if !n.Online {
			offlineSince = append(offlineSince, n.LastSeen)
		}
	}
	slices.SortFunc(offlineSince, time.Time.Compare)
	for i, n := range nodes {
		if !n.Online && n.OfflineFor >= after {
			from, _ := slices.BinarySearchFunc(offlineSince, n.LastSeen.Add(-outageWindow), time.Time.Compare)
			to, _ := slices.BinarySearchFunc(offlineSince, n.LastSeen.Add(outageWindow), time.Time.Compare)
			nodes[i].Lost = to-from < max(2, len(nodes)-len(offlineSince))
		}
	}
}

// observed is the observed state of one app on one node.
type observed struct {
	// The deployment that is present, if any.
	deploymentID string
	revision     int64
	state        api.DeploymentState
	stopped      bool   // an operator stopped some or all services
	nodeValues   string // node name, ID and labels passed to the app as variables, in JSON
	adopted      bool   // it was an orphan until an operator adopted it

	// The newest deploy in progress, if any.
	deployingID       string
	deployingRevision int64
	unacked           bool // the agent has not yet acknowledged the deploy command

	// An orphan is a deployment that the node reports but the server has no record
	// of.
	orphan         bool
	orphanRevision int64
	hasVolumes     bool
	hostAccess     bool // the orphan or a volume involves host access, so only admins may deploy over it

	commandPending     bool // a command for the app is unfinished
	removeFailed       bool // a removal failed within the last minRetryDelay
	failures           int  // failed deploys of the stable revision (see the package doc)
	failedAt           time.Time
	failureSkipped     bool // an operator resumed the rollout with --skip-failed
	adoptedAfterStable bool // an orphan was adopted after the stable revision was created

	oldestVolumeID string
}

func (o observed) hasApp() bool { return o.deploymentID != "" || o.deployingID != "" }

// observations holds the state of an app by node ID.
type observations map[string]*observed

func (all observations) forNode(nodeID string) *observed {
	if all[nodeID] == nil {
		all[nodeID] = &observed{}
	}
	return all[nodeID]
}

// observe loads an app's deployments, orphans and volumes on the nodes with the
// given IDs, or on all nodes if there are none.
func observe(tx *store.Tx, appName string, ids ...string) (observations, error) {
	all, args := observations{}, []any{appName}
	var (
		nodeID, id, commandID, values string
		number                        int64
		state                         api.DeploymentState
		incomplete, hostAccess        bool
	)
	err := scanEach(tx, `
		SELECT node_id, id, command_id, node_values, revision, state, ready < desired
		FROM deployments d WHERE app = $1 AND `+deployment.IsActive, args, ids,
		[]any{&nodeID, &id, &commandID, &values, &number, &state, &incomplete}, func() {
			switch o := all.forNode(nodeID); {
			case !state.Settled() && id > o.deployingID:
				o.deployingID, o.deployingRevision, o.unacked = id, number, state == api.DeploymentWaiting
			case state.Settled() && id > o.deploymentID:
				o.deploymentID, o.revision, o.state, o.nodeValues = id, number, state, values
				o.stopped = state == api.DeploymentStopped || state == api.DeploymentRunning && incomplete
				o.adopted = commandID == ""
			}
		})
	if err != nil {
		return nil, err
	}
	err = scanEach(tx, `SELECT node_id, revision, host_access FROM orphans WHERE app = $1`, args, ids,
		[]any{&nodeID, &number, &hostAccess}, func() {
			o := all.forNode(nodeID)
			o.orphan, o.orphanRevision, o.hostAccess = true, number, o.hostAccess || hostAccess
		})
	if err != nil {
		return nil, err
	}
	return all, scanEach(tx, `SELECT node_id, id, host_access FROM volumes WHERE app = $1`, args, ids,
		[]any{&nodeID, &id, &hostAccess}, func() {
			o := all.forNode(nodeID)
			if !o.hasVolumes || id < o.oldestVolumeID {
				o.oldestVolumeID = id
			}
			o.hasVolumes, o.hostAccess = true, o.hostAccess || hostAccess
		})
}

// observeWithAttempts is like observe, but also loads the app's unfinished
// commands, failed deploys and removals, and adopted orphans.
func observeWithAttempts(tx *store.Tx, d desired, ids ...string) (observations, error) {
	all, err := observe(tx, d.name, ids...)
	if err != nil {
		return nil, err
	}
	var nodeID string
	var at int64
	// Appending '' to app makes the database use the index of unfinished commands,
	// instead of scanning the app's whole command history.
	err = scanEach(tx, `
		SELECT node_id FROM commands WHERE state IN ('queued', 'delivered', 'acked') AND app || '' = $1`,
		[]any{d.name}, ids, []any{&nodeID}, func() { all.forNode(nodeID).commandPending = true })
	if err != nil {
		return nil, err
	}
	err = scanEach(tx, `
		SELECT node_id FROM commands
		WHERE kind = 'remove' AND state <> 'expired' AND app = $1 AND ended_at > $2
			AND seq > (SELECT MAX(d.seq) FROM deployments d
				WHERE d.app = $1 AND d.node_id = commands.node_id AND `+deployment.IsActive+`)`,
		[]any{d.name, tx.Now.Add(-minRetryDelay).UnixMilli()}, ids,
		[]any{&nodeID}, func() { all.forNode(nodeID).removeFailed = true })
	if err != nil {
		return nil, err
	}
	// Include adopted deployments that an incomplete rollout has since replaced.
	err = scanEach(tx, `
		SELECT node_id FROM deployments
		WHERE command_id = '' AND app_id = $1 AND created_at >= $2 AND state <> 'removed'`,
		[]any{d.id, d.stable.revision.CreatedAt.UnixMilli()}, ids,
		[]any{&nodeID}, func() { all.forNode(nodeID).adoptedAfterStable = true })
	if err != nil {
		return nil, err
	}
	var failureSkipped bool
	return all, scanEach(tx, `
		SELECT node_id, updated_at, EXISTS (
			SELECT 1 FROM rollouts r JOIN rollout_nodes m ON m.rollout_id = r.id
			WHERE r.version_id = $1 AND m.node_id = deployments.node_id AND m.ignored)
		FROM deployments
		WHERE revision_id = $1 AND (state = 'failed' OR state = 'removed' AND NOT ran)`,
		[]any{d.stable.VersionID}, ids, []any{&nodeID, &at, &failureSkipped}, func() {
			o := all.forNode(nodeID)
			o.failureSkipped = failureSkipped
			o.failures, o.failedAt = o.failures+1, time.UnixMilli(max(at, o.failedAt.UnixMilli()))
		})
}

// appNode is a node together with the state of one app on it.
type appNode struct {
	scheduler.Node
	observed
	unreported   bool                 // the node has not reported its apps since a server restore
	rolloutState api.RolloutNodeState // the node's state in the app's unfinished rollout, if any
}

func (n appNode) row() node.Row {
	return node.Row{ID: n.ID, Name: n.Name, Status: api.StatusActive, Labels: n.Labels, Tier: n.Tier}
}

// appNodes combines the fleet with an app's state. If any placements are given, it
// omits the nodes that match none of them and have no observed state for the app.
func (f fleet) appNodes(all observations, placements ...api.Placement) (nodes []appNode) {
	for i := range f.nodes {
		n := &f.nodes[i]
		matches := func(p api.Placement) bool { return matchesPlacement(n, p) }
		if all[n.ID] != nil || len(placements) == 0 || slices.ContainsFunc(placements, matches) {
			nodes = append(nodes, appNode{Node: *n, observed: *all.forNode(n.ID), unreported: f.unreported[n.ID]})
		}
	}
	return nodes
}

func matchesPlacement(n *scheduler.Node, p api.Placement) bool {
	return p.Node == n.ID || p.Node == "" && !p.IsEmpty() && node.Row{Labels: n.Labels}.HasLabels(p.Labels)
}

// addLoad fills in each node's app count, reserved resources and system ports
// (those that ingress and the mesh listen on).
func addLoad(tx *store.Tx, nodes []appNode) error {
	type reservation struct {
		cpuCores float64
		memBytes int64
		ports    []api.Port
	}
	var nodeID, revisionID string
	var spec api.AppSpec
	reserved := map[string]reservation{} // by revision ID
	err := scanEach(tx, `
		SELECT id, spec FROM revisions
		WHERE id IN (SELECT revision_id FROM deployments d WHERE `+deployment.IsActive+`)`, nil, nil,
		[]any{&revisionID, store.JSON(&spec)}, func() {
			cpuCores, memBytes := scheduler.Reservation(spec)
			reserved[revisionID] = reservation{cpuCores, memBytes, scheduler.FixedPorts(spec)}
			spec = api.AppSpec{}
		})
	if err != nil {
		return err
	}
	systemPorts, err := ingress.ReservedPorts(tx)
	if err != nil {
		return err
	}
	byID := make(map[string]*appNode, len(nodes))
	for i := range nodes {
		nodes[i].SystemPorts = systemPorts[nodes[i].ID]
		byID[nodes[i].ID] = &nodes[i]
	}
	return scanEach(tx, `
		SELECT node_id, MAX(revision_id) FROM deployments d WHERE `+deployment.IsActive+`
		GROUP BY app, node_id`, nil, nil, []any{&nodeID, &revisionID}, func() {
		if n := byID[nodeID]; n != nil {
			n.AppCount++
			n.ReservedCPU += reserved[revisionID].cpuCores
			n.ReservedMem += reserved[revisionID].memBytes
			n.ReservedPorts = append(n.ReservedPorts, reserved[revisionID].ports...)
		}
	})
}
