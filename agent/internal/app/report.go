package app

import (
	"cmp"
	"slices"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// Observation is the last known state of all apps on a node.
type Observation struct {
	// Deployments lists the deployments on the node. An entry's State is empty if
	// it must not be reported yet, for example because a command is about to
	// change it.
	Deployments []api.UnexpectedDeployment
	// Complete is true if Deployments is known to include every deployment on the
	// node.
	Complete bool
	// Progress describes the deploys that are running.
	Progress []api.DeploymentReport
	// Volumes is nil if the list is unknown.
	Volumes []api.VolumeStatus
}

// Observe returns the last known state without querying any runtime.
func (m *Manager) Observe() Observation {
	o := Observation{Complete: true, Volumes: []api.VolumeStatus{}}
	workers := m.allWorkers()
	states := map[string]desired.App{}
	for name, w := range workers {
		states[name] = w.state()
		o.Deployments = append(o.Deployments, w.deployments(states[name])...)
		if progress := w.progress.Load(); progress != nil {
			o.Progress = append(o.Progress, *progress)
		}
	}
	volumesKnown, scanned := true, true
	for _, scanner := range m.scanners {
		s, sizes := scanner.latest.Load(), *scanner.sizes.Load()
		fresh := s.generation == m.generation.Load()
		scanned = scanned && s.done
		o.Complete = o.Complete && s.done && s.err == nil && fresh
		volumesKnown = volumesKnown && s.listed && (fresh || s.err != nil)
		byApp := groupByApp(s.instances)
		for name, instances := range byApp {
			if states[name].Current != nil {
				continue
			}
			d := describeUnmanaged(instances)
			if w := workers[name]; states[name].Managed() || w != nil && w.generation.Load() > s.generation {
				d.State = ""
			} else if s.err != nil {
				d.State, d.Instances = api.DeploymentUnknown, nil
				d.Message = api.Truncate(s.err.Error(), maxSummaryBytes)
			}
			o.Deployments = append(o.Deployments, d)
		}
		for _, v := range s.volumes {
			v.SizeBytes, v.InUse = sizes[v.Location], volumeInUse(states[v.App], len(byApp[v.App]) > 0, v)
			o.Volumes = append(o.Volumes, v)
		}
	}
	for i, d := range o.Deployments {
		// Wait for the first scan, so that one report has both the deployments that
		// exist and those that are gone. Apps without containers never wait for
		// Docker.
		awaitingScan := !scanned && slices.Contains(states[d.App].Runtimes, api.RuntimeDocker)
		if awaitingScan || m.cfg.Commands.Busy(api.Stop.Lane(api.ServicesPayload{App: d.App})) {
			o.Deployments[i].State = ""
		}
	}
	slices.SortFunc(o.Deployments, func(a, b api.UnexpectedDeployment) int {
		return cmp.Compare(a.DeploymentID, b.DeploymentID)
	})
	if slices.SortFunc(o.Volumes, compareVolumes); !volumesKnown {
		o.Volumes = nil
	}
	return o
}

// deployments returns an entry for the app's current revision and one for its pending
// revision, if they exist. See [Observation.Deployments].
func (w *worker) deployments(state desired.App) (all []api.UnexpectedDeployment) {
	s := w.snapshot.Load()
	for _, rev := range state.Revisions() {
		d := api.UnexpectedDeployment{
			AppID: rev.AppID, App: w.name, Revision: rev.Number,
			Images: rev.Images, RecoveryData: rev.Secrets.RecoveryData,
		}
		d.DeploymentID = rev.DeploymentID
		if state.Pending == nil && s.report.DeploymentID == rev.DeploymentID && !s.probing {
			d.DeploymentReport = s.report
		}
		all = append(all, d)
	}
	return all
}

func groupByApp(instances []workload.Instance) map[string][]workload.Instance {
	byApp := map[string][]workload.Instance{}
	for _, inst := range instances {
		byApp[inst.App] = append(byApp[inst.App], inst)
	}
	return byApp
}
