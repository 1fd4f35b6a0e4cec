package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/mount"
	"github.com/beckon-fleet/beckon/agent/internal/plan"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

// execute performs one step of a plan: it creates, starts, stops or removes an instance.
func (w *worker) execute(ctx context.Context, step plan.Step, observed plan.Observed) (err error) {
	defer func() { // steps run outside the dispatcher's panic handler
		if p := recover(); p != nil {
			err = fmt.Errorf("agent panicked: %v", p)
		}
	}()
	fault.CrashPoint("before instance " + string(step.Action))
	defer fault.CrashPoint("after instance " + string(step.Action))
	switch inst := step.Instance; step.Action {
	case plan.Create:
		return w.create(ctx, step.Slot, observed)
	case plan.Start:
		return w.start(ctx, inst.Instance, observed)
	case plan.Stop:
		return w.stop(ctx, inst.Instance)
	default:
		if inst.Up() {
			if err := w.stop(ctx, inst.Instance); isTransient(err) || ctx.Err() != nil {
				return cmp.Or(err, ctx.Err())
			} else if err != nil {
				w.log.Warn("failed to stop instance before removing it", "instance", inst.Name, "err", err)
			}
		}
		return w.runtime(inst.Runtime).Remove(ctx, inst.ID)
	}
}

func (w *worker) create(ctx context.Context, slot desired.Slot, observed plan.Observed) error {
	state := w.state()
	rev := state.Target()
	owners := plan.OwnerIDs(rev, slot.Service, observed)
	spec, err := w.instanceSpec(rev, slot, owners)
	if err != nil {
		return err
	}
	if err := w.prepareStorage(ctx, slot); err != nil {
		return err
	}
	if archive := spec.Config.Archive; archive != nil {
		content, err := w.openArchive(ctx, rev, *archive)
		if err != nil {
			return err
		}
		defer content.Close()
		spec.Archive = content
	} else {
		// The image may have been deleted since it was resolved.
		image, err := w.m.ensureImage(ctx, w.imageRequest(rev, slot.Service, rev.Images[slot.Service], true))
		if err != nil {
			return err
		}
		spec.ImageID = image.ID
	}
	w.commitBestEffort(func(state *desired.App) {
		state.UpdateSlot(slot.Identity(), func(s *desired.Slot) { s.OwnerIDs = owners })
	})
	ctx, cancel := withGracePeriod(ctx)
	defer cancel()
	_, err = w.runtime(rev.Spec.Runtime()).Create(ctx, spec)
	return err
}

func (w *worker) openArchive(ctx context.Context, rev *desired.Revision, a api.Archive) (io.ReadCloser, error) {
	if err := w.m.cfg.Files.Fetch(ctx, w.name, a); err != nil {
		return nil, err
	}
	return w.m.cfg.Files.Open(w.name, a, rev.Secrets.FileKeys[a.FileID])
}

// instanceSpec resolves the node-specific parts of a service for one slot (replica).
// owners holds the IDs of the instances whose network, PID or IPC namespace the service
// shares, by service name.
func (w *worker) instanceSpec(
	rev *desired.Revision, slot desired.Slot, owners map[string]string,
) (spec workload.InstanceSpec, err error) {
	config := rev.Spec.Services[slot.Service]
	config.Ports, config.Restart = slot.Ports, rev.RestartPolicy(slot.Service)
	if config.Env, err = rev.Env(slot.Service); err != nil {
		return spec, err
	}
	if config.Mounts, err = w.m.cfg.Mounts.Resolve(w.mountRevision(rev), slot.Service); err != nil {
		return spec, err
	}
	for _, mode := range []*string{&config.Container.NetworkMode, &config.Container.PID, &config.Container.IPC} {
		if owner, ok := strings.CutPrefix(*mode, "service:"); ok {
			if owners[owner] == "" {
				return spec, fmt.Errorf("service %s, whose namespace it joins, has no instance; start it first", owner)
			}
			*mode = "container:" + owners[owner]
		}
	}
	id := slot.Identity()
	id.App, id.AppID, id.DeploymentID, id.Revision = w.name, rev.AppID, rev.DeploymentID, rev.Number
	return workload.InstanceSpec{
		Identity: id, Config: config, Volumes: rev.Spec.Volumes, Networks: rev.Spec.Networks,
		DatabaseIDs: rev.DatabaseIDs(slot.Service),
	}, nil
}

// prepareStorage brings a slot's writable files up to date. Outside a deploy,
// it fails instead of letting the runtime replace a lost volume with an empty one.
func (w *worker) prepareStorage(ctx context.Context, slot desired.Slot) error {
	state := w.state()
	if rev := state.Pending; rev != nil {
		return w.m.cfg.Mounts.Apply(ctx, w.mountRevision(rev), slot.Service, rev.FileConflicts)
	}
	rev := state.Current
	lost, err := w.lostVolumes(ctx, rev)
	if err != nil {
		return err
	}
	for _, key := range lost {
		if slotMountsVolume(rev.Spec, slot, key) {
			return lostVolumeError(key)
		}
	}
	return w.m.cfg.Mounts.Apply(ctx, w.mountRevision(rev), slot.Service, api.PreferNode)
}

func (w *worker) start(ctx context.Context, inst workload.Instance, observed plan.Observed) error {
	rev := w.state().Target()
	if slot := rev.Slot(inst.Identity); slot != nil {
		if err := w.prepareStorage(ctx, *slot); err != nil {
			return err
		}
		w.commitBestEffort(func(state *desired.App) {
			state.UpdateSlot(inst.Identity, func(s *desired.Slot) {
				requestNewRun(s, inst)
				s.BootID = observed.BootID
			})
			for _, other := range observed.Instances {
				dependency := rev.Spec.Services[other.Service].Dependencies()[inst.Service]
				if s := state.Target().Slot(other.Identity); s != nil && dependency.Restart && other.Up() {
					requestNewRun(s, other.Instance)
				}
			}
		})
	}
	ctx, cancel := withGracePeriod(ctx)
	defer cancel()
	return w.runtime(inst.Runtime).Start(ctx, inst.ID)
}

// requestGracePeriod is how long an interrupted step waits for the runtime.
const requestGracePeriod = 5 * time.Second

// withGracePeriod returns a context that is canceled requestGracePeriod after
// parent, or at once if parent is already done. An engine completes a request even if
// the client cancels it. Without the grace period, the next command could start a job
// a second time, or report that an instance is stopped just before it starts.
func withGracePeriod(parent context.Context) (context.Context, context.CancelFunc) {
	if parent.Err() != nil {
		return context.WithCancel(parent)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(parent))
	stop := context.AfterFunc(parent, func() { time.AfterFunc(requestGracePeriod, cancel) })
	return ctx, func() {
		stop()
		cancel()
	}
}

// stop drains and stops an instance. It first records that the stop is
// intentional, so that the exit is not mistaken for a crash or a completion, even
// if the agent is killed.
func (w *worker) stop(ctx context.Context, inst workload.Instance) error {
	markObsolete := func(inst workload.Instance) {
		w.commitBestEffort(func(state *desired.App) {
			state.UpdateSlot(inst.Identity, func(s *desired.Slot) { requestNewRun(s, inst) })
		})
	}
	runtime := w.runtime(inst.Runtime)
	markObsolete(inst)
	if err := w.drain(ctx, inst); err != nil {
		return err
	}
	err := runtime.Stop(ctx, inst.ID)
	if err == nil {
		// An instance in a crash loop may have begun another run in the meantime.
		if inst, err = runtime.Inspect(ctx, inst.ID); err == nil {
			markObsolete(inst)
		}
	}
	if errors.Is(err, workload.ErrNotFound) {
		return nil
	}
	return err
}

// requestNewRun makes the planner start a slot's instance, stopping it first if
// necessary. The instance is zero if there is none.
func requestNewRun(slot *desired.Slot, inst workload.Instance) {
	slot.ObsoleteRun = desired.RunID(inst)
	slot.WasReady, slot.Completed, slot.Crashed = false, false, false
}

func (w *worker) mountRevision(rev *desired.Revision) mount.Revision {
	return mount.Revision{App: w.name, Spec: rev.Spec, FileKeys: rev.Secrets.FileKeys}
}
