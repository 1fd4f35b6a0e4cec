package deployment

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Summary describes an app across all its nodes.
type Summary struct {
	Status     api.AppStatus
	HostAccess bool // a revision with host access may be running
}

// statusRow is the part of a deployment that contributes to a [Summary].
type statusRow struct {
	appName, nodeName, message      string
	state                           api.DeploymentState
	revision                        int64
	ready, desired                  int
	hostAccess, nodeActive, offline bool

	// failedOnFormerNode means that the deploy failed on a node that has since been
	// drained or relabeled, or has had the app removed.
	failedOnFormerNode bool
}

// Summaries summarizes the named apps, or all apps if names is nil, with one
// query. Apps that no node has are omitted. The result is cached and must not be
// modified.
func Summaries(tx *store.Tx, names []string) (map[string]Summary, error) {
	return store.Cached(tx, "summaries of apps "+strings.Join(names, " "), func() (map[string]Summary, error) {
		return querySummaries(tx, names)
	})
}

func querySummaries(tx *store.Tx, names []string) (map[string]Summary, error) {
	var filter store.Filter
	filter.In("a.name", names)
	clause, args := filter.Clause(`
		AND (` + IsActive + ` OR d.state = 'failed' AND d.revision = a.revision AND NOT EXISTS (
			SELECT 1 FROM deployments retry
			WHERE retry.revision_id = d.revision_id AND retry.node_id = d.node_id AND retry.id > d.id))
		ORDER BY d.id`)
	rows, err := tx.Query(`
		SELECT a.name, n.name, d.message, d.state, d.revision, d.ready, d.desired, d.host_access,
			n.status = 'active', `+IsOffline+`,
			CASE WHEN d.state = 'failed' THEN n.labels ELSE '{}' END,
			CASE WHEN d.state = 'failed' THEN a.placement ELSE '{}' END,
			CASE WHEN d.state = 'failed' THEN n.availability = 'draining' OR EXISTS (
				SELECT 1 FROM deployments gone
				WHERE gone.app_id = d.app_id AND gone.node_id = d.node_id
					AND gone.state = 'removed' AND gone.updated_at > d.updated_at) ELSE FALSE END`+
		fromDeployments+`JOIN apps a ON a.id = d.app_id `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("summarize deployments: %w", err)
	}
	byApp := map[string][]statusRow{}
	_, err = store.Collect(rows, func(row store.Scanner) (r statusRow, err error) {
		var n node.Row
		var placement api.Placement
		err = row.Scan(&r.appName, &r.nodeName, &r.message, &r.state, &r.revision, &r.ready,
			&r.desired, &r.hostAccess, &r.nodeActive, &r.offline,
			store.JSON(&n.Labels), store.JSON(&placement), &r.failedOnFormerNode)
		r.failedOnFormerNode = r.failedOnFormerNode || !n.HasLabels(placement.Labels)
		byApp[r.appName] = append(byApp[r.appName], r)
		return r, err
	})
	summaries := map[string]Summary{}
	for name, rows := range byApp {
		summaries[name] = summarize(rows)
	}
	return summaries, err
}

func summarize(rows []statusRow) (s Summary) {
	// Nodes that were removed matter only if the app has no others.
	if slices.ContainsFunc(rows, func(r statusRow) bool { return r.nodeActive }) {
		rows = slices.DeleteFunc(rows, func(r statusRow) bool { return !r.nodeActive })
	}
	current := map[string]statusRow{} // by node
	deploying, worst := false, 0
	for _, r := range rows {
		deploying = deploying || !r.state.Settled()
		s.HostAccess = s.HostAccess || r.hostAccess && r.nodeActive && r.state != api.DeploymentFailed
		if previous := current[r.nodeName].state; Live(r.state) ||
			!Live(previous) && previous != api.DeploymentUnknown {
			current[r.nodeName] = r
		}
		if severity, message := r.problem(); severity > worst {
			worst, s.Status.Message = severity, message
		}
	}
	// A node that no longer has the app is not counted either, but its failed deploy
	// can still provide the status message.
	if slices.ContainsFunc(rows, func(r statusRow) bool { return Live(r.state) }) {
		maps.DeleteFunc(current, func(_ string, r statusRow) bool { return r.failedOnFormerNode })
	}
	nodes := map[api.DeploymentState]int{}
	for _, r := range current {
		if r.offline && Live(r.state) {
			r.state = api.DeploymentUnknown
		}
		if Live(r.state) {
			s.Status.Ready += r.ready
		}
		s.Status.Desired += r.desired
		nodes[r.state]++
	}
	s.Status.Nodes, s.Status.FallbackRevision = len(current), fallbackRevision(rows)
	switch all := len(current); {
	case deploying:
		s.Status.State = api.AppDeploying
	case nodes[api.DeploymentStopped] == all:
		s.Status.State = api.AppStopped
	case nodes[api.DeploymentRunning] == all && s.Status.Desired == 0:
		s.Status.State = api.AppCompleted
	case nodes[api.DeploymentRunning]+nodes[api.DeploymentStopped] == all:
		s.Status.State = api.AppRunning
	case nodes[api.DeploymentUnknown] == all:
		s.Status.State = api.AppUnknown
	case nodes[api.DeploymentFailed] == all:
		s.Status.State = api.AppFailed
	default:
		s.Status.State = api.AppDegraded
	}
	return s
}

// fallbackRevision returns the newest active revision if a later one has failed,
// and otherwise 0.
func fallbackRevision(rows []statusRow) int64 {
	var active, failed int64
	for _, r := range rows {
		if r.state == api.DeploymentFailed {
			failed = max(failed, r.revision)
		} else {
			active = max(active, r.revision)
		}
	}
	if failed > active {
		return active
	}
	return 0
}

// problem describes what is wrong with a deployment. The severity is 0 if
// there is no problem, and higher for more important problems.
func (r statusRow) problem() (severity int, message string) {
	firstLine, _, _ := strings.Cut(r.message, "\n")
	switch {
	case r.state == api.DeploymentFailed:
		firstLine = strings.TrimPrefix(firstLine, fmt.Sprintf("revision %d of %s failed: ", r.revision, r.appName))
		return 1, fmt.Sprintf("revision %d failed on %s: %s", r.revision, r.nodeName, firstLine)
	case r.offline && r.nodeActive:
		return 2, fmt.Sprintf("node %s is offline", r.nodeName)
	case r.state == api.DeploymentDegraded, r.state == api.DeploymentUnknown:
		return 3, r.nodeName + ": " + cmp.Or(firstLine, string(r.state))
	}
	return 0, ""
}
