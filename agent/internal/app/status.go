package app

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/plan"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// A snapshot is the latest observation of a managed app.
type snapshot struct {
	observed plan.Observed
	report   api.DeploymentReport // describes the current revision
	// probing is true while the first probe after an agent restart is running.
	probing bool
}

// publish makes an observation available to reports and command results.
func (w *worker) publish(ctx context.Context, observed plan.Observed, steps []plan.Step) {
	state, next := w.state(), &snapshot{observed: observed}
	if state.Pending != nil {
		w.setProgress(state.Pending, describeSteps(steps))
	} else if rev := state.Current; rev != nil {
		next.report = w.describe(ctx, rev, observed)
		for _, slot := range rev.Slots {
			inst, _ := observed.Find(slot)
			if h := w.observer.histories[inst.ID]; h != nil && h.monitor != nil && inst.Probe.Health == "" {
				next.probing = next.probing || slot.WasReady && !inst.Unstable
			}
		}
	}
	w.storeSnapshot(next)
}

// publishUnknown reports that the app cannot be observed.
func (w *worker) publishUnknown(err error) {
	state, next := w.state(), &snapshot{}
	if state.Pending != nil {
		w.setProgress(state.Pending, "waiting for the runtime: "+err.Error())
	} else if state.Current != nil {
		next.report = api.DeploymentReport{
			DeploymentID: state.Current.DeploymentID, State: api.DeploymentUnknown, Message: w.sanitize(err.Error()),
		}
	}
	w.storeSnapshot(next)
}

func (w *worker) storeSnapshot(next *snapshot) {
	prev := w.snapshot.Swap(next)
	if (prev.report.State == api.DeploymentUnknown) != (next.report.State == api.DeploymentUnknown) {
		w.rescan() // the runtime's health has changed
	}
	if prev.probing != next.probing || !reflect.DeepEqual(prev.report, next.report) {
		w.m.cfg.Changed.Notify()
	}
}

func (w *worker) setProgress(rev *desired.Revision, message string) {
	if message == "" {
		return
	}
	next := &api.DeploymentReport{
		DeploymentID: rev.DeploymentID, State: api.DeploymentStarting, Message: w.sanitize(message),
	}
	if prev := w.progress.Swap(next); prev == nil || prev.Message != next.Message {
		w.m.cfg.Changed.Notify()
	}
}

// describeSteps summarizes what a deploy is doing for each service.
func describeSteps(steps []plan.Step) string {
	var parts []string
	seen := map[string]bool{}
	for _, step := range steps {
		activity := step.Reason
		switch {
		case step.Action == plan.Create, step.Action == plan.Start:
			activity = "starting"
		case step.Action == plan.Stop, step.Action == plan.Remove:
			activity = "stopping the old instance"
		case step.Instance.Probe.Health == api.HealthStarting && step.Instance.NotReadyFor < 10*time.Second:
			activity = "waiting until ready" // early probe failures are normal
		}
		if !seen[step.Slot.Service] {
			seen[step.Slot.Service] = true
			parts = append(parts, step.Slot.Service+": "+activity)
		}
	}
	return strings.Join(parts, "; ")
}

// describe returns the status of a committed revision.
func (w *worker) describe(ctx context.Context, rev *desired.Revision, observed plan.Observed) api.DeploymentReport {
	report := api.DeploymentReport{DeploymentID: rev.DeploymentID, State: api.DeploymentRunning}
	var problems, logs []string
	var anyUp, anyStopped bool
	for _, slot := range rev.Slots {
		inst, _ := observed.Find(slot)
		status := plan.Assess(rev, slot, observed)
		out := describeInstance(inst.Instance)
		out.Service, out.Replica, out.Ports, out.Runtime = slot.Service, slot.Replica, slot.Ports, rev.Spec.Runtime()
		out.State, out.Health = status.State, status.Health
		out.Message = api.Truncate(w.sanitize(status.Message), maxLineBytes)
		out.Warnings = w.sanitizeWarnings(inst.Warnings)
		report.Instances = append(report.Instances, out)

		anyUp, anyStopped = anyUp || inst.Up(), anyStopped || slot.Stopped
		if status.Phase == plan.NeedsStart || status.Phase == plan.Starting || status.Phase == plan.Failed {
			problems = append(problems, slot.Name()+": "+out.Message)
		}
		if logs == nil && (status.State == api.InstanceFailed || status.State == api.InstanceRestarting) {
			logs = w.lastLogLines(ctx, inst)
		}
	}
	if len(problems) > 0 {
		report.State = api.DeploymentDegraded
		report.Message = withLogs(api.Truncate(strings.Join(problems, "; "), maxSummaryBytes), logs)
	} else if anyStopped && !anyUp {
		report.State = api.DeploymentStopped
	}
	report.Instances = limitInstances(report.Instances)
	return report
}

func describeInstance(inst workload.Instance) api.Instance {
	out := api.Instance{
		Service: inst.Service, Replica: inst.Replica, ID: inst.ID, Name: inst.Name,
		Runtime: inst.Runtime, Ports: inst.Ports, Restarts: inst.Restarts,
	}
	if !inst.StartedAt.IsZero() {
		out.StartedAt = new(inst.StartedAt.UTC())
	}
	return out
}

const unmanagedMessage = "unmanaged: the agent has no stored state for this app and cannot repair it; deploy it again"

// describeUnmanaged describes an app from the labels of its instances. The list must
// not be empty. It includes no log output, because the secrets to mask are unknown.
func describeUnmanaged(instances []workload.Instance) api.UnexpectedDeployment {
	instances = slices.SortedFunc(slices.Values(instances), compareInstances)
	newest := slices.MaxFunc(instances, func(a, b workload.Instance) int { return cmp.Compare(a.Revision, b.Revision) })
	report := api.DeploymentReport{DeploymentID: newest.DeploymentID, Message: unmanagedMessage}
	var anyUp, anyProblem bool
	for _, inst := range instances {
		if inst.Service == "" { // its metadata is corrupt
			anyProblem = true
			continue
		}
		out := describeInstance(inst)
		switch inst.State {
		case workload.Running:
			out.State, out.Health = api.InstanceRunning, inst.Health
			anyUp, anyProblem = true, anyProblem || !out.Ready()
		case workload.Restarting:
			out.State, out.Message = api.InstanceRestarting, "instance exited"
			anyUp, anyProblem = true, true
		default:
			out.State = api.InstanceStopped
			if inst.Exit != nil && inst.Exit.Code != 0 {
				out.Message, anyProblem = plan.DescribeExit(workload.Instance{Exit: inst.Exit}), true
			}
		}
		report.Instances = append(report.Instances, out)
	}
	switch report.Instances = limitInstances(report.Instances); {
	case !anyUp:
		report.State = api.DeploymentStopped
	case anyProblem:
		report.State = api.DeploymentDegraded
	default:
		report.State = api.DeploymentRunning
	}
	return api.UnexpectedDeployment{
		DeploymentReport: report, AppID: newest.AppID, App: newest.App, Revision: newest.Revision,
	}
}
