package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"reflect"
	"slices"
	"strconv"
	"syscall"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/plan"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"golang.org/x/sync/errgroup"
)

// maxParallelPulls bounds the concurrent image pulls of one deploy.
const maxParallelPulls = 4

// prepare obtains everything that a revision needs and resolves its images. It
// does not affect running instances.
func (w *worker) prepare(ctx context.Context, rev *desired.Revision, p api.DeployPayload) error {
	for _, service := range rev.Spec.ServiceNames() {
		if _, err := rev.Env(service); err != nil {
			return err
		}
	}
	if err := w.runtime(rev.Spec.Runtime()).Validate(ctx, w.name, rev.Spec); err != nil {
		return err
	}
	if rev.Spec.Runtime() == api.RuntimeDocker {
		w.setProgress(rev, "pulling images")
		if err := w.resolveImages(ctx, rev, p); err != nil {
			return err
		}
		if err := w.m.markDockerUsed(); err != nil {
			return err
		}
	}
	for _, archive := range rev.Spec.Archives() {
		w.setProgress(rev, "downloading files")
		if err := w.m.cfg.Files.Fetch(ctx, w.name, *archive); err != nil {
			return err
		}
	}
	return nil
}

// resolveImages pulls the images of all services and pins them in rev.
func (w *worker) resolveImages(ctx context.Context, rev *desired.Revision, p api.DeployPayload) error {
	// Services that request the same image share one pull, so they get the same image
	// even if the tag is moved during the deploy.
	var requests []docker.ImageRequest
	var services [][]string // the services that share each request
	for _, service := range rev.Spec.ServiceNames() {
		pin, pinned := p.Images[service]
		req := w.imageRequest(rev, service, pin, pinned && p.ExactImages)
		i := slices.IndexFunc(requests, func(r docker.ImageRequest) bool { return reflect.DeepEqual(r, req) })
		if i < 0 {
			i, requests, services = len(requests), append(requests, req), append(services, nil)
		}
		services[i] = append(services[i], service)
	}
	images := make([]docker.Image, len(requests))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxParallelPulls)
	for i, req := range requests {
		group.Go(func() (err error) {
			if images[i], err = w.m.ensureImage(ctx, req); err != nil {
				return fmt.Errorf("service %s: %w", services[i][0], err)
			}
			return nil
		})
	}
	err := group.Wait()

	var used []string
	rev.Images = map[string]api.NodeImage{}
	for i, image := range images {
		for _, service := range services[i] {
			rev.Images[service] = image.NodeImage
		}
		if image.ID != "" {
			used, rev.Warnings = append(used, image.ID), append(rev.Warnings, image.Warnings...)
		}
	}
	return cmp.Or(err, w.m.cfg.Store.RecordImages(w.name, rev.DeploymentID, used))
}

func (w *worker) imageRequest(rev *desired.Revision, name string, pin api.NodeImage, exact bool) docker.ImageRequest {
	service := rev.Spec.Services[name]
	return docker.ImageRequest{
		Reference: service.Image, Platform: service.Platform, Policy: service.PullPolicy,
		Pin: pin, Exact: exact, Credentials: rev.Secrets.Registries,
	}
}

// begin stages a revision's files, assigns its ports and stores it as the app's
// pending revision, which is the one being deployed.
func (w *worker) begin(ctx context.Context, rev *desired.Revision, p api.DeployPayload) error {
	lost, err := w.lostVolumes(ctx, w.state().Current)
	if err != nil {
		return err
	}
	if p.RequireVolumes {
		if err := requireVolumes(rev.Spec, lost); err != nil {
			return err
		}
	}
	w.warnAboutLostVolumes(rev, lost)
	warnings, err := w.m.cfg.Mounts.Prepare(ctx, w.mountRevision(rev), rev.FileConflicts)
	if err != nil {
		return err
	}
	rev.Warnings = append(rev.Warnings, warnings...)
	instances, err := w.list(ctx, rev.Spec.Runtime())
	if err != nil {
		return err
	}
	current := w.state().Current
	rev.LongRunning = longRunningServices(current, instances)

	w.m.portsMu.Lock()
	defer w.m.portsMu.Unlock()
	usage := w.portUsage(instances)
	if rev.Slots, err = plan.Slots(rev.Spec, usage, portIsFree); err != nil {
		return err
	}
	if err := rev.SetConfigHashes(w.m.cfg.HashKey); err != nil {
		return err
	}
	for i := range rev.Slots {
		slot := &rev.Slots[i]
		inst := findInstance(instances, *slot)
		if unchanged := current.Slot(slot.Identity()); unchanged != nil {
			*slot = *unchanged
		} else if rev.Spec.IsJob(slot.Service) && inst.State == workload.Exited && inst.Exit != nil {
			slot.Completed = inst.Exit.Code == 0 && current == nil // the job ran before the agent lost its state
		}
		slot.Stopped = p.KeepStopped && isStopped(current, slot.Service)
		if len(lost) > 0 {
			slot.Completed = false // a job's work, such as a migration, may have been lost too
		}
		neverHealthy := inst.Health == api.Unhealthy && !slot.WasReady
		if (inst.State != workload.Running || neverHealthy) && !isCompletedOneShot(*slot) {
			requestNewRun(slot, inst)
		}
	}
	warnAboutImageVolumes(current, rev)
	isFree := func(port api.Port) bool { return portIsFree(port) || mayUseUnpublishedPorts(current, instances) }
	if err := plan.CheckPorts(rev.Slots, usage, isFree); err != nil {
		return err
	}
	defer w.updateMasker()
	return w.commit(func(state *desired.App) {
		if !state.Managed() {
			state.Inherited = map[string]bool{}
			for _, inst := range instances {
				state.Inherited[inst.ID] = plan.Instance{Instance: inst}.Up()
			}
		}
		state.Runtimes = addRuntimes(append([]api.Runtime{rev.Spec.Runtime()}, state.Runtimes...), instances)
		state.Pending, state.Failure, state.NeedsCleanup, state.Removing = rev, nil, true, false
	})
}

// longRunningServices returns the services of rev that are not jobs and have not
// run to completion. The revision may be nil.
func longRunningServices(rev *desired.Revision, instances []workload.Instance) (services []string) {
	if rev == nil {
		return nil
	}
	for _, slot := range rev.Slots {
		inst := findInstance(instances, slot)
		finished := !slot.Stopped && inst.State == workload.Exited && inst.Exit != nil && inst.Exit.Code == 0
		if !rev.Spec.IsJob(slot.Service) && !slot.Completed && !finished {
			services = append(services, slot.Service)
		}
	}
	return slices.Compact(services)
}

// isStopped reports whether an operator has stopped a service of rev, or the whole
// app. The revision may be nil.
func isStopped(rev *desired.Revision, service string) bool {
	if rev == nil {
		return false
	}
	active := slices.ContainsFunc(rev.Slots, func(s desired.Slot) bool { return !s.Stopped && !s.Completed })
	return slices.ContainsFunc(rev.Slots, func(s desired.Slot) bool {
		return s.Stopped && (!active || s.Service == service && !s.Completed)
	})
}

// mayUseUnpublishedPorts reports whether an instance could be listening on a port of the
// node that it does not publish. current is nil if the instances are unmanaged.
func mayUseUnpublishedPorts(current *desired.Revision, instances []workload.Instance) bool {
	return slices.ContainsFunc(instances, func(inst workload.Instance) bool {
		return current == nil || inst.Runtime == api.RuntimeProcess ||
			current.Spec.Services[inst.Service].Container.NetworkMode == "host"
	})
}

// isCompletedOneShot reports whether a slot has completed one-time work. It is false
// for a long-running service that exited cleanly, which a deploy starts again.
func isCompletedOneShot(slot desired.Slot) bool { return slot.Completed && !slot.WasReady }

// findInstance returns the instance that belongs to a slot, or the zero value.
func findInstance(instances []workload.Instance, slot desired.Slot) workload.Instance {
	for _, inst := range instances {
		if slot.Matches(inst.Identity) {
			return inst
		}
	}
	return workload.Instance{}
}

func (w *worker) portUsage(instances []workload.Instance) plan.PortUsage {
	usage := plan.PortUsage{
		Previous: map[string][]api.Port{}, Active: map[string][]api.Port{}, Seed: rand.IntN(1 << 16),
	}
	for _, inst := range instances {
		usage.Previous[desired.Slot{Service: inst.Service, Replica: inst.Replica}.Name()] = inst.Ports
		if (plan.Instance{Instance: inst}).Up() {
			usage.BoundByApp = append(usage.BoundByApp, inst.Ports...)
		}
	}
	for _, other := range w.m.allWorkers() {
		for _, rev := range other.state().Revisions() {
			for _, slot := range rev.Slots {
				if other == w {
					usage.Previous[slot.Name()] = slot.Ports
					continue
				}
				usage.Reserved = append(usage.Reserved, slot.Ports...)
				if !slot.Stopped && !slot.Completed && !slot.Crashed {
					usage.Active[other.name] = append(usage.Active[other.name], slot.Ports...)
				}
			}
		}
	}
	return usage
}

// portIsFree reports whether nothing is bound to a port. It ignores other errors, such
// as a lack of privileges, because they may not affect the runtime.
func portIsFree(port api.Port) bool {
	address := net.JoinHostPort(port.HostIP, strconv.Itoa(port.Published))
	var socket io.Closer
	var err error
	if port.Protocol == "udp" {
		socket, err = net.ListenPacket("udp", address)
	} else {
		socket, err = net.Listen("tcp", address)
	}
	if err == nil {
		socket.Close()
	}
	return !errors.Is(err, syscall.EADDRINUSE)
}
