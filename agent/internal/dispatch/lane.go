package dispatch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

const (
	maxAttempts = 3                // how often a repeatable command is begun
	patience    = 30 * time.Second // for a handler to end once its time is over
)

// lane is a queue in front of one thing that commands change. It exists while
// something is in it.
type lane struct {
	waiting []job
	at      *turn // of what runs, or ran last
}

type job struct {
	id string
	work
	*turn
	stuck <-chan ending // of a handler that did not end in its time, and may yet
}

// ending is what a handler or a probe has said.
type ending struct {
	output any
	sign   string // of a probe
	err    error
}

// enter puts a job at the end of its lane. One that supersedes takes the place
// of those of its kind that have not begun: the newest intent is what counts.
func (d *Dispatcher) enter(ctx context.Context, name string, j job) {
	d.mu.Lock()
	defer d.mu.Unlock()
	l := d.lanes[name]
	if l == nil {
		l = &lane{}
		d.lanes[name] = l
		d.wg.Go(func() { d.work(ctx, name) })
	}
	j.turn = &turn{of: j.kind.Name(), newer: make(chan string, 1)}
	if j.kind.Supersedes() {
		l.at.overtake(j)
		kept := l.waiting[:0]
		for _, old := range l.waiting {
			if old.kind.Name() != j.kind.Name() || old.begun(d.cfg.Journal) || !d.supersede(old, j) {
				old.overtake(j)
				kept = append(kept, old)
			}
		}
		l.waiting = kept
	}
	l.waiting = append(l.waiting, j)
}

// begun reports whether a job of an earlier process had started: then giving
// way would hide what it may have done.
func (j job) begun(of *journal.Journal) bool {
	e, err := of.Get(j.id)
	return err != nil || e == nil || e.Step != journal.Accepted
}

// supersede reports whether the older one is out of the way: what cannot be
// journalled stays in its place, before the newer one.
func (d *Dispatcher) supersede(old, by job) bool {
	err := d.finish(old.id, api.Result{Status: api.OutcomeSuperseded, Reason: newerCommand, Error: gaveWay(by.id) + beforeAll})
	if err != nil {
		d.cfg.Log.Error("superseded command not journalled", "command", old.id, "err", err)
	}
	return err == nil
}

// work runs a lane until it is empty.
func (d *Dispatcher) work(ctx context.Context, name string) {
	for {
		d.mu.Lock()
		l := d.lanes[name]
		if len(l.waiting) == 0 || ctx.Err() != nil {
			delete(d.lanes, name)
			d.mu.Unlock()
			return
		}
		d.mu.Unlock()
		select {
		case d.slots <- struct{}{}:
		case <-ctx.Done():
			continue
		}
		j, ok := d.next(l)
		if ok {
			d.carryOn(ctx, &j)
		}
		<-d.slots
		j.settle(ctx) // two handlers are never at one lane, and this one may take for ever
	}
}

// settle waits for a handler that is stuck.
func (j *job) settle(ctx context.Context) {
	if j.stuck == nil {
		return
	}
	select {
	case <-j.stuck:
		j.stuck = nil
	case <-ctx.Done():
	}
}

// carryOn runs a job, and takes it up again as the next process would while
// its steps cannot be journalled: a full disk is not for ever.
func (d *Dispatcher) carryOn(ctx context.Context, j *job) {
	for failures := 1; ; failures++ {
		j.settle(ctx)
		err := d.run(ctx, j)
		if err == nil || ctx.Err() != nil {
			return
		}
		d.cfg.Log.Error("command not carried on; trying again", "command", j.id, "err", err)
		select {
		case <-ctx.Done():
			return
		case <-time.After(d.cfg.Backoff(err, failures)):
		}
	}
}

// next takes the first job only when there is a slot for it, so that it can be
// superseded until then.
func (d *Dispatcher) next(l *lane) (j job, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(l.waiting) == 0 {
		return j, false
	}
	j, l.waiting = l.waiting[0], l.waiting[1:]
	l.at = j.turn
	return j, true
}

// run takes a job from its permit to its result.
func (d *Dispatcher) run(ctx context.Context, j *job) error {
	e, err := d.cfg.Journal.Get(j.id)
	if err != nil || e == nil || e.Step != journal.Accepted && e.Step != journal.Started {
		return err
	}
	c, err := parse(e.Data)
	if err != nil {
		return err
	}
	allowed, err := d.permit(ctx, j, e)
	if err != nil || !allowed {
		return err
	}
	if e.Step == journal.Accepted && c.StartBy != nil && d.cfg.Clock().After(*c.StartBy) {
		return d.finish(j.id, api.Result{Status: api.OutcomeRejected, Reason: "start_deadline_exceeded", Error: "it was to start by " + c.StartBy.Format(time.RFC3339)})
	}
	if err := d.mayDo(j.kind); err != nil {
		return d.reject(*e, err)
	}
	if e.Step == journal.Started {
		r, again := d.afterCrash(ctx, j, e)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if !again {
			return d.finish(j.id, r)
		}
	}
	var found ending
	if j.probe != nil {
		if found = d.look(ctx, j); found.err != nil {
			return d.conclude(ctx, j, found, api.Result{Attempt: e.Attempt})
		}
	}
	attempt, err := d.cfg.Journal.Start(j.id, found.sign)
	if err != nil {
		return fmt.Errorf("journal start: %w", err)
	}
	fault.At("started")
	r := api.Result{StartedAt: d.moment(), Attempt: attempt}
	return d.conclude(ctx, j, d.handle(ctx, j), r)
}

// permit asks the ack again where it may no longer hold: this process has not
// asked it itself, or it is old. A machine that was restored from a snapshot
// must not run what has run (PROTOCOL.md section 6). The server not being
// reachable is waiting, for as long as it takes.
func (d *Dispatcher) permit(ctx context.Context, j *job, e *journal.Entry) (bool, error) {
	if !j.resumed && d.cfg.Journal.Age(e.AcceptedAt) < api.AckTTL {
		return true, nil
	}
	for failures := 1; ; failures++ {
		allowed, err := d.askAgain(ctx, j, e)
		if err == nil {
			return allowed, nil
		}
		d.cfg.Log.Warn("waiting to ask whether a command may still run", "command", j.id, "err", err)
		select {
		case <-ctx.Done():
			return false, ctx.Err()
		case <-time.After(d.cfg.Backoff(err, failures)):
		}
	}
}

// askAgain is ask for what was accepted before. What has begun and may not go
// on has no result anybody could tell.
func (d *Dispatcher) askAgain(ctx context.Context, j *job, e *journal.Entry) (allowed bool, err error) {
	j.given, allowed, err = d.ask(ctx, j.id)
	if err == nil && !allowed && e.Step == journal.Started {
		d.cfg.Events.Record("command_interrupted", "command "+j.id+" had begun and may not go on")
	}
	return allowed, err
}

// afterCrash says what becomes of a command that was running when its agent
// died: again reports that it is to be run once more.
func (d *Dispatcher) afterCrash(ctx context.Context, j *job, e *journal.Entry) (r api.Result, again bool) {
	if j.kind.RecoveryPolicy() == api.RecoveryProbe {
		seen := d.look(ctx, j)
		switch {
		case seen.err != nil:
			return d.interrupted(e, "the agent ended while it ran, and whether it took effect cannot be seen: "+seen.err.Error()), false
		case seen.sign != "" && seen.sign != e.Fingerprint:
			return d.succeeded(seen.output, e.StartedAt, e.Attempt), false
		}
	}
	switch {
	case j.kind.RecoveryPolicy() == api.RecoveryNone:
		return d.interrupted(e, "the agent ended while it ran"), false
	case e.Attempt >= maxAttempts:
		return d.interrupted(e, fmt.Sprintf("the agent ended %d times while it ran", e.Attempt)), false
	}
	return r, true
}

// interrupted is the result of what had begun and of which nobody can tell.
func (d *Dispatcher) interrupted(e *journal.Entry, why string) api.Result {
	return api.Result{
		Status: api.OutcomeUnknown, Reason: "interrupted", Error: why,
		StartedAt: &e.StartedAt, FinishedAt: d.moment(), Attempt: e.Attempt,
	}
}

// conclude makes a result of what the handler says. When the agent was told to stop
// meanwhile, nothing is said of the command: the next process looks.
func (d *Dispatcher) conclude(ctx context.Context, j *job, said ending, r api.Result) error {
	switch {
	case said.err == nil:
		return d.finish(j.id, d.succeeded(said.output, *r.StartedAt, r.Attempt))
	case ctx.Err() != nil:
		return ctx.Err()
	}
	r.Status, r.Error, r.FinishedAt = api.OutcomeFailed, said.err.Error(), d.moment()
	if problem, ok := errors.AsType[*api.Error](said.err); ok {
		r.Reason, r.Error = string(problem.Code), problem.Detail
	}
	switch {
	case j.stuck != nil:
		r.Status, r.Reason = api.OutcomeUnknown, "stuck"
	case j.by != "" && r.Attempt == 1: // an earlier attempt may have changed something
		r.Status, r.Reason, r.Error = api.OutcomeSuperseded, newerCommand, gaveWay(j.by)+beforeAll
	}
	return d.finish(j.id, r)
}

// handle runs the handler of a job.
func (d *Dispatcher) handle(ctx context.Context, j *job) ending {
	return d.guard(ctx, j, func(ctx context.Context) (e ending) {
		e.output, e.err = j.run(context.WithValue(ctx, turnKey{}, j.turn), j.given)
		return e
	})
}

// look runs the probe of a job.
func (d *Dispatcher) look(ctx context.Context, j *job) ending {
	return d.guard(ctx, j, func(ctx context.Context) (e ending) {
		e.output, e.sign, e.err = j.probe(ctx)
		return e
	})
}

// guard bounds what a kind does. One that does not end when its time is over, on a
// disk that hangs perhaps, is left to itself: the command ends all the same.
func (d *Dispatcher) guard(ctx context.Context, j *job, do func(context.Context) ending) (e ending) {
	bounded, cancel := context.WithTimeout(ctx, j.kind.Timeout())
	defer cancel()
	ended := make(chan ending, 1)
	go func() { ended <- d.safely(bounded, j, do) }()
	select {
	case e = <-ended:
	case <-bounded.Done():
		select {
		case e = <-ended:
		case <-time.After(patience):
			d.cfg.Log.Error("handler does not end", "command", j.id)
			j.stuck, e.err = ended, errors.New("it has not ended yet, and nobody can tell what it does")
		}
	}
	if e.err != nil && ctx.Err() == nil && bounded.Err() != nil {
		e.err = fmt.Errorf("it took longer than %v: %w", j.kind.Timeout(), e.err)
	}
	return e
}

// safely keeps a panic from being the agent's end: it is this command's failure.
func (d *Dispatcher) safely(ctx context.Context, j *job, do func(context.Context) ending) (e ending) {
	defer func() {
		if p := recover(); p != nil {
			d.cfg.Log.Error("handler panicked", "command", j.id, "panic", p, "stack", string(debug.Stack()))
			e = ending{err: fmt.Errorf("the agent has a bug in %s: %v", j.kind.Name(), p)}
		}
	}()
	return do(ctx)
}

func (d *Dispatcher) succeeded(output any, started time.Time, attempt int) api.Result {
	r := api.Result{Status: api.OutcomeSucceeded, StartedAt: &started, FinishedAt: d.moment(), Attempt: attempt}
	text, err := json.Marshal(output)
	if err != nil {
		d.cfg.Log.Error("output not encoded", "err", err)
		return r
	}
	r.Output = text
	return r
}

func (d *Dispatcher) moment() *time.Time {
	now := d.cfg.Clock().Round(0).UTC()
	return &now
}
