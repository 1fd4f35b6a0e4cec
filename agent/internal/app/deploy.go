package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/plan"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

// rollbackTimeBudget is the part of a command's timeout that is set aside for
// restoring the previous revision.
const rollbackTimeBudget = 10 * time.Minute

// Deploy makes a revision the app's desired state and waits until it is ready.
// On failure it restores the previous revision, and the error states whether that
// revision is running.
//
// If ctx is canceled, the deploy continues when the agent next runs. Repeating
// the command then reports its outcome without redoing any work.
func (m *Manager) Deploy(ctx context.Context, p api.DeployPayload, s api.CommandSecrets) (api.DeployResult, error) {
	w, commandID := m.worker(p.App), dispatch.CommandID(ctx)
	m.deploying.Add(1)
	defer m.pruneWanted.Notify()
	defer m.deploying.Add(-1)
	defer w.progress.Store(nil)

	var release func()
	var err error
	if hasBegun(w.state(), commandID, p.DeploymentID) {
		release, err = w.acquire(ctx)
	} else {
		release, err = w.prepareAndBegin(ctx, commandID, p, s)
	}
	if err != nil {
		return api.DeployResult{}, err
	}
	defer release()

	if w.state().Pending != nil {
		err = w.rollOut(ctx)
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return api.DeployResult{}, ctx.Err()
	}
	if failure := w.state().Failure; failure != nil {
		return api.DeployResult{}, w.restore(ctx, *failure, err)
	}
	return w.removeReplaced(ctx)
}

// hasBegun reports whether the command is already stored as the app's most
// recent deploy, as it is when the command is repeated after an agent restart.
func hasBegun(state desired.App, commandID, deploymentID string) bool {
	if f := state.Failure; f != nil {
		return f.CommandID == commandID && f.DeploymentID == deploymentID
	}
	rev := state.Target()
	return rev != nil && !state.Removing && rev.CommandID == commandID && rev.DeploymentID == deploymentID
}

// prepareAndBegin makes the revision in p pending and returns with the app
// locked (see acquire). Drift repair continues while images and files are
// downloaded.
func (w *worker) prepareAndBegin(
	ctx context.Context, commandID string, p api.DeployPayload, secrets api.CommandSecrets,
) (release func(), err error) {
	spec, err := p.OpenSpec(secrets)
	if err != nil {
		return nil, err
	}
	secrets.Revision = nil // it is already decoded into spec
	rev := &desired.Revision{
		CommandID: commandID, DeploymentID: p.DeploymentID, AppID: p.AppID, Number: p.Revision,
		Spec: spec, Secrets: secrets, FileConflicts: p.FileConflicts,
	}
	w.log.Info("deploying", "revision", rev.Number, "deployment", rev.DeploymentID)
	w.preparing.Store(true)
	err = dispatch.Preemptible(ctx, func(ctx context.Context) error { return w.prepare(ctx, rev, p) })
	release, lockErr := w.acquire(ctx)
	w.preparing.Store(false)
	if lockErr != nil {
		return nil, errors.New(newMasker(rev).Mask(cmp.Or(err, lockErr).Error()))
	}
	if err == nil {
		fault.CrashPoint("deploy prepared")
		w.abortPending()
		err = w.begin(ctx, rev, p)
		w.pruneIfNotDeployed(ctx, spec.Runtime())
	}
	if err == nil {
		fault.CrashPoint("deploy begun")
		return release, nil
	}
	defer release()
	message := w.sanitize(newMasker(rev).Mask(fmt.Sprintf("revision %d of %s failed: %v", rev.Number, w.name, err)))
	w.log.Warn("deploy failed", "err", message)
	if state := w.state(); state.Current != nil && !state.NeedsCleanup && ctx.Err() == nil {
		if err := w.m.cfg.Mounts.Prune(w.name, w.mountRevision(state.Current)); err != nil {
			w.log.Warn("failed to remove staged files", "err", err)
		}
		message += fmt.Sprintf("; revision %d was not changed", state.Current.Number)
	}
	return nil, errors.New(message)
}

// rollOut starts the pending revision and then commits or reverts it, unless
// ctx is canceled first. It returns the reason for not committing.
func (w *worker) rollOut(ctx context.Context) error {
	defer w.progress.Store(nil)
	rev, start := w.state().Pending, time.Now()
	waitCtx, cancel := dispatch.Interruptible(ctx)
	defer cancel()
	if deadline, ok := ctx.Deadline(); ok {
		deadline = deadline.Add(-min(time.Until(deadline)/4, rollbackTimeBudget))
		waitCtx, cancel = context.WithDeadlineCause(waitCtx, deadline, errors.New("timed out"))
		defer cancel()
	}

	err := w.converge(waitCtx, rev.Spec.ServiceNames())
	if err == nil {
		err = w.waitUntilRoutable(waitCtx, rev)
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err()
	}
	if err == nil {
		fault.CrashPoint("deploy ready")
		err = w.promote()
	}
	if err != nil {
		fault.CrashPoint("deploy failed")
		w.revert(err)
		fault.CrashPoint("deploy reverted")
		return err
	}
	fault.CrashPoint("deploy committed")
	w.log.Info("deployed", "revision", rev.Number, "duration", time.Since(start).Round(time.Millisecond).String())
	return nil
}

// promote makes the pending revision current. When it is called, every new
// instance is ready and the old instances of services with the start-first
// update order are still running. The next reconciliation switches traffic, and then
// drains and removes the old instances. If promote fails, the caller reverts the deploy.
func (w *worker) promote() error {
	return w.commit(func(state *desired.App) {
		state.Aliases = plan.Aliases(*state)
		state.Current, state.Pending, state.Inherited = state.Pending, nil, nil
	})
}

// revert makes the previous revision the desired state again.
func (w *worker) revert(cause error) {
	state := w.state()
	rev := state.Pending
	failure := &desired.Failure{
		CommandID: rev.CommandID, DeploymentID: rev.DeploymentID, Disrupted: len(disruptedServices(state.Current)) > 0,
		Message: w.sanitize(fmt.Sprintf("revision %d of %s failed: %v", rev.Number, w.name, cause)),
	}
	if stepErr, ok := errors.AsType[*stepError](cause); ok {
		failure.Logs = stepErr.logs
	}
	w.log.Warn("deploy failed", "err", failure.Message)
	w.commitBestEffort(func(state *desired.App) { state.Pending, state.Failure = nil, failure })
	w.observer.resetReadinessTimeouts()
}

// abortPending reverts an interrupted deploy whose command did not resume.
func (w *worker) abortPending() {
	if w.state().Pending != nil {
		w.revert(errors.New("interrupted by a newer command"))
	}
}

// disruptedServices returns the services of rev that should be running but have
// not become ready since the agent stopped them.
func disruptedServices(rev *desired.Revision) (services []string) {
	if rev == nil {
		return nil
	}
	for _, s := range rev.Slots {
		if !s.WasReady && !s.Stopped && !s.Completed && !s.Crashed {
			services = append(services, s.Service)
		}
	}
	return services
}

// removeReplaced removes the instances and files that the committed revision
// replaced and returns the result of its deploy. The background loop retries
// anything that fails here.
func (w *worker) removeReplaced(ctx context.Context) (api.DeployResult, error) {
	rev := w.state().Current
	w.setProgress(rev, "removing old instances")
	err := w.converge(ctx, nil)
	if err == nil {
		fault.CrashPoint("deploy retired")
		err = w.cleanUp(ctx)
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return api.DeployResult{}, ctx.Err()
	}
	warnings := append(w.applyRoutes(ctx), rev.Warnings...)
	if err != nil {
		warnings = append([]string{"failed to clean up after the deploy; will retry: " + err.Error()}, warnings...)
	}
	return api.DeployResult{
		Instances: w.snapshot.Load().report.Instances, Images: rev.Images, Warnings: w.sanitizeWarnings(warnings),
	}, nil
}

// restore removes the instances of a failed deploy, waits until those of the
// previous revision are ready and returns the error to report. cause is nil if
// the failure predates this run of the command.
func (w *worker) restore(ctx context.Context, failure desired.Failure, cause error) error {
	state, err := w.state(), cause
	if state.Managed() && !errors.Is(cause, errRuntimeUnavailable) {
		waitCtx, cancel := dispatch.Interruptible(ctx)
		defer cancel()
		if err = w.converge(waitCtx, disruptedServices(state.Current)); err == nil {
			fault.CrashPoint("deploy restored")
			if err := w.cleanUp(ctx); err != nil {
				w.log.Warn("failed to clean up; will retry", "err", err)
			}
		} else if waitCtx.Err() != nil {
			return errors.New(withLogs(failure.Message+"; the rollback has not finished", failure.Logs))
		}
	}
	message := failure.Message
	switch {
	case errors.Is(err, errRuntimeUnavailable):
		message += "; the state of the instances is unknown, and the deploy will be undone when the runtime is back"
	case err != nil && state.Current != nil:
		message += w.sanitize(fmt.Sprintf("; failed to restore revision %d: %v", state.Current.Number, err))
	case err != nil:
		message += w.sanitize("; failed to undo the deploy: " + err.Error())
	case state.Current != nil:
		message += "; " + w.describeAfterRollback(failure.Disrupted)
	case len(state.Inherited) > 0:
		message += "; the unmanaged instances were retained"
	}
	if !w.commitBestEffort(func(*desired.App) {}) { // retries saving any unsaved state
		message += "; the rollback could not be saved, so restarting the agent may resume the deploy"
	}
	return errors.New(withLogs(message, failure.Logs))
}

// describeAfterRollback describes the current revision after a failed deploy.
func (w *worker) describeAfterRollback(disrupted bool) string {
	number, report := w.state().Current.Number, w.snapshot.Load().report
	switch {
	case report.State == api.DeploymentRunning && disrupted:
		return fmt.Sprintf("restored revision %d", number)
	case report.State == api.DeploymentRunning, report.State == api.DeploymentStopped:
		return fmt.Sprintf("revision %d is still %s", number, report.State)
	case report.State == api.DeploymentDegraded:
		summary, _, _ := strings.Cut(report.Message, "\n")
		return fmt.Sprintf("revision %d is still deployed but is degraded: %s", number, summary)
	}
	return fmt.Sprintf("the state of revision %d is unknown", number)
}
