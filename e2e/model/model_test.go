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
)

// A plan is a day of a fleet of one to three machines.
type scenario struct {
	machines int
	steps    []step
}

// step is what happens on it: somebody does something to a machine, or to the
// server. What comes of it can be held at a place of its way until the next step is done.
type step struct {
	action  string
	machine int
	variant int    // which command, or how it is done
	breakAt string // the place; "" for none
	drop    bool   // who is held there goes no further
	pause   time.Duration
}

// breakpoints are where somebody can be held: a request of an agent before the server has it
// and after it was answered, and a change that the container engine is to make.
var breakpoints = []string{
	"", "", "", "before commands", "after commands", "before ack", "after ack", "before result", "after result", "before effect", "after effect",
	"after heartbeat",
}

// weightedActions holds what may happen, as often as it is likely.
var weightedActions = []string{
	"send", "send", "send", "send", "send", "send", "power", "power", "power", "server's power", "server's power", "snapshot", "snapshot",
	"backup", "cancel", "cancel", "abandon", "nothing", "nothing", "clock", "server's clock", "revoke",
}

func drawScenario(rt *rapid.T) scenario {
	p := scenario{machines: rapid.SampledFrom([]int{1, 1, 1, 1, 2, 2, 3}).Draw(rt, "machines")}
	stepGen := rapid.Custom(func(t *rapid.T) step {
		return step{
			action:  rapid.SampledFrom(weightedActions).Draw(t, "do"),
			machine: rapid.IntRange(0, p.machines-1).Draw(t, "machine"),
			variant: rapid.IntRange(0, 3).Draw(t, "item"),
			breakAt: rapid.SampledFrom(breakpoints).Draw(t, "at"),
			drop:    rapid.Bool().Draw(t, "lose"),
			pause:   time.Duration(rapid.SampledFrom([]int{0, 0, 1, 15, 60}).Draw(t, "pause")) * time.Second,
		}
	})
	p.steps = rapid.SliceOfN(stepGen, 1, 8).Draw(rt, "steps")
	return p
}

var quiet = slog.New(slog.DiscardHandler)

// baseline is a fleet that has joined: each run begins with a copy.
type baseline struct {
	dir, token string
	nodes      []string
	createdAt  time.Time
}

func newBaseline(t *testing.T) baseline {
	s := baseline{dir: t.TempDir()}
	synctest.Test(t, func(t *testing.T) {
		sc := simcluster.New(t)
		sc.DataDir = filepath.Join(s.dir, "server")
		sc.StartServer()
		for i := range 3 {
			name := fmt.Sprint("m", i)
			cfg, joined := sc.Join(name, agent.Config{StateDir: filepath.Join(s.dir, name)})
			s.nodes = append(s.nodes, joined.NodeID)
			p := sc.StartAgent(cfg)
			time.Sleep(15 * time.Second)
			p.Stop()
		}
		sc.StopServer()
		s.token, s.createdAt = sc.Token, time.Now()
	})
	return s
}

// runScenario has a fleet live through a plan, and returns which rules were broken.
func (s baseline) runScenario(t *testing.T, p scenario, mutations ...func(*fleet)) (err error) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(s.createdAt))
		f := &fleet{
			Cluster:  &simcluster.Cluster{T: t, DataDir: filepath.Join(dir, "server"), Log: quiet, Token: s.token},
			accepted: map[string]api.Outcome{}, acceptedBeforeRestore: map[string]api.Outcome{},
		}
		for _, mutate := range mutations {
			mutate(f)
		}
		if err = f.setUp(s, p.machines); err == nil {
			err = f.run(p.steps)
		}
		for _, m := range f.machines {
			err = errors.Join(err, m.kill())
		}
		f.StopServer()
	})
	return errors.Join(err, os.RemoveAll(dir))
}

// setUp sets the fleet up.
func (f *fleet) setUp(s baseline, machines int) error {
	if err := os.CopyFS(f.DataDir, os.DirFS(filepath.Join(s.dir, "server"))); err != nil {
		return err
	}
	f.StartServer()
	for i, node := range s.nodes[:machines] {
		m := &machine{fleet: f, name: fmt.Sprint("m", i), node: node}
		m.engine = fakedocker.New(m.now)
		m.engine.AfterChange = f.afterDockerChange
		f.machines = append(f.machines, m)
		var err error
		if m.stateDir, err = f.copyDir(filepath.Join(s.dir, m.name)); err == nil {
			err = m.start()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// run lives through the steps. Who is held in one goes on after the next.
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

// A fleet lives through days on which everything goes wrong that can: power cuts of
// either side at any step of a command, lost requests and answers, snapshots and backups
// that are gone back to, clocks that leap. Whatever an operator asks of it meanwhile, what
// the server says of each command is true, and each ends.
//
// A day is a plan that is drawn before it begins, so that a failure is shrunk, and comes
// again with the seed that is printed (-rapid.seed). Time is fake, and what happens is tied
// to places on a command's way and not to moments: what stays to chance is the jitter in
// the agents' pauses and the order of goroutines. So a rare failure may need its seed twice.
func TestCommandsNeverLie(t *testing.T) {
	t.Parallel()
	s := newBaseline(t)
	t.Run("faults", s.seeFaults)
	t.Run("rare", s.rareDays)
	t.Run("random", func(t *testing.T) {
		for i := range 5 { // each lives through 100 days, or through -rapid.checks of them
			t.Run(fmt.Sprint(i+1), func(t *testing.T) {
				t.Parallel()
				rapid.Check(t, func(rt *rapid.T) {
					if err := s.runScenario(t, drawScenario(rt)); err != nil {
						rt.Fatal(err)
					}
				})
			})
		}
	})
}

// rareDays are those that have broken a rule, and seldom come.
func (s baseline) rareDays(t *testing.T) {
	for name, steps := range map[string][]step{
		"an older disk comes back, after a start that was heard between": {
			{action: "snapshot", breakAt: "after heartbeat"},
			{action: "send", breakAt: "after ack", drop: true, pause: 15 * time.Second},
			{action: "power", variant: 3, breakAt: "after commands", drop: true},
			{action: "snapshot", variant: 2, breakAt: "after ack", drop: true, pause: time.Minute},
		},
		"the clock is set back during a restart, then the power fails": {
			{action: "send", breakAt: "after effect"}, {action: "clock", variant: 1, breakAt: "after effect"}, {action: "power", variant: 1},
		},
		"a command ran after the backup, and has expired before the restore": {
			{action: "send", breakAt: "before ack"}, {action: "backup", pause: time.Minute}, {action: "backup"},
		},
	} {
		if err := s.runScenario(t, scenario{1, steps}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
