package dispatch_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"pgregory.net/rapid"
)

// A plan is a fault scenario: which commands are sent, when the agent crashes
// and which requests fail.
type plan struct {
	commands []planned
	crashes  []int // per agent process, the crash point at which it dies
	losses   []loss
	cancels  []int // per tick, the index of the command to cancel
}

type planned struct {
	kind api.AnyKind
	lane string
	tick int           // when it is sent
	took time.Duration // how long its handler runs
}

// requestFault is how a request to the server fails.
type loss int

const (
	answered     loss = iota
	neverArrived      // the server never receives the request
	answerLost        // the server processes it but the response is lost
	serverFailed      // the server returns 500 without processing it
)

// kinds lists the command kinds that the model exercises.
var kinds = []api.AnyKind{api.Deploy, api.Restart, api.Stop, api.Remove}

func drawPlan(rt *rapid.T) plan {
	command := rapid.Custom(func(t *rapid.T) planned {
		return planned{
			kind: rapid.SampledFrom(kinds).Draw(t, "kind"),
			lane: rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "lane"),
			tick: rapid.IntRange(0, 6).Draw(t, "tick"),
			took: time.Duration(rapid.IntRange(1, 90_000).Draw(t, "duration_ms")) * time.Millisecond,
		}
	})
	return plan{
		commands: rapid.SliceOfN(command, 1, 8).Draw(rt, "commands"),
		crashes:  rapid.SliceOfN(rapid.IntRange(1, 12), 0, 6).Draw(rt, "crashes"),
		losses:   rapid.SliceOfN(rapid.SampledFrom([]loss{answered, answered, neverArrived, answerLost, serverFailed}), 0, 12).Draw(rt, "faults"),
		cancels:  rapid.SliceOfN(rapid.IntRange(-1, 7), 0, 6).Draw(rt, "cancels"),
	}
}

// agentProcess simulates one run of the agent. A crash closes its journal, so
// nothing it does afterward is persisted.
type life struct {
	*world
	*dispatch.Dispatcher
	journal *journal.Journal
	ctx     context.Context
	kill    context.CancelFunc
	points  int // crash points left; negative means it never crashes
}

var errDead = errors.New("process crashed")

// crashPoint crashes the process if the plan calls for it. It returns
// errCrashed if the process has crashed, now or earlier.
func (l *life) point() error {
	l.lock.Lock()
	l.points--
	crash := l.points == 0
	l.lock.Unlock()
	if crash {
		l.kill()
		if err := l.journal.Close(); err != nil {
			return err
		}
	}
	return l.dead()
}

func (l *life) dead() error {
	if l.ctx.Err() != nil {
		return errDead
	}
	return nil
}

func (l *life) Notify() { l.point() }

func (w *world) born(n int) (*life, error) {
	j, err := journal.Open(w.path, time.Now)
	if err != nil {
		return nil, err
	}
	l := &life{world: w, journal: j, points: -1}
	if n < len(w.plan.crashes) {
		l.points = w.plan.crashes[n]
	}
	l.ctx, l.kill = context.WithCancel(context.Background())
	l.Dispatcher = dispatch.New(dispatch.Config{
		Node: "node_1", Keys: w.rig, Tier: w.rig, Events: w.rig, Acker: l, Results: l,
		Journal: j, Clock: time.Now, Log: slog.New(slog.DiscardHandler),
		Backoff: func(error, int) time.Duration { return time.Second },
	})
	dispatch.Handle(l.Dispatcher, api.Deploy, func(ctx context.Context, p api.DeployPayload) (res api.DeployResult, err error) {
		return res, l.work(ctx, p.App)
	})
	dispatch.Handle(l.Dispatcher, api.Stop, func(ctx context.Context, p api.StopPayload) (res api.StopResult, err error) {
		return res, l.work(ctx, p.App)
	})
	dispatch.Handle(l.Dispatcher, api.Remove, func(ctx context.Context, p api.RemovePayload) (res api.RemoveResult, err error) {
		return res, l.work(ctx, p.App)
	})
	dispatch.Handle(l.Dispatcher, api.Restart, func(ctx context.Context, p api.RestartPayload) (res api.RestartResult, err error) {
		return res, l.work(ctx, p.App)
	}, l.look)
	return l, nil
}

// Ack sends the ack, with a crash point before and after.
func (l *life) Ack(_ context.Context, id string) ([]api.SecretSet, error) {
	if err := l.point(); err != nil {
		return nil, err
	}
	err := l.accept(id)
	return nil, errors.Join(err, l.point())
}

// commandFor returns the command for app. Each command targets a different app.
func (l *life) of(app string) *sent { return l.named("cmd_" + strings.TrimPrefix(app, "app-")) }

// execute handles every command kind. It sleeps and then records an effect,
// unless the process has crashed.
func (l *life) work(ctx context.Context, app string) error {
	l.lock.Lock()
	c := l.of(app)
	c.attempts++
	if last, ok := l.begun[c.lane]; ok && last > l.order(c) {
		l.fault("%s started after a later command in its lane", c.id)
	}
	l.begun[c.lane] = l.order(c)
	if c.state != api.Acked {
		l.fault("%s ran in state %s", c.id, c.state)
	}
	l.lock.Unlock()
	if err := errors.Join(l.point(), sleep(ctx, c.took)); err != nil {
		return err
	}
	l.lock.Lock()
	if l.dead() == nil {
		c.effects = append(c.effects, time.Now())
	}
	l.lock.Unlock()
	return l.point()
}

// order returns the command's index in sequence order.
func (l *life) order(c *sent) int {
	for i, one := range l.commands {
		if one == c {
			return i
		}
	}
	return -1
}

func (l *life) look(_ context.Context, p api.RestartPayload) (res api.RestartResult, sign string, err error) {
	if err := l.point(); err != nil {
		return res, "", err
	}
	l.lock.Lock()
	defer l.lock.Unlock()
	return res, fmt.Sprint(len(l.of(p.App).effects), " effects"), nil
}

// runUntilCrash runs the process until it crashes or all commands have
// finished.
func (l *life) live() error {
	defer l.Wait()
	defer l.kill()
	if err := l.Resume(l.ctx); err != nil && l.dead() == nil {
		return err
	}
	for ticks := 0; !l.over() && l.dead() == nil; ticks++ {
		if ticks > 1000 {
			return errors.New("commands did not finish within 1000 ticks")
		}
		l.advance()
		err := l.Receive(l.ctx, l.list())
		if err != nil && l.dead() == nil && !errors.Is(err, errNoAnswer) && !errors.Is(err, api.Internal) {
			return err
		}
		if err := l.send(); err != nil && l.dead() == nil {
			return err
		}
		if err := sleep(l.ctx, 10*time.Second); err != nil {
			break
		}
	}
	return nil
}

// sendResults sends all unconfirmed results.
func (l *life) send() error {
	unsent, err := l.journal.List(journal.Finished)
	for _, e := range unsent {
		if l.takeResult(e.ID, *e.Result) {
			err = errors.Join(err, l.journal.Confirm(e.ID))
		}
	}
	return errors.Join(err, l.journal.Prune())
}

// check verifies the invariants on the final state.
func (w *world) check() error {
	for _, c := range w.commands {
		never := c.state.NeverRan()
		probed := c.kind.RecoveryPolicy() == api.RecoveryProbe
		switch {
		case never && (c.attempts > 0 || len(c.effects) > 0):
			w.fault("%s is reported as never run but had %d attempts", c.id, c.attempts)
		case c.attempts > 3:
			w.fault("%s had %d attempts, want at most 3", c.id, c.attempts)
		case probed && len(c.effects) > 1:
			w.fault("%s took effect %d times", c.id, len(c.effects))
		case c.state == api.Succeeded && len(c.effects) == 0:
			w.fault("%s succeeded without an effect", c.id)
		case c.state == api.Lost && c.result.Attempt != 3:
			w.fault("%s was lost after %d attempts, want 3", c.id, c.result.Attempt)
		case c.state == api.Superseded && !c.kind.Supersedes():
			w.fault("%s was superseded but its kind does not allow that", c.id)
		case c.state == api.Failed:
			w.fault("%s failed: %s", c.id, c.result.Error)
		}
	}
	return w.wrong
}

// For any mix of commands, crashes and failed requests: only acked commands
// run, probed commands take effect at most once, no command starts more than
// three times, lanes preserve order, and every command finishes.
func TestNothingIsLostOrRunsTwice(t *testing.T) {
	testenv.Integration(t)
	dir := t.TempDir()
	rapid.Check(t, func(rt *rapid.T) {
		p := drawPlan(rt)
		var err error
		synctest.Test(t, func(t *testing.T) {
			w := &world{rig: newRig(t, filepath.Join(dir, "journal.db")), plan: p, begun: map[string]int{}}
			err = w.run()
		})
		if err := errors.Join(err, os.Remove(filepath.Join(dir, "journal.db"))); err != nil {
			rt.Fatal(err)
		}
	})
}

func (w *world) run() error {
	for n := 0; !w.over(); n++ {
		l, err := w.born(n)
		if err != nil {
			return err
		}
		if err := errors.Join(l.live(), l.journal.Close()); err != nil {
			return err
		}
	}
	return w.check()
}
