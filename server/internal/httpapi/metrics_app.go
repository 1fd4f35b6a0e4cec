package httpapi

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/app"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/metric"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/volume"
)

// collectApps adds app states, rollouts, routes and the number of orphans
// (deployments found on nodes that the server has no record of).
func collectApps(tx *store.Tx, snapshot *metric.Snapshot) error {
	states, err := app.States(tx)
	if err != nil {
		return err
	}
	for name, state := range states {
		snapshot.Add(metric.AppState, 1, name, string(state))
	}
	if err := collectRollouts(tx, snapshot); err != nil {
		return err
	}
	if err := collectRoutes(tx, snapshot); err != nil {
		return err
	}
	if err := collectDatabases(tx, snapshot); err != nil {
		return err
	}
	orphans, err := app.CountOrphans(tx)
	snapshot.Add(metric.Orphans, float64(orphans))
	return err
}

func collectVolumes(tx *store.Tx, snapshot *metric.Snapshot) error {
	usage, err := volume.ListUsage(tx)
	for _, u := range usage {
		snapshot.Add(metric.AppVolumes, u.Bytes, u.App, u.Node)
	}
	return err
}

func collectRollouts(tx *store.Tx, snapshot *metric.Snapshot) error {
	openRollouts, err := rollout.ListOpen(tx)
	if err != nil {
		return err
	}
	// Rollouts of agent upgrades have no app. They share the app label "(agent)",
	// which cannot collide with an app name. counts is keyed by app and node state.
	paused, counts := map[string]bool{}, map[[2]string]int{}
	for _, r := range openRollouts {
		status, err := r.Describe(tx)
		if err != nil {
			return err
		}
		app := cmp.Or(r.Subject, "(agent)")
		paused[app] = paused[app] || r.State == api.RolloutPaused
		for state, count := range status.Counts {
			counts[[2]string{app, string(state)}] += count
		}
	}
	for app, isPaused := range paused {
		snapshot.Add(metric.RolloutPaused, boolToFloat(isPaused), app)
	}
	for labels, count := range counts {
		snapshot.Add(metric.RolloutNodes, float64(count), labels[:]...)
	}
	return nil
}

// collectDeployments adds the metrics of a node's active deployments.
func collectDeployments(snapshot *metric.Snapshot, n api.Node, active []deployment.Row) {
	type key struct {
		app   string
		state api.DeploymentState
	}
	counts := map[key]int{}
	for _, d := range active {
		counts[key{d.App, d.State}]++
		if deployment.Live(d.State) {
			collectReadiness(snapshot, n, d)
			collectUsage(snapshot, n, d)
		}
	}
	for k, count := range counts {
		snapshot.Add(metric.Deployments, float64(count), k.app, n.Name, string(k.state))
	}
}

func collectReadiness(snapshot *metric.Snapshot, n api.Node, d deployment.Row) {
	ready, desired := map[string]float64{}, map[string]float64{}
	for _, i := range d.Instances {
		ready[i.Service] += boolToFloat(i.Ready() && n.Presence != api.Offline)
		desired[i.Service] += boolToFloat(i.State != api.InstanceCompleted && i.State != api.InstanceStopped)
	}
	for _, service := range d.Services {
		snapshot.Add(metric.AppReady, ready[service], d.App, n.Name, service)
		snapshot.Add(metric.AppDesired, desired[service], d.App, n.Name, service)
	}
}

// collectUsage adds resource usage. It skips unknown services and duplicates, so
// that a node can neither invent labels nor make the scrape fail.
func collectUsage(snapshot *metric.Snapshot, n api.Node, d deployment.Row) {
	if n.Metrics == nil || !n.Metrics.Current {
		return
	}
	seen := map[[4]string]bool{}
	for _, i := range n.Metrics.Instances {
		labels := [4]string{d.App, n.Name, i.Service, strconv.Itoa(i.Replica)}
		known := slices.Contains(d.Services, i.Service) && i.Replica >= 1 && i.Replica <= api.MaxInstances
		if i.DeploymentID != d.ID || !known || seen[labels] {
			continue
		}
		seen[labels] = true
		metric.AddOptional(snapshot, metric.AppCPU, i.CPUCores, labels[:]...)
		metric.AddOptional(snapshot, metric.AppMemory, i.MemBytes, labels[:]...)
		metric.AddOptional(snapshot, metric.AppRestarts, i.Restarts, labels[:]...)
	}
}
