package dispatch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

const (
	maxAttempts = 3                // maximum number of times a retryable command is started
	cancelGrace = 30 * time.Second // how long a handler may take to return after cancellation
)

// lane is a queue of commands that modify the same resource. It exists only
// while it has a running or waiting job.
type lane struct {
	waiting  []job
	current  *preemption   // preemption state of the running or most recent job
	queued   chan struct{} // signaled when a job is added
	lastDone chan struct{} // closed when the most recently queued job has run
}

// job is a command that is queued or running in a lane.
type job struct {
	id string
	task
	*preemption
	stuck <-chan outcome  // non-nil while a timed-out handler is still running
	done  chan struct{}   // closed when the job has run
	after <-chan struct{} // done channel of a job in another lane that must run first, or nil
}

// outcome is the return value of a handler or probe.
type outcome struct {
	output      any
	fingerprint string // set only by a [Probe]
	err         error
}

// enqueue appends j to the named lane. If commands of j's kind supersede older
// ones, j replaces queued jobs of that kind that have not started. If j.preempts is
// set, enqueue also asks the lane's other jobs to stop if they are still preparing,
// such as a deploy that is pulling images (see [Preemptible]).
func (d *Dispatcher) enqueue(ctx context.Context, name string, j job) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.draining {
		return
	}
	l := d.lanes[name]
	if l == nil {
		l = &lane{queued: make(chan struct{}, 1)}
		d.lanes[name] = l
		d.wg.Go(func() { d.runLane(ctx, name) })
	}
	j.preemption = &preemption{newer: make(chan string, 1), interrupted: make(chan struct{})}
	if j.kind.Supersedes() {
		l.waiting = slices.DeleteFunc(l.waiting, func(old job) bool {
			return old.kind.Name() == j.kind.Name() && !old.mayHaveStarted(d.cfg.Journal) && d.supersede(old, j)
		})
	}
	if j.preempts {
		l.waiting = slices.DeleteFunc(l.waiting, func(old job) bool {
			return old.blocked() && !old.mayHaveStarted(d.cfg.Journal) && d.supersede(old, j)
		})
		l.current.preempt(j)
		for _, old := range l.waiting {
			old.preempt(j)
		}
	}
	if other := d.lanes[j.waitsFor]; j.waitsFor != "" && other != nil {
		j.after = other.lastDone
	}
	j.done = make(chan struct{})
	l.waiting, l.lastDone = append(l.waiting, j), j.done
	select {
	case l.queued <- struct{}{}:
	default:
	}
}

// blocked reports whether the job is waiting for a job in another lane.
func (j job) blocked() bool {
	select {
	case <-j.after:
		return false
	default:
		return j.after != nil
	}
}

// mayHaveStarted reports whether a previous agent process may have started the
// job. Marking such a job superseded would hide its effects.
func (j job) mayHaveStarted(jrnl *journal.Journal) bool {
	e, err := jrnl.Get(j.id)
	return err != nil || e == nil || e.Step != journal.Accepted
}

// supersede records that old was superseded and reports whether that succeeded.
// If the journal write fails, old must keep its place in the queue.
func (d *Dispatcher) supersede(old, newer job) bool {
	err := d.finish(old.id, api.Result{
		Status: api.OutcomeSuperseded,
		Reason: reasonNewerCommand,
		Error:  supersededMessage(newer.id) + noChangesSuffix,
	})
	if err != nil {
		d.cfg.Log.Error("failed to journal superseded command", "command", old.id, "err", err)
	}
	return err == nil
}

// runLane runs the lane's jobs in order until it is empty or ctx is done.
func (d *Dispatcher) runLane(ctx context.Context, name string) {
	for {
		d.mu.Lock()
		l := d.lanes[name]
		if len(l.waiting) == 0 || ctx.Err() != nil {
			delete(d.lanes, name)
			d.mu.Unlock()
			return
		}
		first := l.waiting[0]
		d.mu.Unlock()
		if first.blocked() { // wait without a concurrency slot, which the other lane may need
			select {
			case <-first.after:
			case <-l.queued:
			case <-ctx.Done():
			}
			continue
		}
		slots := d.slots
		if first.kind.Name() == api.BuildImage.Name() {
			// Builds take a long time and must not delay deploys. Their number is
			// limited by their lanes.
			slots = make(chan struct{}, 1)
		}
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			continue
		}
		j, ok := d.next(l)
		if ok {
			d.runWithRetry(ctx, &j)
			close(j.done)
		}
		<-slots
		// A lane never runs two handlers at once. A stuck handler may never return, so
		// wait for it without holding a concurrency slot.
		j.waitIfStuck(ctx)
	}
}

// waitIfStuck blocks until a timed-out handler returns or ctx is done.
func (j *job) waitIfStuck(ctx context.Context) {
	if j.stuck == nil {
		return
	}
	select {
	case <-j.stuck:
		j.stuck = nil
	case <-ctx.Done():
	}
}

// runWithRetry runs a job, retrying while the journal cannot be written, for
// example because the disk is full. Retries follow the crash recovery rules.
func (d *Dispatcher) runWithRetry(ctx context.Context, j *job) {
	for failures := 1; ; failures++ {
		j.waitIfStuck(ctx)
		err := d.run(ctx, j)
		if err == nil || ctx.Err() != nil {
			return
		}
		d.cfg.Log.Error("failed to process command; retrying", "command", j.id, "err", err)
		select {
		case <-ctx.Done():
			return
		case <-time.After(d.cfg.Backoff(err, failures)):
		}
	}
}

// next dequeues the lane's first job. Call it only while holding a concurrency
// slot, so that a job can still be superseded while it waits for one.
func (d *Dispatcher) next(l *lane) (j job, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(l.waiting) == 0 || l.waiting[0].blocked() {
		return j, false
	}
	j, l.waiting = l.waiting[0], l.waiting[1:]
	l.current = j.preemption
	return j, true
}

// run checks that a job may still run, executes it and journals the result.
func (d *Dispatcher) run(ctx context.Context, j *job) error {
	e, err := d.cfg.Journal.Get(j.id)
	if err != nil || e == nil || e.Step != journal.Accepted && e.Step != journal.Started {
		return err
	}
	c, err := parse(e.Data)
	if err != nil {
		return err
	}
	allowed, err := d.ensureAck(ctx, j, e)
	if err != nil || !allowed {
		return err
	}
	if e.Step == journal.Accepted && c.StartBy != nil && d.cfg.Clock().After(*c.StartBy) {
		return d.finish(j.id, api.Result{
			Status: api.OutcomeRejected,
			Reason: "start_deadline_exceeded",
			Error:  "missed start deadline " + c.StartBy.Format(time.RFC3339),
		})
	}
	if err := d.checkTier(j.kind, j.tier); err != nil {
		return d.reject(*e, err)
	}
	if e.Step == journal.Started {
		r, retry := d.planCrashRecovery(ctx, j, e)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if !retry {
			return d.finish(j.id, r)
		}
	}
	var before outcome
	if j.probe != nil {
		if before = d.runProbe(ctx, j); before.err != nil {
			return d.recordOutcome(ctx, j, before, api.Result{Attempt: e.Attempt})
		}
	}
	attempt, err := d.cfg.Journal.Start(j.id, before.fingerprint)
	if err != nil {
		return fmt.Errorf("journal start: %w", err)
	}
	fault.CrashPoint("started")
	r := api.Result{StartedAt: d.timestamp(), Attempt: attempt}
	return d.recordOutcome(ctx, j, d.runHandler(WithAttempt(ctx, attempt), j), r)
}

// ensureAck reports whether the job may run. It repeats the ack if the previous
// one has expired or was sent by another agent process, so that a machine
// restored from a snapshot does not rerun commands. It retries until the server
// responds or ctx is done. See PROTOCOL.md, "Acknowledgement".
func (d *Dispatcher) ensureAck(ctx context.Context, j *job, e *journal.Entry) (bool, error) {
	if !j.resumed && d.cfg.Journal.Age(e.AcceptedAt) < api.AckTTL {
		return true, nil
	}
	for failures := 1; ; failures++ {
		allowed, err := d.renewAck(ctx, j, e)
		if err == nil {
			return allowed, nil
		}
		d.cfg.Log.Warn("failed to renew command ack; retrying", "command", j.id, "err", err)
		select {
		case <-ctx.Done():
			return false, ctx.Err()
		case <-time.After(d.cfg.Backoff(err, failures)):
		}
	}
}

// renewAck repeats the ack of an accepted command. If the server refuses a
// command that already started, there is no result to send, so it records an
// event instead.
func (d *Dispatcher) renewAck(ctx context.Context, j *job, e *journal.Entry) (allowed bool, err error) {
	j.secrets, allowed, err = d.ack(ctx, j.id)
	if err == nil && !allowed && e.Step == journal.Started {
		d.cfg.Events.Record("command_interrupted", "command "+j.id+" was interrupted and may not resume")
	}
	return allowed, err
}

// planCrashRecovery decides what to do with a command that was running when the agent
// exited. It either sets retry or returns the final result.
func (d *Dispatcher) planCrashRecovery(ctx context.Context, j *job, e *journal.Entry) (r api.Result, retry bool) {
	if j.kind.RecoveryPolicy() == api.RecoveryProbe {
		probed := d.runProbe(ctx, j)
		switch {
		case probed.err != nil:
			msg := "agent exited during the command and could not check whether it took effect: "
			return d.interruptedResult(e, msg+probed.err.Error()), false
		case probed.fingerprint != "" && probed.fingerprint != e.Fingerprint:
			return d.successResult(probed.output, e.StartedAt, e.Attempt), false
		}
	}
	switch {
	case j.kind.RecoveryPolicy() == api.RecoveryNone:
		return d.interruptedResult(e, "agent exited during the command"), false
	case e.Attempt >= maxAttempts:
		return d.interruptedResult(e, fmt.Sprintf("agent exited %d times during the command", e.Attempt)), false
	}
	return r, true
}

// interruptedResult returns the result for a started command whose outcome is
// unknown.
func (d *Dispatcher) interruptedResult(e *journal.Entry, message string) api.Result {
	return api.Result{
		Status: api.OutcomeUnknown, Reason: "interrupted", Error: message,
		StartedAt: &e.StartedAt, FinishedAt: d.timestamp(), Attempt: e.Attempt,
	}
}

// recordOutcome journals the result for a handler's outcome. A failure during
// shutdown is not recorded; the next agent process recovers the command.
func (d *Dispatcher) recordOutcome(ctx context.Context, j *job, out outcome, r api.Result) error {
	switch {
	case out.err == nil:
		return d.finish(j.id, d.successResult(out.output, *r.StartedAt, r.Attempt))
	case ctx.Err() != nil:
		return ctx.Err()
	}
	r.Status, r.Error, r.FinishedAt = api.OutcomeFailed, out.err.Error(), d.timestamp()
	if apiErr, ok := errors.AsType[*api.Error](out.err); ok {
		r.Reason, r.Error = string(apiErr.Code), apiErr.Detail
	}
	if e, ok := errors.AsType[outputError](out.err); ok {
		r.Output, _ = json.Marshal(e.output) // the failure is reported even without its output
	}
	switch {
	case errors.Is(out.err, ErrOutcomeUnknown):
		r.Status, r.Reason = api.OutcomeUnknown, "interrupted"
	case j.stuck != nil:
		r.Status, r.Reason = api.OutcomeUnknown, "stuck"
	case j.supersededBy != "" && r.Attempt == 1: // an earlier attempt may have changed something
		r.Status, r.Reason = api.OutcomeSuperseded, reasonNewerCommand
		r.Error = supersededMessage(j.supersededBy) + noChangesSuffix
	}
	return d.finish(j.id, r)
}

// runHandler runs the job's handler.
func (d *Dispatcher) runHandler(ctx context.Context, j *job) outcome {
	return d.callWithTimeout(ctx, j, func(ctx context.Context) (out outcome) {
		out.output, out.err = j.run(context.WithValue(ctx, preemptionKey{}, j.preemption), j.secrets)
		return out
	})
}

// runProbe runs the job's probe.
func (d *Dispatcher) runProbe(ctx context.Context, j *job) outcome {
	return d.callWithTimeout(ctx, j, func(ctx context.Context) (out outcome) {
		out.output, out.fingerprint, out.err = j.probe(ctx)
		return out
	})
}

// callWithTimeout calls fn with the timeout of the job's kind. If fn ignores
// cancellation, for example because it is blocked on a hung disk, it is left
// running and the job is marked stuck.
func (d *Dispatcher) callWithTimeout(ctx context.Context, j *job, fn func(context.Context) outcome) (out outcome) {
	callCtx, cancel := context.WithTimeout(WithCommandID(ctx, j.id), j.kind.Timeout())
	defer cancel()
	done := make(chan outcome, 1)
	go func() { done <- d.callWithRecover(callCtx, j, fn) }()
	select {
	case out = <-done:
	case <-callCtx.Done():
		select {
		case out = <-done:
		case <-time.After(cancelGrace):
			d.cfg.Log.Error("handler did not return after cancellation", "command", j.id)
			j.stuck, out.err = done, errors.New("handler is still running and its outcome is unknown")
		}
	}
	if out.err != nil && ctx.Err() == nil && callCtx.Err() != nil {
		out.err = fmt.Errorf("timed out after %v: %w", j.kind.Timeout(), out.err)
	}
	return out
}

// callWithRecover calls fn and converts a panic into a command failure.
func (d *Dispatcher) callWithRecover(ctx context.Context, j *job, fn func(context.Context) outcome) (out outcome) {
	defer func() {
		if p := recover(); p != nil {
			d.cfg.Log.Error("handler panicked", "command", j.id, "panic", p, "stack", string(debug.Stack()))
			out = outcome{err: fmt.Errorf("agent panicked in %s: %v", j.kind.Name(), p)}
		}
	}()
	return fn(ctx)
}

func (d *Dispatcher) successResult(output any, started time.Time, attempt int) api.Result {
	r := api.Result{Status: api.OutcomeSucceeded, StartedAt: &started, FinishedAt: d.timestamp(), Attempt: attempt}
	data, err := json.Marshal(output)
	if err != nil {
		d.cfg.Log.Error("failed to encode command output", "err", err)
		return r
	}
	r.Output = data
	return r
}

func (d *Dispatcher) timestamp() *time.Time {
	now := d.cfg.Clock().Round(0).UTC()
	return &now
}
