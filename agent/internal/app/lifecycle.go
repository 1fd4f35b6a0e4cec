package app

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
	"golang.org/x/sync/errgroup"
)

// Start starts the selected services and waits until they are ready.
func (m *Manager) Start(ctx context.Context, p api.ServicesPayload) (api.DeploymentReport, error) {
	return runCommand(ctx, m.worker(p.App), "start", func(w *worker) (api.DeploymentReport, error) {
		return w.startServices(ctx, p.Services, false)
	})
}

// Restart restarts the selected services in dependency order and waits until
// they are ready. There is no rollback. Repeating the command after a crash does
// not restart any instance twice.
func (m *Manager) Restart(ctx context.Context, p api.ServicesPayload) (api.DeploymentReport, error) {
	return runCommand(ctx, m.worker(p.App), "restart", func(w *worker) (api.DeploymentReport, error) {
		return w.startServices(ctx, p.Services, true)
	})
}

// ProbeRestart is the [dispatch.Probe] for restart commands. It always reports
// that the command has not taken effect, so that the dispatcher repeats an
// interrupted restart. [Manager.Restart] skips the instances that it has already
// restarted.
func (m *Manager) ProbeRestart(context.Context, api.ServicesPayload) (api.DeploymentReport, string, error) {
	return api.DeploymentReport{}, "", nil
}

// Stop stops the selected services, dependents first. They stay stopped until they
// are started or deployed again. Stop also works for unmanaged instances, for which
// the agent has no desired state.
func (m *Manager) Stop(ctx context.Context, p api.ServicesPayload) (api.DeploymentReport, error) {
	return runCommand(ctx, m.worker(p.App), "stop", func(w *worker) (api.DeploymentReport, error) {
		w.abortPending()
		if w.state().Current == nil {
			return w.stopUnmanaged(ctx, p.Services)
		}
		return w.stopServices(ctx, p.Services)
	})
}

// Remove deletes an app's instances, networks, files and secrets. It deletes
// volumes only if p.Volumes is set.
func (m *Manager) Remove(ctx context.Context, p api.RemovePayload) (api.RemoveResult, error) {
	return runCommand(ctx, m.worker(p.App), "remove", func(w *worker) (api.RemoveResult, error) {
		return w.remove(ctx, p)
	})
}

// runCommand calls fn with the app locked and makes its error safe to report.
func runCommand[R any](ctx context.Context, w *worker, verb string, fn func(*worker) (R, error)) (res R, err error) {
	release, err := w.acquire(ctx)
	if err != nil {
		return res, err
	}
	defer release()
	if res, err = fn(w); err == nil {
		w.log.Info("command succeeded", "kind", verb)
		return res, nil
	}
	message := w.sanitize(fmt.Sprintf("%s %s: %v", verb, w.name, err))
	if stepErr, ok := errors.AsType[*stepError](err); ok {
		message = withLogs(message, stepErr.logs)
	} else if errors.Is(err, errRuntimeUnavailable) {
		message += "; the agent will finish when the runtime is back"
	}
	return res, errors.New(message)
}

// selectServices returns the named services of a revision, or all of its services if
// names is empty.
func selectServices(rev *desired.Revision, names []string) ([]string, error) {
	all := rev.Spec.ServiceNames()
	for _, name := range names {
		if !slices.Contains(all, name) {
			return nil, fmt.Errorf("revision %d has no service %q (services: %s)",
				rev.Number, name, strings.Join(all, ", "))
		}
	}
	if len(names) == 0 {
		return all, nil
	}
	return slices.Clone(names), nil
}

func (w *worker) startServices(ctx context.Context, names []string, restart bool) (api.DeploymentReport, error) {
	w.abortPending()
	instances, err := w.list(ctx, "")
	state, commandID := w.state(), dispatch.CommandID(ctx)
	switch {
	case err != nil:
		return api.DeploymentReport{}, err
	case state.Current == nil && len(instances) > 0:
		return api.DeploymentReport{}, errors.New(unmanagedMessage)
	case state.Current == nil || state.Removing:
		return api.DeploymentReport{}, errors.New("app has no instance on this node; deploy it first")
	}
	services, err := selectServices(state.Current, names)
	if err == nil && commandID != state.LastCommandID {
		err = w.commit(func(state *desired.App) {
			state.LastCommandID = commandID
			for i := range state.Current.Slots {
				slot := &state.Current.Slots[i]
				if !slices.Contains(services, slot.Service) {
					continue
				}
				slot.Stopped = false
				inst, skip := findInstance(instances, *slot), len(names) == 0 && isCompletedOneShot(*slot)
				if !skip && (restart || inst.State != workload.Running) {
					requestNewRun(slot, inst)
				}
			}
		})
	}
	if err != nil {
		return api.DeploymentReport{}, err
	}
	fault.CrashPoint("start stored")
	ctx, cancel := dispatch.Interruptible(ctx)
	defer cancel()
	err = w.converge(ctx, withRestartedDependents(state.Current, services))
	return w.snapshot.Load().report, err
}

// withRestartedDependents adds the services that restart along with the given ones.
func withRestartedDependents(rev *desired.Revision, services []string) []string {
	for _, slot := range rev.Slots { // dependencies come first
		for name, dependency := range rev.Spec.Services[slot.Service].Dependencies() {
			if dependency.Restart && slices.Contains(services, name) {
				services = append(services, slot.Service)
			}
		}
	}
	return services
}

func (w *worker) stopServices(ctx context.Context, names []string) (api.DeploymentReport, error) {
	services, err := selectServices(w.state().Current, names)
	if err == nil {
		_, err = w.list(ctx, "") // fail without changes if the runtime is down
	}
	if err == nil {
		err = w.commit(func(state *desired.App) { markStopped(state.Current, services) })
	}
	if err == nil {
		fault.CrashPoint("stop stored")
		err = w.converge(ctx, services)
	}
	return w.snapshot.Load().report, err
}

func markStopped(rev *desired.Revision, services []string) {
	for i, slot := range rev.Slots {
		rev.Slots[i].Stopped = slot.Stopped || slices.Contains(services, slot.Service)
	}
}

func (w *worker) stopUnmanaged(ctx context.Context, names []string) (none api.DeploymentReport, err error) {
	if w.state().Managed() { // the app's first deploy is still being rolled back; finish that
		if err := w.converge(ctx, nil); err != nil {
			return none, err
		}
		if err := w.cleanUp(ctx); err != nil {
			return none, err
		}
	}
	instances, err := w.list(ctx, "")
	if err != nil || len(instances) == 0 {
		return none, err
	}
	for _, name := range names {
		if !slices.ContainsFunc(instances, func(inst workload.Instance) bool { return inst.Service == name }) {
			return none, fmt.Errorf("service %q has no instance on this node", name)
		}
	}
	var group errgroup.Group
	for i, inst := range instances {
		if len(names) == 0 || slices.Contains(names, inst.Service) {
			instances[i].State = workload.Exited
			group.Go(func() error { return w.stop(ctx, inst) })
		}
	}
	return describeUnmanaged(instances).DeploymentReport, group.Wait()
}

func (w *worker) remove(ctx context.Context, p api.RemovePayload) (api.RemoveResult, error) {
	res := api.RemoveResult{DeploymentIDs: []string{}}
	instances, err := w.list(ctx, "")
	if err != nil {
		return res, err
	}
	for _, rev := range w.state().Revisions() {
		res.DeploymentIDs = append(res.DeploymentIDs, rev.DeploymentID)
	}
	if len(res.DeploymentIDs) == 0 && len(instances) > 0 {
		res.DeploymentIDs = append(res.DeploymentIDs, describeUnmanaged(instances).DeploymentID)
	}
	if p.DeploymentID != "" && len(res.DeploymentIDs) > 0 && !slices.Contains(res.DeploymentIDs, p.DeploymentID) {
		return api.RemoveResult{DeploymentIDs: []string{}}, nil
	}
	var services []string
	// This proceeds on a full disk, because removing an app frees space.
	w.commitBestEffort(func(state *desired.App) {
		state.Removing, state.Pending, state.Failure, state.Inherited = true, nil, nil, nil
		state.Runtimes = addRuntimes(state.Runtimes, instances)
		if rev := state.Current; rev != nil {
			services = rev.Spec.ServiceNames()
			markStopped(rev, services)
		}
	})
	fault.CrashPoint("remove stored")
	if err := w.converge(ctx, services); err != nil {
		return res, err
	}
	if err := w.cleanUp(ctx); err != nil || !p.Volumes {
		return res, err
	}
	fault.CrashPoint("app removed")
	return res, w.removeVolumes(ctx, "")
}
