package model

import (
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

const (
	errTooParallel  violation = "more than max_parallel nodes were updating"
	errNotConverged violation = "the fleet did not converge"
)

// trackOfflineDuringCommand records whether the machine went offline in the middle of
// a command. It considers only the requests that the server accepted.
func (m *machine) trackOfflineDuringCommand(endpoint string, r *http.Request, res *http.Response) {
	if res.StatusCode != http.StatusOK {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch id := path.Base(path.Dir(r.URL.Path)); endpoint {
	case "heartbeat":
		m.wentOffline, m.lastHeartbeat = m.wentOffline || m.missedHeartbeats(), time.Now()
	case "ack":
		m.wentOffline = m.wentOffline && len(m.unfinished) > 0
		m.unfinished = append(m.unfinished, id)
	case "result":
		m.unfinished = slices.DeleteFunc(m.unfinished, func(other string) bool { return other == id })
	}
}

func (m *machine) missedHeartbeats() bool {
	return time.Since(m.lastHeartbeat) >= api.OfflineAfter(api.HeartbeatInterval)
}

// updating reports whether the engine shows an update in progress: there are
// containers of two revisions, or one that cannot be ready yet.
func (m *machine) updating() bool {
	all := m.containers(fleetApp)
	if len(all) != 1 {
		return len(all) > 1
	}
	return len(all[0].Starts) == 0 || all[0].State.ExitCode == 1 || time.Since(all[0].Starts[0]) < minReady
}

// checkMaxParallel verifies that at most max_parallel nodes are updating. It runs
// after every change to a container. By design, a node that goes offline after
// acknowledging its deploy does not count toward the limit. An update can
// continue after its rollout has ended, so the check uses the highest limit of
// any revision so far.
func (f *fleet) checkMaxParallel() error {
	limit := 0
	for _, r := range f.revisions {
		limit = max(limit, map[string]int{"1": 1, "2": 2, "50%": (len(f.machines) + 1) / 2}[r.policy.MaxParallel])
	}
	var names []string
	for _, m := range f.machines {
		if m.updating() && !m.wentOffline && !m.missedHeartbeats() {
			names = append(names, m.name)
		}
	}
	if len(names) > limit {
		return fmt.Errorf("%w: %v at %s, want at most %d",
			errTooParallel, names, time.Now().UTC().Format(time.TimeOnly), limit)
	}
	return nil
}

// convergeFleet ends the faults and waits until the fleet has converged and its
// containers have stopped changing. It deploys nothing, because a new rollout would
// hide a node that was left behind.
func convergeFleet(f *fleet) (err error) {
	for _, m := range f.machines {
		m.partitioned.Store(false)
		m.crashSince.Store(nil)
	}
	timeout := 6 * time.Minute
	if f.deployFailuresInjected {
		timeout = time.Hour // failed deploys are retried with a backoff
	}
	lastChanges := -1
	for start := time.Now(); time.Since(start) < timeout; time.Sleep(15 * time.Second) {
		rollouts := simfleet.Must(f.Fleet, api.ListRollouts, api.ListRolloutsRequest{App: fleetApp}).Items
		if err := f.unblockRollout(rollouts[0]); err != nil {
			return err
		}
		changes := 0
		for _, m := range f.machines {
			changes += len(m.engine.Actions())
		}
		if err = errors.Join(f.checkOutcome(rollouts), f.checkPlacement(rollouts), f.checkReported()); err != nil {
			continue
		}
		if changes == lastChanges {
			return nil
		}
		lastChanges, err = changes, errors.New("containers keep changing")
	}
	return fmt.Errorf("%w: %w\n%s", errNotConverged, err, f.describePlacement())
}

// unblockRollout cancels or resumes a rollout that cannot finish on its own, as
// an operator would.
func (f *fleet) unblockRollout(latest api.Rollout) error {
	switch r := f.revisions[latest.Revision-1]; {
	case latest.State == api.RolloutRunning && !slices.ContainsFunc(f.machines, r.canRunOn):
		return f.cancelRollout()
	case latest.State == api.RolloutPaused && !r.broken:
		return f.resumeRollout(false)
	}
	return nil
}

// checkOutcome verifies the states of the rollouts, which are listed newest first.
func (f *fleet) checkOutcome(rollouts []api.Rollout) error {
	for _, r := range rollouts {
		broken := f.revisions[r.Revision-1].broken
		if r.State == api.RolloutRunning || r.State == api.RolloutPaused && !broken ||
			r.State == api.RolloutCompleted && broken {
			return fmt.Errorf("the rollout of revision %d is %s: %s %v", r.Revision, r.State, r.Message, r.Counts)
		}
	}
	last, r := f.revisions[len(f.revisions)-1], rollouts[0]
	if !last.broken && !last.canceled && !f.deployFailuresInjected &&
		(r.State != api.RolloutCompleted || int(r.Revision) != len(f.revisions)) {
		return fmt.Errorf("%s was not rolled out; the latest rollout is %+v", last.image, r)
	}
	return nil
}

// matches reports whether m has the labels of the revision's placement.
func (r revision) matches(m *machine) bool {
	for key, value := range r.placement.Labels {
		if m.labels[key] != value {
			return false
		}
	}
	return true
}

// canRunOn reports whether the revision can be placed on m.
func (r revision) canRunOn(m *machine) bool { return r.matches(m) && !m.draining }

// checkPlacement compares the containers with the last completed revision, following
// docs/placement.md. A node may keep a later revision that was not rolled back.
func (f *fleet) checkPlacement(rollouts []api.Rollout) (err error) {
	completed := slices.IndexFunc(rollouts, func(r api.Rollout) bool { return r.State == api.RolloutCompleted })
	stable, latest := f.revisions[rollouts[completed].Revision-1], f.revisions[rollouts[0].Revision-1]
	allowed := []string{stable.image}
	for i, r := range rollouts {
		undone := r.State == api.RolloutRolledBack && rollouts[i-1].State == api.RolloutCompleted
		if later := f.revisions[r.Revision-1]; r.Revision > rollouts[completed].Revision && !later.broken && !undone {
			allowed = append(allowed, later.image)
		}
	}
	var candidates, copies, retained, undrained int
	for _, m := range f.machines {
		if stable.canRunOn(m) {
			candidates++
		}
		all := m.containers(fleetApp)
		if len(all) == 0 {
			continue
		}
		image := all[0].Config.Image
		// If the latest rollout did not complete, the nodes that it updated keep
		// their revision. While that rollout is paused, the server also leaves a node
		// unchanged if the rollout's placement selects the node and the last
		// completed revision's placement does not.
		waiting := rollouts[0].State == api.RolloutPaused && latest.matches(m) &&
			(!stable.canRunOn(m) || stable.placement.Count > 0)
		leftUnchanged := waiting || completed > 0 && latest.matches(m) && image != stable.image
		if m.updating() || !all[0].State.Running || !waiting && !slices.Contains(allowed, image) {
			err = errors.Join(err, fmt.Errorf("%s has %d containers and runs %v, want one of %v",
				m.name, len(all), m.engine.RunningImages(), allowed))
		}
		switch {
		case stable.canRunOn(m) && leftUnchanged:
			retained++
		case stable.canRunOn(m):
			copies++
		case leftUnchanged:
		case stable.matches(m):
			undrained++
		default:
			err = errors.Join(err, fmt.Errorf("%s runs %s, but does not match the placement", m.name, image))
		}
	}
	want := candidates
	if stable.placement.Count > 0 {
		want = min(want, stable.placement.Count)
	}
	if copies > want || copies+retained < want {
		err = errors.Join(err, fmt.Errorf("%d nodes run the app, want %d", copies+retained, want))
	}
	if undrained > 0 && candidates >= max(stable.placement.Count, 1) {
		err = errors.Join(err, fmt.Errorf("%d draining nodes run the app, although others can", undrained))
	}
	return err
}

// checkReported verifies that the server reports what actually runs on each machine,
// and has no deploy in progress.
func (f *fleet) checkReported() (err error) {
	reported := map[string][]string{}
	req := api.ListDeploymentsRequest{App: fleetApp, PageRequest: api.PageRequest{Limit: 200}}
	for _, d := range simfleet.Must(f.Fleet, api.ListDeployments, req).Items {
		if !d.State.Settled() {
			err = errors.Join(err, fmt.Errorf("revision %d is %s on %s", d.Revision, d.State, d.Node))
		} else if d.State == api.DeploymentRunning {
			reported[d.NodeID] = append(reported[d.NodeID], f.revisions[d.Revision-1].image)
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, m := range f.machines {
		if m.missedHeartbeats() {
			err = errors.Join(err, fmt.Errorf("%s has not reconnected", m.name))
		} else if running := m.engine.RunningImages(); !slices.Equal(running, reported[m.node]) {
			err = errors.Join(err, fmt.Errorf("%s runs %v, the server reports %v", m.name, running, reported[m.node]))
		}
	}
	return err
}

// describePlacement returns the server's explanation of why each node was or
// was not selected to run the app.
func (f *fleet) describePlacement() string {
	var lines []string
	for _, n := range simfleet.Must(f.Fleet, api.ListPlacement, api.ListPlacementRequest{App: fleetApp}).Items {
		lines = append(lines, fmt.Sprintf("placement on %s: selected=%t (%s)", n.Node, n.Selected, n.Reason))
	}
	return strings.Join(lines, "\n")
}
