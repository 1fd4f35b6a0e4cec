package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/plan"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
)

const (
	// pollInterval is the initial time between observations while waiting for
	// instances. It grows to a second during a long wait.
	pollInterval = 100 * time.Millisecond
	// runtimeOutageTimeout is how long a command waits for an unavailable runtime.
	runtimeOutageTimeout = time.Minute
	// maxStepAttempts is how many times a command attempts the same step.
	maxStepAttempts = 4
	// maxBackoff bounds the delay before a step is repeated.
	maxBackoff       = time.Minute
	maxParallelSteps = 16
)

// An executor runs the loop of observing, planning and executing for one app.
// Each replica has at most one step in progress.
type executor struct {
	w         *worker
	ctx       context.Context
	cancel    context.CancelFunc
	repairing bool // steps are not the result of a command

	running  map[string]plan.Step // by slot name, which identifies one replica of a service
	attempts map[stepKey]attempt
	results  chan stepResult
}

type stepKey struct {
	action plan.Action
	slot   string
}

func keyOf(step plan.Step) stepKey { return stepKey{step.Action, step.Slot.Name()} }

// attempt summarizes the recent executions of a step.
type attempt struct {
	count      int
	finishedAt time.Time
	err        error // the result of the last execution
}

type stepResult struct {
	step plan.Step
	err  error
}

// A stepError reports that a replica did not reach its desired state.
type stepError struct {
	message string
	logs    []string
}

func (e *stepError) Error() string { return e.message }

func newExecutor(ctx context.Context, w *worker) *executor {
	ctx, cancel := context.WithCancel(ctx)
	return &executor{
		w: w, ctx: ctx, cancel: cancel, running: map[string]plan.Step{},
		attempts: map[stepKey]attempt{}, results: make(chan stepResult, maxParallelSteps),
	}
}

// watch repairs drift until ctx is done. If a deploy or removal was left
// unfinished, it returns nil as soon as the instances have converged, so that
// the caller can clean up.
func (w *worker) watch(ctx context.Context) error {
	e, state := newExecutor(ctx, w), w.state()
	defer e.close()
	e.repairing = !state.NeedsCleanup && !state.Removing
	for ctx.Err() == nil {
		steps, err := e.plan()
		unfinished := slices.ContainsFunc(steps, func(s plan.Step) bool {
			return s.Action != plan.Fail && (s.Action != plan.Wait || s.Slot.Stopped)
		})
		if !e.repairing && err == nil && !unfinished && len(e.running) == 0 {
			return nil
		}
		e.launch(steps)
		e.wait(w.m.cfg.ReconcileInterval)
	}
	return ctx.Err()
}

// converge runs until the named services have reached their desired state and
// no instance remains to be stopped or removed. While a revision is pending, it
// returns at the first failure. Otherwise it starts as many replicas as possible
// before it returns the failure.
func (w *worker) converge(ctx context.Context, services []string) error {
	e := newExecutor(ctx, w)
	defer e.close()
	relevant := func(s plan.Step) bool {
		return s.Action == plan.Stop || s.Action == plan.Remove ||
			w.state().Target() == nil || slices.Contains(services, s.Slot.Service)
	}
	for start, lastContact := time.Now(), time.Now(); ctx.Err() == nil; {
		steps, err := e.plan()
		if err != nil {
			if time.Since(lastContact) >= runtimeOutageTimeout {
				return fmt.Errorf("%w for %s: %w", errRuntimeUnavailable, runtimeOutageTimeout, err)
			}
			e.wait(time.Second)
			continue
		}
		lastContact = time.Now()
		var failure error
		var remaining []plan.Step
		for _, step := range steps {
			switch err := e.failure(step); {
			case err == nil:
				remaining = append(remaining, step)
			case w.state().Pending != nil, step.Action == plan.Stop, step.Action == plan.Remove:
				e.drain() // canceling would leave the outcome of the other steps unknown
				return err
			case relevant(step):
				failure = cmp.Or(failure, err)
			}
		}
		// Undoing a deploy can restart a probe. Wait for its result, so that the
		// command reports the health of the restored revision.
		probing := w.state().Failure != nil && w.snapshot.Load().probing
		if !probing && !slices.ContainsFunc(slices.AppendSeq(remaining, maps.Values(e.running)), relevant) {
			return failure
		}
		e.launch(remaining)
		e.wait(min(pollInterval+time.Since(start)/50, time.Second))
	}
	return context.Cause(ctx)
}

// errRuntimeUnavailable means that the state of the app's instances is unknown.
var errRuntimeUnavailable = errors.New("the runtime has been unavailable")

// plan observes the app, publishes its status and returns the next steps.
func (e *executor) plan() ([]plan.Step, error) {
	observed, err := e.w.observe(e.ctx)
	if err != nil {
		if e.ctx.Err() == nil {
			e.w.publishUnknown(err)
		}
		// Reset the retry counts, because this outage may have caused the earlier
		// failures.
		clear(e.attempts)
		return nil, err
	}
	observed.Errors = map[string]string{}
	for key, a := range e.attempts {
		if a.err != nil && (key.action == plan.Create || key.action == plan.Start) {
			observed.Errors[key.slot] = max(observed.Errors[key.slot], a.err.Error())
		}
	}
	e.w.recordOutcomes(observed, e.running)
	e.w.updateTraffic(e.ctx, observed)
	steps := plan.Plan(e.w.plannedState(), observed)
	e.w.publish(e.ctx, observed, steps)
	return steps, nil
}

// failure returns an error if a command should give up on a step.
func (e *executor) failure(step plan.Step) error {
	a := e.attempts[keyOf(step)]
	switch _, busy := e.running[step.Slot.Name()]; {
	case busy:
		return nil
	case a.err != nil && (!isRetryable(step, a.err) || a.count >= maxStepAttempts):
		return &stepError{message: fmt.Sprintf("%s %s: %v", step.Action, step.Slot.Name(), a.err)}
	case step.Action != plan.Fail && a.count < maxStepAttempts:
		return nil
	}
	return &stepError{step.Slot.Name() + ": " + step.Reason, e.w.lastLogLines(e.ctx, step.Instance)}
}

// isRetryable reports whether a step may have failed only because of an outage or
// a stale observation. An instance can be deleted at any time, and the engine may
// still be creating one for a request whose connection was lost.
func isRetryable(step plan.Step, err error) bool {
	return isTransient(err) || errors.Is(err, workload.ErrNotFound) ||
		step.Action == plan.Create && errors.Is(err, docker.NameInUse)
}

func isTransient(err error) bool { return errors.Is(err, workload.ErrUnavailable) }

// launch starts the steps that are neither blocked nor backing off.
func (e *executor) launch(steps []plan.Step) {
	observed := e.w.snapshot.Load().observed
	for _, step := range steps {
		a := e.attempts[keyOf(step)]
		_, busy := e.running[step.Slot.Name()]
		backingOff := a.count > 0 && time.Since(a.finishedAt) < min(time.Second<<min(a.count-1, 10), maxBackoff)
		if step.Action == plan.Wait || step.Action == plan.Fail ||
			busy || backingOff || len(e.running) == maxParallelSteps {
			continue
		}
		e.w.log.Debug("executing step", "action", step.Action, "instance", step.Slot.Name())
		e.running[step.Slot.Name()] = step
		go func() { e.results <- stepResult{step, e.w.execute(e.ctx, step, observed)} }()
	}
}

// wait returns when a step finishes, a probe result changes or timeout elapses.
// Results are received only between observations, so a replica that is not busy
// has always been observed after its last step.
func (e *executor) wait(timeout time.Duration) {
	select {
	case r := <-e.results:
		e.finish(r)
	case <-e.w.observer.probeChanged:
	case <-time.After(timeout):
	case <-e.ctx.Done():
	}
	for len(e.results) > 0 {
		e.finish(<-e.results)
	}
}

// finish records the result of a step and reports a repair as an event.
func (e *executor) finish(r stepResult) {
	step, last := r.step, e.attempts[keyOf(r.step)]
	if time.Since(last.finishedAt) > 5*maxBackoff && last.err == nil {
		last.count = 0
	}
	delete(e.running, step.Slot.Name())
	e.attempts[keyOf(step)] = attempt{last.count + 1, time.Now(), r.err}

	action := fmt.Sprintf("%s %s (%s)", step.Action, step.Slot.Name(), step.Reason)
	switch {
	case !e.repairing || e.ctx.Err() != nil:
	case r.err != nil && last.err == nil:
		e.w.reportWarning("app_repair_failed", fmt.Sprintf("failed to %s; will retry: %v", action, r.err))
	case r.err == nil && (step.Action != plan.Start || step.Instance.State != workload.Created):
		e.w.reportWarning("app_repaired", "corrected drift: "+action)
	}
}

// drain waits for the running steps.
func (e *executor) drain() {
	for len(e.running) > 0 {
		e.finish(<-e.results)
	}
}

// close cancels the running steps and waits for them.
func (e *executor) close() {
	e.cancel()
	e.drain()
}
