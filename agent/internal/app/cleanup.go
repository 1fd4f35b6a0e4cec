package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/mount"
	"github.com/beckon-fleet/beckon/agent/internal/plan"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

// cleanUp completes a deploy or removal whose instances have converged. It
// deletes what is no longer needed, but never volumes.
func (w *worker) cleanUp(ctx context.Context) error {
	state := w.state()
	if !state.NeedsCleanup && !state.Removing {
		return nil
	}
	for _, name := range state.Runtimes {
		if err := w.runtime(name).Cleanup(ctx, w.name); isTransient(err) || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		} else if err != nil { // for example, another container has joined the network
			w.reportWarning("app_cleanup_failed", err.Error())
		}
	}
	fault.CrashPoint("app cleanup")
	defer w.m.pruneWanted.Notify()
	defer w.updateMasker()
	var err error
	if state.Removing {
		err = w.finishRemoval()
	} else {
		err = w.finishDeploy(ctx, state)
	}
	if !w.state().Managed() {
		w.observer.reset()
		w.updateTraffic(ctx, plan.Observed{})
		w.snapshot.Store(&snapshot{})
	}
	return err
}

func (w *worker) finishRemoval() error {
	if err := errors.Join(w.pruneFiles(), w.m.cfg.Store.ReleaseImages(w.name)); err != nil {
		return err
	}
	w.rescan()
	return w.deleteState()
}

func (w *worker) finishDeploy(ctx context.Context, state desired.App) (err error) {
	var volumes []string
	switch rev := state.Current; {
	case rev == nil:
	case state.Failure == nil:
		if volumes, err = w.usedVolumes(ctx, rev); err != nil {
			return err
		}
	default:
		// The deploy failed, so undo its changes to the mounted files of every service,
		// including services that are still running.
		volumes = rev.Volumes
		for _, slot := range rev.Slots {
			if slot.Replica > 1 || len(rev.Spec.Files) == 0 {
				continue
			}
			if err := w.prepareStorage(ctx, slot); err != nil {
				if ctx.Err() != nil {
					return ctx.Err()
				}
				w.reportWarning("app_cleanup_failed", fmt.Sprintf("restore the files of %s: %v", slot.Service, err))
			}
		}
	}
	// Do not prune if the deploy was taking over instances that had no desired state,
	// because the agent does not know which files those instances use.
	if len(state.Inherited) == 0 {
		if err := w.pruneFiles(state.Revisions()...); err != nil {
			w.reportWarning("app_cleanup_failed", err.Error())
		}
	}
	w.rescan()
	w.commitBestEffort(func(state *desired.App) {
		state.NeedsCleanup, state.Inherited, state.Runtimes = false, nil, nil
		if rev := state.Current; rev != nil {
			rev.Volumes, state.Runtimes = volumes, []api.Runtime{rev.Spec.Runtime()}
		}
	})
	return nil
}

// pruneIfNotDeployed deletes the staged files and secrets of an app that has neither
// desired state nor instances, as after a first deploy that could not begin.
func (w *worker) pruneIfNotDeployed(ctx context.Context, runtime api.Runtime) {
	if w.state().Managed() {
		return
	}
	instances, err := w.list(ctx, runtime)
	if err == nil && len(instances) == 0 {
		err = w.m.cfg.Mounts.Prune(w.name)
	}
	if err != nil {
		w.log.Warn("failed to remove staged files", "err", err)
	}
}

// pruneFiles deletes the downloads and staged files that no revision in keep uses.
func (w *worker) pruneFiles(keep ...*desired.Revision) error {
	var revisions []mount.Revision
	var archives []api.Archive
	for _, rev := range keep {
		revisions = append(revisions, w.mountRevision(rev))
		for _, archive := range rev.Spec.Archives() {
			archives = append(archives, *archive)
		}
	}
	err := w.m.cfg.Mounts.Prune(w.name, revisions...)
	if w.preparing.Load() {
		return err
	}
	return errors.Join(err, w.m.cfg.Files.Prune(w.name, archives))
}
