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
	commands []plannedCommand
	crashes  []int // the i-th agent process dies at its crashes[i]-th call to crashPoint
	faults   []requestFault
	cancels  []int // at tick i, the command with index cancels[i] is canceled if it is queued
}

type plannedCommand struct {
	kind     api.AnyKind
	lane     string
	tick     int           // when it is sent
	duration time.Duration // how long its handler runs
}

// requestFault is how a request to the server fails.
type requestFault int

const (
	noFault      requestFault = iota
	requestLost               // the server never receives the request
	responseLost              // the server processes it but the response is lost
	serverError               // the server returns 500 without processing it
)

// kinds lists the command kinds that the model exercises.
var kinds = []api.AnyKind{api.Deploy, api.Restart, api.Stop, api.Remove}

func drawPlan(rt *rapid.T) plan {
	command := rapid.Custom(func(t *rapid.T) plannedCommand {
		return plannedCommand{
			kind:     rapid.SampledFrom(kinds).Draw(t, "kind"),
			lane:     rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "lane"),
			tick:     rapid.IntRange(0, 6).Draw(t, "tick"),
			duration: time.Duration(rapid.IntRange(1, 90_000).Draw(t, "duration_ms")) * time.Millisecond,
		}
	})
	fault := rapid.SampledFrom([]requestFault{noFault, noFault, requestLost, responseLost, serverError})
	return plan{
		commands: rapid.SliceOfN(command, 1, 8).Draw(rt, "commands"),
		crashes:  rapid.SliceOfN(rapid.IntRange(1, 12), 0, 6).Draw(rt, "crashes"),
		faults:   rapid.SliceOfN(fault, 0, 12).Draw(rt, "faults"),
		cancels:  rapid.SliceOfN(rapid.IntRange(-1, 7), 0, 6).Draw(rt, "cancels"),
	}
}

// agentProcess simulates one run of the agent. A crash closes its journal, so
// nothing it does afterward is persisted.
type agentProcess struct {
	*model
	*dispatch.Dispatcher
	journal        *journal.Journal
	ctx            context.Context
	kill           context.CancelFunc
	crashCountdown int // crash points left; negative means it never crashes
}

var errCrashed = errors.New("process crashed")

// crashPoint crashes the process if the plan calls for it. It returns
// errCrashed if the process has crashed, now or earlier.
func (a *agentProcess) crashPoint() error {
	a.lock.Lock()
	a.crashCountdown--
	crash := a.crashCountdown == 0
	a.lock.Unlock()
	if crash {
		a.kill()
		if err := a.journal.Close(); err != nil {
			return err
		}
	}
	return a.crashErr()
}

func (a *agentProcess) crashErr() error {
	if a.ctx.Err() != nil {
		return errCrashed
	}
	return nil
}

func (a *agentProcess) Notify() { a.crashPoint() }

func (m *model) startAgent(n int) (*agentProcess, error) {
	j, err := journal.Open(m.path, time.Now)
	if err != nil {
		return nil, err
	}
	a := &agentProcess{model: m, journal: j, crashCountdown: -1}
	if n < len(m.plan.crashes) {
		a.crashCountdown = m.plan.crashes[n]
	}
	a.ctx, a.kill = context.WithCancel(context.Background())
	a.Dispatcher = dispatch.New(dispatch.Config{
		Node: "node_1", Keys: m.fixture, Tier: m.fixture, Events: m.fixture, Acker: a, Results: a,
		Journal: j, Clock: time.Now, Log: slog.New(slog.DiscardHandler),
		Backoff: func(error, int) time.Duration { return time.Second },
	})
	dispatch.Handle(a.Dispatcher, api.Deploy,
		func(ctx context.Context, p api.DeployPayload) (res api.DeployResult, err error) {
			return res, a.execute(ctx, p.AppID)
		})
	dispatch.Handle(a.Dispatcher, api.Stop,
		func(ctx context.Context, p api.ServicesPayload) (res api.DeploymentReport, err error) {
			return res, a.execute(ctx, p.AppID)
		})
	dispatch.Handle(a.Dispatcher, api.Remove,
		func(ctx context.Context, p api.RemovePayload) (res api.RemoveResult, err error) {
			return res, a.execute(ctx, p.AppID)
		})
	dispatch.Handle(a.Dispatcher, api.Restart,
		func(ctx context.Context, p api.ServicesPayload) (res api.DeploymentReport, err error) {
			return res, a.execute(ctx, p.AppID)
		}, a.probe)
	return a, nil
}

// Ack sends the ack, with a crash point before and after.
func (a *agentProcess) Ack(_ context.Context, id string) (api.CommandSecrets, error) {
	if err := a.crashPoint(); err != nil {
		return api.CommandSecrets{}, err
	}
	err := a.handleAck(id)
	return api.CommandSecrets{}, errors.Join(err, a.crashPoint())
}

// commandFor returns the command for app. Each command targets a different app.
func (a *agentProcess) commandFor(app string) *sentCommand {
	return a.byID("cmd_" + strings.TrimPrefix(app, "app-"))
}

// execute handles every command kind. It sleeps and then records an effect,
// unless the process has crashed.
func (a *agentProcess) execute(ctx context.Context, app string) error {
	a.lock.Lock()
	c := a.commandFor(app)
	c.attempts++
	if last, ok := a.lastStarted[c.lane]; ok && last > a.commandIndex(c) {
		a.errorf("%s started after a later command in its lane", c.id)
	}
	a.lastStarted[c.lane] = a.commandIndex(c)
	if c.state != api.Acked {
		a.errorf("%s ran in state %s", c.id, c.state)
	}
	a.lock.Unlock()
	if err := errors.Join(a.crashPoint(), sleep(ctx, c.duration)); err != nil {
		return err
	}
	a.lock.Lock()
	if a.crashErr() == nil {
		c.effects = append(c.effects, time.Now())
	}
	a.lock.Unlock()
	return a.crashPoint()
}

// commandIndex returns the command's position in the order of sending.
func (a *agentProcess) commandIndex(c *sentCommand) int {
	for i, candidate := range a.commands {
		if candidate == c {
			return i
		}
	}
	return -1
}

// probe is the crash recovery probe for restart commands. Its fingerprint changes
// whenever the command takes effect.
func (a *agentProcess) probe(
	_ context.Context, p api.ServicesPayload,
) (res api.DeploymentReport, fingerprint string, err error) {
	if err := a.crashPoint(); err != nil {
		return res, "", err
	}
	a.lock.Lock()
	defer a.lock.Unlock()
	return res, fmt.Sprint(len(a.commandFor(p.AppID).effects), " effects"), nil
}

// runUntilCrash runs the process until it crashes or all commands have
// finished.
func (a *agentProcess) runUntilCrash() error {
	defer a.Wait()
	defer a.kill()
	if err := a.Resume(a.ctx); err != nil && a.crashErr() == nil {
		return err
	}
	for ticks := 0; !a.allFinished() && a.crashErr() == nil; ticks++ {
		if ticks > 1000 {
			return errors.New("commands did not finish within 1000 ticks")
		}
		a.advance()
		err := a.Receive(a.ctx, a.fetch())
		if err != nil && a.crashErr() == nil && !errors.Is(err, errNetwork) && !errors.Is(err, api.Internal) {
			return err
		}
		if err := a.sendResults(); err != nil && a.crashErr() == nil {
			return err
		}
		if err := sleep(a.ctx, 10*time.Second); err != nil {
			break
		}
	}
	return nil
}

// sendResults sends all unconfirmed results.
func (a *agentProcess) sendResults() error {
	unsent, err := a.journal.List(journal.Finished)
	for _, e := range unsent {
		if a.postResult(e.ID, *e.Result) {
			err = errors.Join(err, a.journal.Confirm(e.ID))
		}
	}
	return errors.Join(err, a.journal.Prune())
}

// check verifies the invariants on the final state.
func (m *model) check() error {
	for _, c := range m.commands {
		neverRan := c.state.NeverRan()
		probed := c.kind.RecoveryPolicy() == api.RecoveryProbe
		switch {
		case neverRan && (c.attempts > 0 || len(c.effects) > 0):
			m.errorf("%s is reported as never run but had %d attempts", c.id, c.attempts)
		case c.attempts > 3:
			m.errorf("%s had %d attempts, want at most 3", c.id, c.attempts)
		case probed && len(c.effects) > 1:
			m.errorf("%s took effect %d times", c.id, len(c.effects))
		case c.state == api.Succeeded && len(c.effects) == 0:
			m.errorf("%s succeeded without an effect", c.id)
		case c.state == api.Lost && c.result.Attempt != 3:
			m.errorf("%s was lost after %d attempts, want 3", c.id, c.result.Attempt)
		case c.state == api.Superseded && !c.kind.Supersedes():
			m.errorf("%s was superseded but its kind does not allow that", c.id)
		case c.state == api.Failed:
			m.errorf("%s failed: %s", c.id, c.result.Error)
		}
	}
	return m.violations
}

// For any mix of commands, crashes and failed requests: only acked commands run,
// commands with a crash recovery probe take effect at most once, no command
// starts more than three times, lanes preserve order, and every command
// finishes.
func TestInvariantsHoldUnderRandomFaults(t *testing.T) {
	testenv.SkipIfShort(t)
	path := filepath.Join(t.TempDir(), "journal.db")
	rapid.Check(t, func(rt *rapid.T) {
		p := drawPlan(rt)
		var err error
		synctest.Test(t, func(t *testing.T) {
			m := &model{fixture: newFixture(t, path), plan: p, lastStarted: map[string]int{}}
			err = m.run()
		})
		if err := errors.Join(err, os.Remove(path)); err != nil {
			rt.Fatal(err)
		}
	})
}

func (m *model) run() error {
	for n := 0; !m.allFinished(); n++ {
		a, err := m.startAgent(n)
		if err != nil {
			return err
		}
		if err := errors.Join(a.runUntilCrash(), a.journal.Close()); err != nil {
			return err
		}
	}
	return m.check()
}
