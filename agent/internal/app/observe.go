package app

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/plan"
	"github.com/beckon-fleet/beckon/agent/internal/probe"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// minStableUptime is how long an instance must run after a crash to count as
	// running again.
	minStableUptime = 10 * time.Second
	// maxCrashLoopPeriod is the longest time between the crashes of a crash loop.
	maxCrashLoopPeriod = time.Minute
	// exitSettleTime is how long to wait before recording that a service completed
	// or crashed. The exit may instead be part of a shutdown of the container
	// engine, which still responds to requests while it shuts down.
	// The delay exceeds the 90 seconds that systemd allows for stopping a unit.
	exitSettleTime = 2 * time.Minute
)

// An observer adds history and probe results to what the runtimes report. It
// measures with the monotonic clock, so wall clock adjustments have no effect.
type observer struct {
	cfg          Config
	probeChanged loop.Signal
	histories    map[string]*history // by instance ID
	bootID       string              // changes when the machine or the container engine restarts
	bootIDValid  bool                // if false, the next observation reads bootID again
}

// history holds the state that an observer tracks for one instance across observations.
type history struct {
	runID         string
	restarts      int
	runningSince  time.Time
	notReadySince time.Time
	healthySince  time.Time      // zero unless the health check passes
	exitedAt      time.Time      // zero unless the instance has exited
	stableAfter   time.Duration  // required uptime; zero unless the run follows a crash
	lastExit      *workload.Exit // retained across automatic restarts
	healthOutput  string         // from when the instance turned unhealthy
	logs          []string       // cached by lastLogLines; nil until read
	state         workload.State
	health        api.InstanceHealth
	probe         probe.Probe
	monitor       *probe.Monitor
}

func newObserver(cfg Config) observer {
	return observer{cfg: cfg, probeChanged: loop.NewSignal(), histories: map[string]*history{}}
}

// reset stops all probes and discards all history.
func (o *observer) reset() {
	for _, h := range o.histories {
		h.monitor.Stop()
	}
	clear(o.histories)
}

// resetReadinessTimeouts restarts the time that each instance has to become ready.
func (o *observer) resetReadinessTimeouts() {
	o.bootIDValid = false
	for _, h := range o.histories {
		h.notReadySince = time.Now()
	}
}

// observe returns the current state of the app's instances.
func (w *worker) observe(ctx context.Context) (plan.Observed, error) {
	o, state := &w.observer, w.state()
	instances, err := w.list(ctx, "")
	if err != nil {
		o.bootIDValid = false
		return plan.Observed{}, err
	}
	slices.SortFunc(instances, compareInstances)
	observed := plan.Observed{}
	for _, inst := range instances {
		observed.Instances = append(observed.Instances, o.track(state, inst))
	}
	for id, h := range o.histories {
		if !slices.ContainsFunc(instances, func(inst workload.Instance) bool { return inst.ID == id }) {
			h.monitor.Stop()
			delete(o.histories, id)
		}
	}
	// The boot ID is read after listing the instances, so that it reflects any restart
	// of the machine or container engine that made an instance exit.
	if rev := state.Target(); rev != nil && !o.bootIDValid {
		ctx, cancel := context.WithTimeout(ctx, queryTimeout)
		defer cancel()
		info, err := w.runtime(rev.Spec.Runtime()).Info(ctx)
		if err != nil {
			return plan.Observed{}, err
		}
		changed := info.BootID != o.bootID
		o.bootID, o.bootIDValid = info.BootID, true
		if changed { // the list may be from before the restart
			return w.observe(ctx)
		}
	}
	observed.BootID = o.bootID
	return observed, nil
}

// track updates the history of an instance and starts or stops its probe.
func (o *observer) track(state desired.App, inst workload.Instance) plan.Instance {
	h := o.histories[inst.ID]
	if h == nil {
		h = &history{notReadySince: time.Now()}
		h.beginRun(inst)
		if age := o.cfg.Clock().Sub(inst.StartedAt); age > 0 && !inst.StartedAt.IsZero() {
			h.runningSince = h.runningSince.Add(-age) // it was started before the agent
		}
		o.histories[inst.ID] = h
	} else if h.runID != desired.RunID(inst) {
		h.beginRun(inst)
	}
	if h.state != inst.State {
		h.monitor.Stop()
		h.state, h.monitor, h.logs, h.exitedAt = inst.State, nil, nil, time.Time{}
		if inst.State == workload.Exited {
			h.exitedAt, o.bootIDValid = time.Now(), false
		}
	}
	if h.health == api.HealthStarting && inst.Health == api.Healthy && inst.Restarts == 0 {
		h.notReadySince = time.Now() // restart the readiness timeout, in case the health check was slow
	}
	h.health = inst.Health
	// The exit may be part of an engine restart that is over before the next
	// observation, so keep checking the boot ID until the outcome is stored.
	if s := state.Target().Slot(inst.Identity); s != nil && inst.State == workload.Exited {
		o.bootIDValid = o.bootIDValid && (s.Completed || s.Crashed || s.Stopped)
	}
	if inst.Health != api.Unhealthy {
		h.healthOutput = ""
	} else if h.healthOutput == "" { // retain the first output, so that reports are stable
		h.healthOutput = inst.HealthOutput
	}
	h.lastExit = cmp.Or(inst.Exit, h.lastExit)
	inst.Exit, inst.HealthOutput = h.lastExit, h.healthOutput

	var healthyFor time.Duration
	if inst.Health == api.Healthy {
		h.healthySince = cmp.Or(h.healthySince, time.Now())
		healthyFor = time.Since(h.healthySince)
	} else {
		h.healthySince = time.Time{}
	}
	rev := state.Target()
	if rev.Slot(inst.Identity) == nil {
		rev = state.Current // an old instance receives requests until the deploy is committed
	}
	uptime := time.Since(h.runningSince)
	return plan.Instance{
		Instance: inst, Uptime: uptime, NotReadyFor: time.Since(h.notReadySince), HealthyFor: healthyFor,
		Unstable: uptime < h.stableAfter, Probe: o.probeResult(rev, inst, h),
	}
}

// beginRun resets the history of an instance that has started or restarted.
func (h *history) beginRun(inst workload.Instance) {
	switch period := time.Since(h.runningSince); {
	case inst.Restarts == 0:
		h.stableAfter, h.lastExit, h.notReadySince = 0, nil, time.Now()
	case h.restarts > 0 && period < maxCrashLoopPeriod:
		h.stableAfter = max(minStableUptime, period*3/2) // must outlast the previous run
	default:
		h.stableAfter = minStableUptime
	}
	h.runID, h.restarts, h.runningSince, h.state = desired.RunID(inst), inst.Restarts, time.Now(), ""
}

// probeResult returns the result of the probe that rev defines for an instance.
func (o *observer) probeResult(rev *desired.Revision, inst workload.Instance, h *history) probe.Result {
	slot := rev.Slot(inst.Identity)
	if slot == nil || inst.State != workload.Running || rev.Spec.IsJob(inst.Service) {
		return probe.Result{}
	}
	p, wanted := probe.For(rev.Spec.Services[inst.Service])
	wanted = wanted && !(p.Implicit && slot.WasReady)
	if !wanted || !reflect.DeepEqual(p, h.probe) { // a deploy can change the probe of a running instance
		h.monitor.Stop()
		h.monitor, h.probe = nil, p
	}
	if !wanted {
		return probe.Result{}
	}
	if h.monitor == nil {
		h.monitor = probe.Start(p, o.cfg.Runtimes[inst.Runtime], inst.ID, o.probeChanged)
	}
	return h.monitor.Result()
}

// recordOutcomes stores whether each replica has become ready, completed or
// crashed, so that this is known even after its instance is deleted or the node
// reboots. It skips the replicas in busy, which have a step in progress that may
// have changed them since the observation.
func (w *worker) recordOutcomes(observed plan.Observed, busy map[string]plan.Step) {
	w.commitBestEffort(func(state *desired.App) {
		rev := state.Target()
		if rev == nil {
			return
		}
		replacing := slices.ContainsFunc(rev.Slots, func(s desired.Slot) bool {
			return !s.WasReady && plan.Assess(rev, s, observed).Phase == plan.Starting
		})
		for _, slot := range rev.Slots {
			inst, exists := observed.Find(slot)
			if _, isBusy := busy[slot.Name()]; isBusy || !exists {
				continue
			}
			h, phase := w.observer.histories[inst.ID], plan.Assess(rev, slot, observed).Phase
			// Replacing a service can make the unchanged services that use it fail.
			// They get time to recover, and are started again if they exit.
			unchanged := state.Pending != nil && slot.WasReady && state.Current.Slot(inst.Identity) != nil
			if phase == plan.Ready || unchanged && replacing {
				h.notReadySince = time.Now()
			}
			if unchanged && phase == plan.Failed && inst.State == workload.Exited {
				state.UpdateSlot(inst.Identity, func(s *desired.Slot) { requestNewRun(s, inst.Instance) })
				continue
			}
			oneShot := rev.Spec.IsJob(slot.Service) || phase == plan.Completed && !slot.WasReady
			settled := inst.State == workload.Exited && (oneShot || time.Since(h.exitedAt) >= exitSettleTime)
			state.UpdateSlot(inst.Identity, func(s *desired.Slot) {
				s.WasReady = s.WasReady || phase == plan.Ready
				if inst.Up() {
					s.BootID, s.Completed, s.Crashed = observed.BootID, false, false
				} else if settled {
					s.Completed, s.Crashed = phase == plan.Completed, phase == plan.Failed
				}
			})
		}
	})
}
