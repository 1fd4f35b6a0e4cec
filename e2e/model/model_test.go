package model

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// scenario is a sequence of operator actions and faults for one to three
// machines.
type scenario struct {
	machines int
	steps    []step
}

// step is one action on a machine or the server. It may set a breakpoint, which
// holds a request until the next step's action is complete.
type step struct {
	action  string        // key of actions
	machine int           // index into fleet.machines
	variant int           // 0 to 3; the meaning depends on the action
	breakAt string        // one of breakpoints
	drop    bool          // fail the held request instead of resuming it
	pause   time.Duration // fake time that passes after the action
}

// breakpoints lists where a request can be held: before or after an agent API
// request, named by its last path segment, or a mutating Docker request
// ("effect"). The empty entries set no breakpoint.
var breakpoints = []string{
	"", "", "", "before commands", "after commands", "before ack", "after ack",
	"before result", "after result", "before effect", "after effect",
	"after heartbeat",
}

// weightedActions repeats each action in proportion to its probability.
var weightedActions = []string{
	"send", "send", "send", "send", "send", "send",
	"kill agent", "kill agent", "kill agent",
	"kill server", "kill server",
	"snapshot", "snapshot", "backup",
	"cancel", "cancel", "abandon",
	"wait", "wait",
	"agent clock", "server clock", "revoke",
}

func drawScenario(rt *rapid.T) scenario {
	s := scenario{machines: rapid.SampledFrom([]int{1, 1, 1, 1, 2, 2, 3}).Draw(rt, "machines")}
	stepGen := rapid.Custom(func(t *rapid.T) step {
		return step{
			action:  rapid.SampledFrom(weightedActions).Draw(t, "action"),
			machine: rapid.IntRange(0, s.machines-1).Draw(t, "machine"),
			variant: rapid.IntRange(0, 3).Draw(t, "variant"),
			breakAt: rapid.SampledFrom(breakpoints).Draw(t, "breakAt"),
			drop:    rapid.Bool().Draw(t, "drop"),
			pause:   time.Duration(rapid.SampledFrom([]int{0, 0, 1, 15, 60}).Draw(t, "pause")) * time.Second,
		}
	})
	s.steps = rapid.SliceOfN(stepGen, 1, 8).Draw(rt, "steps")
	return s
}

// baseline is the on-disk state of a server and three joined nodes. Each
// scenario starts from a copy.
type baseline struct {
	dir, token string
	nodes      []string
	createdAt  time.Time
}

func newBaseline(t *testing.T) baseline {
	b := baseline{dir: t.TempDir()}
	synctest.Test(t, func(t *testing.T) {
		sc := simcluster.New(t)
		sc.DataDir = filepath.Join(b.dir, "server")
		sc.StartServer()
		for i := range 3 {
			name := fmt.Sprint("m", i)
			cfg, joined := sc.Join(name, agent.Config{StateDir: filepath.Join(b.dir, name)})
			b.nodes = append(b.nodes, joined.NodeID)
			running := sc.StartAgent(cfg)
			time.Sleep(15 * time.Second)
			running.Stop()
		}
		sc.StopServer()
		b.token, b.createdAt = sc.Token, time.Now()
	})
	return b
}

// runScenario runs s on a new fleet and returns any invariant violations.
func (b baseline) runScenario(t *testing.T, s scenario, mutations ...func(*fleet)) (err error) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(b.createdAt))
		f := &fleet{
			Cluster: &simcluster.Cluster{
				T: t, DataDir: filepath.Join(dir, "server"), Log: slog.New(slog.DiscardHandler), Token: b.token,
			},
			accepted: map[string]api.Outcome{}, acceptedBeforeRestore: map[string]api.Outcome{},
		}
		for _, mutate := range mutations {
			mutate(f)
		}
		if err = f.setUp(b, s.machines); err == nil {
			err = f.run(s.steps)
		}
		for _, m := range f.machines {
			err = errors.Join(err, m.kill())
		}
		f.StopServer()
	})
	return errors.Join(err, os.RemoveAll(dir))
}

// setUp starts the server and the machines from a copy of the baseline.
func (f *fleet) setUp(b baseline, machines int) error {
	if err := os.CopyFS(f.DataDir, os.DirFS(filepath.Join(b.dir, "server"))); err != nil {
		return err
	}
	f.StartServer()
	for i, node := range b.nodes[:machines] {
		m := &machine{fleet: f, name: fmt.Sprint("m", i), node: node}
		m.engine = fakedocker.New(m.now)
		m.engine.AfterChange = f.afterDockerChange
		f.machines = append(f.machines, m)
		var err error
		if m.stateDir, err = f.copyDir(filepath.Join(b.dir, m.name)); err == nil {
			err = m.start()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// run executes the steps and checks the invariants after each one.
func (f *fleet) run(steps []step) error {
	awaitHit := f.machines[0].setBreakpoint("", false)
	for i, s := range steps {
		m := f.machines[s.machine]
		release := awaitHit()
		awaitHit = m.setBreakpoint(s.breakAt, s.drop)
		err := actions[s.action](m, s)
		release()
		time.Sleep(s.pause)
		if err := errors.Join(err, f.check()); err != nil {
			awaitHit()()
			return fmt.Errorf("after step %d: %w", i+1, err)
		}
	}
	awaitHit()()
	return f.settle()
}

// The scenarios combine operator actions with crashes, dropped requests and
// responses, disk rollbacks, restores and clock jumps. Every command must
// finish, and its reported state must always match its effects.
//
// Seeds are fixed except under make soak, where rapid shrinks a failure and
// prints its seed. A seed determines the scenario but not goroutine scheduling,
// so a rare failure may take several runs to reproduce.
func TestGeneratedFaultScenarios(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	b := newBaseline(t)
	if testenv.SoakDuration(t) > 0 {
		b.runRandomScenarios(t)
		return
	}
	seeds := 25
	if testenv.IsFull() {
		seeds = 500
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			generated := rapid.Custom(drawScenario).Example(seed)
			if err := b.runScenario(t, generated); err != nil {
				t.Errorf("%v\nscenario: %+v", err, generated)
			}
		})
	}
}

// runRandomScenarios runs five parallel shards of -rapid.checks scenarios each.
func (b baseline) runRandomScenarios(t *testing.T) {
	for shard := range 5 {
		t.Run(fmt.Sprint("shard=", shard), func(t *testing.T) {
			t.Parallel()
			rapid.Check(t, func(rt *rapid.T) {
				if err := b.runScenario(t, drawScenario(rt)); err != nil {
					rt.Fatal(err)
				}
			})
		})
	}
}

// These scenarios exposed bugs and are rarely generated. Add failures found by
// make soak here.
func TestRegressionFaultScenarios(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	b := newBaseline(t)
	for name, steps := range map[string][]step{
		"disk reverted after the server saw an agent restart": {
			{action: "snapshot", breakAt: "after heartbeat"},
			{action: "send", breakAt: "after ack", drop: true, pause: 15 * time.Second},
			{action: "kill agent", variant: 3, breakAt: "after commands", drop: true},
			{action: "snapshot", variant: 2, breakAt: "after ack", drop: true, pause: time.Minute},
		},
		"clock set back during a restart command, then agent killed": {
			{action: "send", breakAt: "after effect"},
			{action: "agent clock", variant: 1, breakAt: "after effect"},
			{action: "kill agent", variant: 1},
		},
		"command ran after the backup and expired before the restore": {
			{action: "send", breakAt: "before ack"}, {action: "backup", pause: time.Minute}, {action: "backup"},
		},
	} {
		if err := b.runScenario(t, scenario{1, steps}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
