package app

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/plan"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// Suspend stops the replicas that mount the volume with the given key, and keeps them
// stopped while the rest of the app is still reconciled. The caller must then call
// [Manager.Resume], even after an error.
//
// A suspension is deliberately not persisted. After a crash, the restarted agent
// starts the replicas immediately, without waiting for the server.
func (m *Manager) Suspend(ctx context.Context, app, key string) error {
	w := m.worker(app)
	release, err := w.acquire(ctx)
	if err != nil {
		return err
	}
	defer release()
	state := w.state()
	if state.Pending != nil || state.Removing {
		return errors.New("the app is being deployed or removed; try again when that has finished")
	}
	if state.Current == nil {
		instances, err := w.list(ctx, "")
		isUp := func(inst workload.Instance) bool { return plan.Instance{Instance: inst}.Up() }
		if slices.ContainsFunc(instances, isUp) {
			return errors.New("the agent has no stored state for the app and could not start it again; " +
				"deploy or stop the app first")
		}
		return err
	}
	var services []string
	for _, slot := range state.Current.Slots {
		if slotMountsVolume(state.Current.Spec, slot, key) {
			w.suspended, services = append(w.suspended, slot.Name()), append(services, slot.Service)
		}
	}
	if err = w.converge(ctx, services); err == nil {
		err = w.cleanUp(ctx) // leftovers of the last deploy could write to the mounts
	}
	if err != nil {
		return errors.New(w.sanitize(fmt.Sprintf("stop the services that mount the volume: %v", err)))
	}
	return nil
}

// Resume ends a suspension and waits until the replicas are ready. Those that an
// operator had stopped stay stopped. After an error, the background loop keeps
// trying. If ctx is done, as during shutdown, Resume still tries for a few seconds.
func (m *Manager) Resume(ctx context.Context, app string) error {
	w := m.worker(app)
	release, err := w.acquire(context.WithoutCancel(ctx))
	if err != nil {
		return err
	}
	defer release()
	for _, scanner := range m.scanners {
		defer scanner.measureWanted.Notify() // a restore changes the volume's size
	}
	names := w.suspended
	if w.suspended = nil; len(names) == 0 {
		return nil
	}
	var services []string
	for _, slot := range w.state().Current.Slots {
		if slices.Contains(names, slot.Name()) && !slot.Crashed {
			services = append(services, slot.Service)
		}
	}
	waitCtx, cancel := dispatch.Interruptible(ctx)
	defer cancel()
	if ctx.Err() != nil {
		waitCtx, cancel = context.WithTimeout(context.WithoutCancel(ctx), bestEffortTimeout)
		defer cancel()
	}
	if err := w.converge(waitCtx, withRestartedDependents(w.state().Current, services)); err != nil {
		return errors.New(w.sanitize(err.Error()))
	}
	return nil
}

// plannedState returns the desired state with the suspended replicas stopped.
func (w *worker) plannedState() desired.App {
	state := w.state()
	if len(w.suspended) == 0 {
		return state
	}
	state = state.Clone()
	for i, slot := range state.Current.Slots {
		state.Current.Slots[i].Stopped = slot.Stopped || slices.Contains(w.suspended, slot.Name())
	}
	return state
}

// slotMountsVolume reports whether a replica mounts the volume with the given key (see
// [api.VolumeStatus.Key]). Unlike mountsVolume, it also handles anonymous volumes.
func slotMountsVolume(spec api.AppSpec, slot desired.Slot, key string) bool {
	if named, _, ok := strings.Cut(key, "@"); ok && spec.Volumes[named].Name == key[len(named)+1:] {
		// When several of an app's volumes have the same key, those with a custom name
		// are listed as KEY@NAME. This one is the volume that the spec refers to.
		key = named
	}
	return mountsVolume(spec, slot.Service, key) || strings.HasPrefix(key, slot.Name()+":")
}

// VolumeSpec returns the deployed definition of a named volume, or the zero value.
func (m *Manager) VolumeSpec(app, key string) api.VolumeSpec {
	if rev := m.worker(app).state().Current; rev != nil {
		return rev.Spec.Volumes[key]
	}
	return api.VolumeSpec{}
}

// SetAwaitingRestore durably records whether a volume is only an empty placeholder
// for a restore. Such a volume is treated as missing, so no replica starts with it
// until the restore completes or an operator deploys the app.
func (m *Manager) SetAwaitingRestore(app, key string, awaiting bool) error {
	w := m.worker(app)
	if rev := w.state().Current; rev == nil || slices.Contains(rev.AwaitingRestore, key) == awaiting {
		return nil
	}
	return w.commit(func(state *desired.App) {
		if rev := state.Current; rev != nil {
			keys := slices.DeleteFunc(slices.Clone(rev.AwaitingRestore), func(k string) bool { return k == key })
			if awaiting {
				keys = append(keys, key)
			}
			rev.AwaitingRestore = keys
		}
	})
}
