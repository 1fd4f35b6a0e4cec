package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/probe"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

const (
	defaultMinReady     = 3 * time.Second
	defaultReadyTimeout = 5 * time.Minute
	defaultJobTimeout   = 15 * time.Minute
	// crashTolerance is how long a service may keep crashing before it counts as
	// failed, if the other services of its app are already up.
	crashTolerance = 20 * time.Second
)

// Observed is the actual state of an app.
type Observed struct {
	Instances []Instance
	// BootID changes whenever the machine or the app's container engine restarts.
	BootID string
	Errors map[string]string // why the last create or start failed, by slot name
}

// Instance is an instance together with its recent history.
type Instance struct {
	workload.Instance
	Uptime      time.Duration // time since the latest start
	NotReadyFor time.Duration // time since it was started or last ready
	HealthyFor  time.Duration // time since its health check began to pass; otherwise 0
	Unstable    bool          // crashed too recently to count as running
	Probe       probe.Result
}

// Up reports whether the instance is running or will be restarted by its runtime.
func (i Instance) Up() bool { return i.State == workload.Running || i.State == workload.Restarting }

// Find returns the instance that belongs to a slot, if there is one.
func (o Observed) Find(slot desired.Slot) (Instance, bool) {
	for _, inst := range o.Instances {
		if slot.Matches(inst.Identity) {
			return inst, true
		}
	}
	return Instance{}, false
}

// Phase is the progress of a slot toward its desired state.
type Phase int

// Phases.
const (
	NeedsStart Phase = iota // must be created, started or restarted
	Starting                // may still become ready or complete
	Ready
	Completed
	Stopped
	Failed // is not expected to become ready
)

// Status is the condition of a slot ([desired.Slot]), which is one replica of a
// service.
type Status struct {
	Phase   Phase
	State   api.InstanceState
	Health  api.InstanceHealth
	Message string // why it is not ready; may contain secrets
	// ChecksPass is true if the instance is running and passes its health check and its
	// configured readiness probe, where it has them. Services that depend on this one
	// with the Compose condition service_healthy wait for it to be true.
	ChecksPass bool
}

// Assess returns the status of one of a revision's slots.
func Assess(rev *desired.Revision, slot desired.Slot, o Observed) Status {
	inst, exists := o.Find(slot)
	switch {
	case slot.Completed && !inst.Up():
		return Status{Phase: Completed, State: api.InstanceCompleted}
	case slot.Stopped && inst.Up():
		return Status{Phase: Stopped, State: api.InstanceRunning, Message: "stopping"}
	case slot.Stopped:
		return Status{Phase: Stopped, State: api.InstanceStopped}
	case !exists:
		return needsStart(slot, o, "instance does not exist")
	case inst.State == workload.Created,
		// A request to start or restart the instance stores its run ID in ObsoleteRun.
		// Every start changes the ID, so a match means that the request is still pending.
		slot.ObsoleteRun == desired.RunID(inst.Instance),
		namespaceOwnerReplaced(rev, slot, o), namespaceOwnerRestarted(rev, inst, o):
		return needsStart(slot, o, "waiting to start")
	case inst.State == workload.Exited:
		return assessExited(rev, slot, inst, o)
	}
	status := assessUp(rev, slot, inst, o)
	if limit := readyTimeout(rev, inst); status.Phase == Starting && inst.NotReadyFor >= limit {
		status.Phase, status.Message = Failed, fmt.Sprintf("not ready after %s: %s", limit, status.Message)
		if status.Health == api.HealthStarting {
			status.Health = api.Unhealthy
			status.Message += "; if it needs more time, increase x-beckon.ready_timeout"
		}
	}
	return status
}

func needsStart(slot desired.Slot, o Observed, message string) Status {
	if err := o.Errors[slot.Name()]; err != "" {
		return Status{Phase: NeedsStart, State: api.InstanceFailed, Message: err}
	}
	return Status{Phase: NeedsStart, State: api.InstancePending, Message: message}
}

func assessExited(rev *desired.Revision, slot desired.Slot, inst Instance, o Observed) Status {
	service, policy := rev.Spec.Services[slot.Service], rev.RestartPolicy(slot.Service)
	_, hasProbe := probe.For(service)
	succeeded := inst.Exit != nil && inst.Exit.Code == 0 && inst.Error == ""
	switch {
	case succeeded && rev.Spec.IsJob(slot.Service):
		return Status{Phase: Completed, State: api.InstanceCompleted}
	case policy == api.RestartAlways, policy == api.RestartUnlessStopped, inst.Error != "",
		slot.BootID != o.BootID && !slot.Crashed: // stopped by a reboot or an engine restart
		return needsStart(slot, o, DescribeExit(inst.Instance))
	case succeeded && !slot.WasReady && slices.Contains(rev.LongRunning, slot.Service):
		return Status{Phase: Failed, State: api.InstanceFailed, Message: DescribeExit(inst.Instance) +
			", but the service used to keep running; if it should run to completion, set x-beckon.job"}
	case succeeded && (slot.WasReady || len(service.Ports) == 0 && !hasProbe):
		return Status{Phase: Completed, State: api.InstanceCompleted}
	}
	return Status{Phase: Failed, State: api.InstanceFailed, Message: DescribeExit(inst.Instance)}
}

func assessUp(rev *desired.Revision, slot desired.Slot, inst Instance, o Observed) Status {
	if inst.State == workload.Restarting || inst.Unstable {
		status := Status{Phase: Starting, State: api.InstanceRestarting, Message: DescribeExit(inst.Instance)}
		if inst.State == workload.Restarting && !mayRecoverFromCrashes(rev, inst, o) {
			status.Phase = Failed
		}
		return status
	}
	service := rev.Spec.Services[slot.Service]
	p, hasProbe := probe.For(service)
	hasExplicitProbe := hasProbe && !p.Implicit
	hasExplicitCheck := hasExplicitProbe || inst.Health != ""
	minReady := time.Duration(service.MinReadyS) * time.Second
	if minReady == 0 && !hasExplicitCheck && !hasProbe {
		minReady = defaultMinReady
	}
	status := Status{
		Phase: Starting, State: api.InstanceRunning, Health: api.HealthStarting,
		ChecksPass: cmp.Or(inst.Health, api.Healthy) == api.Healthy &&
			(!hasExplicitProbe || inst.Probe.Health == api.Healthy),
	}
	switch {
	case rev.Spec.IsJob(slot.Service):
		status.Message = "job is still running"
	case inst.Health == api.Unhealthy:
		status.Health = api.Unhealthy
		status.Message = strings.TrimSuffix("health check is failing: "+inst.HealthOutput, ": ")
		// Fail at once, with two exceptions. An instance that was ready before may
		// recover once a dependency is back. A service that sets a ready timeout may
		// need longer to start than its image's health check allows.
		if !slot.WasReady && service.ReadyTimeoutS == 0 {
			status.Phase = Failed
		}
	case inst.Health == api.HealthStarting:
		status.Message = "waiting for the health check"
	case (hasExplicitProbe || hasProbe && !slot.WasReady) && inst.Probe.Health != api.Healthy:
		status.Health = cmp.Or(inst.Probe.Health, api.HealthStarting)
		status.Message = "readiness probe: " + cmp.Or(inst.Probe.Message, "no result yet")
	case !slot.WasReady && inst.Uptime < minReady:
		status.Message = fmt.Sprintf("checking that it stays up for %s", minReady)
	case hasExplicitCheck:
		status.Phase, status.Health = Ready, api.Healthy
	default:
		status.Phase, status.Health = Ready, ""
	}
	return status
}

// mayRecoverFromCrashes reports whether a crashing instance is worth waiting for. Many
// services rely on their restart policy to wait for a database, which can take
// a minute to initialize and often has no health check.
func mayRecoverFromCrashes(rev *desired.Revision, inst Instance, o Observed) bool {
	if len(rev.Spec.Services) == 1 {
		return false
	}
	mayBeInitializing := func(other Instance) bool {
		return other.Service != inst.Service && other.DeploymentID == rev.DeploymentID &&
			other.State == workload.Running && other.Uptime < readyTimeout(rev, inst) &&
			other.HealthyFor <= inst.Uptime // not yet healthy when the crashed run began
	}
	return inst.NotReadyFor < crashTolerance || slices.ContainsFunc(o.Instances, mayBeInitializing)
}

// readyTimeout returns how long an instance may take to become ready.
func readyTimeout(rev *desired.Revision, inst Instance) time.Duration {
	service := rev.Spec.Services[inst.Service]
	minReady := time.Duration(service.MinReadyS) * time.Second
	switch {
	case service.ReadyTimeoutS > 0:
		return max(time.Duration(service.ReadyTimeoutS)*time.Second, minReady)
	case rev.Spec.IsJob(inst.Service):
		return defaultJobTimeout
	case inst.Health == api.HealthStarting && !inst.Unstable:
		return time.Hour // the health check's own retries normally end the wait
	}
	return defaultReadyTimeout + minReady
}

// OwnerIDs returns the instance IDs of a service's namespace owners, by service name.
// A namespace owner is another service whose network, PID or IPC namespace this one
// joins, as with "network_mode: service:NAME". The ID is that of the owner's first
// replica. Owners without an instance are omitted.
func OwnerIDs(rev *desired.Revision, service string, o Observed) map[string]string {
	owners := rev.Spec.Services[service].NamespaceOwners()
	if len(owners) == 0 {
		return nil
	}
	ids := map[string]string{}
	for _, slot := range rev.Slots {
		if inst, ok := o.Find(slot); ok && slot.Replica == 1 && slices.Contains(owners, slot.Service) {
			ids[slot.Service] = inst.ID
		}
	}
	return ids
}

// namespaceOwnerReplaced reports whether a slot's instance refers to the namespace of an
// instance that no longer exists.
func namespaceOwnerReplaced(rev *desired.Revision, slot desired.Slot, o Observed) bool {
	return len(slot.OwnerIDs) > 0 && !maps.Equal(slot.OwnerIDs, OwnerIDs(rev, slot.Service, o))
}

// namespaceOwnerRestarted reports whether inst shares the namespace of another
// instance that has since restarted. Docker leaves inst in the old namespace,
// without a network.
func namespaceOwnerRestarted(rev *desired.Revision, inst Instance, o Observed) bool {
	owners := OwnerIDs(rev, inst.Service, o)
	return inst.State == workload.Running && slices.ContainsFunc(o.Instances, func(owner Instance) bool {
		// Start times are precise but follow the wall clock. Also comparing the
		// uptimes prevents repeated restarts after the clock is set back.
		return owners[owner.Service] == owner.ID && owner.State == workload.Running && !owner.Unstable &&
			owner.StartedAt.After(inst.StartedAt) && owner.Uptime < inst.Uptime
	})
}

// DescribeExit explains why an instance is not running.
func DescribeExit(inst workload.Instance) string {
	switch {
	case inst.Error != "":
		return "instance failed to start: " + inst.Error
	case inst.Exit == nil:
		return "instance exited"
	case inst.Exit.OOM:
		return fmt.Sprintf("instance ran out of memory and was killed (exit code %d); increase its memory limit",
			inst.Exit.Code)
	}
	return fmt.Sprintf("instance exited with code %d", inst.Exit.Code)
}
