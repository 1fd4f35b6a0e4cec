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

// Summaries returns a map from app name to summary for the named apps, or for all
// apps if names is nil. Apps that are not deployed on any node are omitted.
func Summaries(tx *store.Tx, names []string) (map[string]Summary, error) {
	load := func(tx *store.Tx) (*fleetStatus, error) { return loadStatus(tx, names) }
	wanted, summaries := map[string]bool{}, map[string]Summary{}
	for _, name := range names {
		wanted[name] = true
	}
	return summaries, statusSummary.Read(tx, load, func(f *fleetStatus) {
		for _, a := range f.apps {
			if a.name != "" && (names == nil || wanted[a.name]) {
				summaries[a.name] = a.summary()
			}
		}
	})
}

// CountActive counts the deployments that are in progress or present, by state.
func CountActive(tx *store.Tx) (counts map[api.DeploymentState]int, err error) {
	err = statusSummary.Read(tx, loadAllStatus, func(f *fleetStatus) { counts = maps.Clone(f.active) })
	return counts, err
}

// statusSummary caches the status of all apps in memory, and is updated incrementally.
var statusSummary = store.NewSummary(loadAllStatus, updateStatus, store.Nodes, store.Deployments, store.Apps)

func loadAllStatus(tx *store.Tx) (*fleetStatus, error) { return loadStatus(tx, nil) }

// loadStatus loads the named apps, or all apps if there are no names.
func loadStatus(tx *store.Tx, names []string) (*fleetStatus, error) {
	rows, err := queryStatus(tx, "a.name", names)
	f := &fleetStatus{apps: map[string]*appStatus{}, active: counts[api.DeploymentState]{}}
	f.add(rows)
	return f, err
}

func updateStatus(tx *store.Tx, f *fleetStatus, table store.Table, ids []string) error {
	column, remove := "d.node_id", f.removeNode
	if table == store.Apps {
		column, remove = "d.app_id", f.removeApp
	}
	rows, err := queryStatus(tx, column, ids)
	if err != nil {
		return err
	}
	for _, id := range ids {
		remove(id)
	}
	f.add(rows)
	return nil
}

// statusRow is the part of a deployment that contributes to a [Summary].
type statusRow struct {
	id, appID, nodeID               string
	appName                         string // empty if the app was deleted
	nodeName, message               string
	state                           api.DeploymentState
	revision                        int64
	ready, desired                  int
	hostAccess, nodeActive, offline bool

	// failedOnFormerNode means that the deploy failed on a node that has since been
	// drained or relabeled, or has had the app removed.
	failedOnFormerNode bool
}

// queryStatus returns the active deployments, and the failed ones of each app's
// latest revision that were not retried, oldest first. If values is not empty, it
// returns only the rows whose column has one of those values.
func queryStatus(tx *store.Tx, column string, values []string) ([]statusRow, error) {
	var filter store.Filter
	filter.In(column, values)
	clause, args := filter.Clause(`
		AND (` + IsActive + ` OR d.state = 'failed' AND d.revision = a.revision AND NOT EXISTS (
			SELECT 1 FROM deployments retry
			WHERE retry.revision_id = d.revision_id AND retry.node_id = d.node_id AND retry.id > d.id))`)
	rows, err := tx.Query(`
		SELECT d.id, d.app_id, d.node_id, COALESCE(a.name, ''), n.name, d.message, d.state, d.revision,
			d.ready, d.desired, d.host_access, n.status = 'active', `+IsOffline+`,
			CASE WHEN d.state = 'failed' THEN n.labels ELSE '' END,
			CASE WHEN d.state = 'failed' THEN a.placement ELSE '' END,
			CASE WHEN d.state = 'failed' THEN n.availability = 'draining' OR EXISTS (
				SELECT 1 FROM deployments gone
				WHERE gone.app_id = d.app_id AND gone.node_id = d.node_id
					AND gone.state = 'removed' AND gone.updated_at > d.updated_at) ELSE FALSE END`+
		fromDeployments+`LEFT JOIN apps a ON a.id = d.app_id `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("summarize deployments: %w", err)
	}
	found, err := store.Collect(rows, func(row store.Scanner) (r statusRow, err error) {
		var n node.Row
		var placement api.Placement
		err = row.Scan(&r.id, &r.appID, &r.nodeID, &r.appName, &r.nodeName, &r.message, &r.state,
			&r.revision, &r.ready, &r.desired, &r.hostAccess, &r.nodeActive, &r.offline,
			store.JSON(&n.Labels), store.JSON(&placement), &r.failedOnFormerNode)
		r.failedOnFormerNode = r.failedOnFormerNode || !n.HasLabels(placement.Labels)
		return r, err
	})
	slices.SortFunc(found, func(a, b statusRow) int { return cmp.Compare(a.id, b.id) })
	return found, err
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
