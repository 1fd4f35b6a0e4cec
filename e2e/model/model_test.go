package model

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// scenario is a sequence of operator actions and faults for a few machines.
type scenario struct {
	machines int
	steps    []step
}

// step is one action on a machine or the server. It may set a breakpoint, which
// holds a request until the next step's action is complete.
type step struct {
	action  string        // key in the actions map
	machine int           // index into fleet.machines
	variant int           // 0 to 3; the meaning depends on the action
	breakAt string        // one of model.breakpoints
	skip    int           // requests that pass the breakpoint before it holds one
	drop    bool          // fail the held request instead of resuming it
	pause   time.Duration // fake time that passes after the action
}

// A model describes a family of scenarios. Its slices repeat each choice in
// proportion to its probability.
type model struct {
	machines           []int
	minSteps, maxSteps int
	seeds, fullSeeds   int // scenarios in make test and make test-full
	actions            []string
	// breakpoints lists where a request can be held: before or after a request to
	// the server or to Docker, named by its last path segment. "effect" matches
	// any change to a container. The empty entries set no breakpoint.
	breakpoints       []string
	reconcileInterval time.Duration        // how often the agent checks for drift
	install           func(*machine) error // deploys the apps that a machine starts with
	prepare           func(*fleet)         // optional; runs before the first step
	finish            func(*fleet) error   // optional; runs after the last step, with all agents started
}

// commandModel sends commands directly to nodes, bypassing the app endpoints,
// and counts how often each takes effect.
var commandModel = model{
	machines: []int{1, 1, 1, 1, 2, 2, 3},
	minSteps: 2, maxSteps: 8,
	seeds: 12, fullSeeds: 250,
	actions: []string{
		"send", "send", "send", "send", "send", "send",
		"kill agent", "kill agent", "kill agent",
		"kill server", "kill server",
		"snapshot", "snapshot", "backup",
		"cancel", "cancel", "abandon",
		"wait", "wait",
		"agent clock", "server clock", "revoke",
	},
	breakpoints: []string{
		"", "", "", "before commands", "after commands", "before ack", "after ack",
		"before result", "after result", "before effect", "after effect",
		"after heartbeat",
	},
	reconcileInterval: time.Hour,
	install:           preinstallApps,
}

// forEachModel runs a parallel subtest for each family of scenarios, passing it
// the fleet that those scenarios start from.
func forEachModel(t *testing.T, test func(t *testing.T, name string, b baseline)) {
	testenv.SkipIfShort(t)
	t.Parallel()
	for name, m := range map[string]model{"commands": commandModel, "stack": stackModel, "rollouts": rolloutModel} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, name, newBaseline(t, m))
		})
	}
}

func (m model) drawScenario(rt *rapid.T) scenario {
	s := scenario{machines: rapid.SampledFrom(m.machines).Draw(rt, "machines")}
	stepGen := rapid.Custom(func(t *rapid.T) step {
		next := step{
			action:  drawUniform(t, m.actions, "action"),
			machine: rapid.IntRange(0, s.machines-1).Draw(t, "machine"),
			variant: rapid.IntRange(0, 3).Draw(t, "variant"),
			breakAt: drawUniform(t, m.breakpoints, "breakAt"),
			drop:    rapid.Bool().Draw(t, "drop"),
			pause:   time.Duration(rapid.SampledFrom([]int{0, 0, 1, 15, 60}).Draw(t, "pause")) * time.Second,
		}
		_, request, _ := strings.Cut(next.breakAt, " ")
		if slices.Contains([]string{"effect", "create", "start", "stop", "remove"}, request) {
			next.skip = rapid.SampledFrom([]int{0, 0, 1, 2, 3}).Draw(t, "skip")
		}
		return next
	})
	s.steps = rapid.SliceOfN(stepGen, m.minSteps, m.maxSteps).Draw(rt, "steps")
	return s
}

// drawUniform picks one of choices with roughly equal probability, unlike
// rapid.SampledFrom, which strongly favors the first choices.
func drawUniform(t *rapid.T, choices []string, label string) string {
	n := 0
	for _, bit := range rapid.SliceOfN(rapid.Bool(), 8, 8).Draw(t, label) {
		if n *= 2; bit {
			n++
		}
	}
	return choices[n%len(choices)]
}

// baseline is a stopped fleet with its apps installed. Each scenario starts from
// a copy.
type baseline struct {
	*fleet
	createdAt time.Time
}

func newFleet(t *testing.T, m model, dir string) *fleet {
	return &fleet{
		Fleet: &simfleet.Fleet{T: t, DataDir: filepath.Join(dir, "server"), Log: slog.New(slog.DiscardHandler)},
		model: m, acked: map[string]bool{},
		accepted: map[string]api.Outcome{}, acceptedBeforeRestore: map[string]api.Outcome{},
	}
}

func (f *fleet) addMachine(name, node, stateDir string) *machine {
	m := &machine{fleet: f, name: name, node: node, stateDir: stateDir}
	m.engine = fakedocker.New(m.now)
	m.engine.AfterChange = m.afterContainerChange
	f.machines = append(f.machines, m)
	return m
}

func newBaseline(t *testing.T, model model) (b baseline) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		b.fleet = newFleet(t, model, dir)
		b.StartServer()
		defer b.StopServer()
		for i := range slices.Max(model.machines) {
			name := fmt.Sprint("m", i)
			cfg, joined := b.Join(name, agent.Config{StateDir: filepath.Join(dir, name)})
			m := b.addMachine(name, joined.NodeID, cfg.StateDir)
			err := m.start()
			time.Sleep(15 * time.Second)
			err = errors.Join(err, model.install(m))
			time.Sleep(15 * time.Second)
			if err = errors.Join(err, b.check(), m.kill()); err != nil || len(m.engine.RunningImages()) == 0 {
				t.Fatalf("installing apps: error = %v, engine actions = %v", err, m.engine.Actions())
			}
		}
		b.createdAt = time.Now()
	})
	return b
}

// runScenario runs s on a new fleet and returns any invariant violations.
func (b baseline) runScenario(t *testing.T, s scenario, mutations ...func(*fleet)) (err error) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(b.createdAt))
		f := newFleet(t, b.model, dir)
		for _, mutate := range mutations {
			mutate(f)
		}
		if err = f.setUp(b, s.machines); err == nil {
			err = f.run(s.steps)
		}
		for _, m := range f.machines {
			if err = errors.Join(err, m.kill()); err != nil {
				err = fmt.Errorf("%w\nengine of %s: %s", err, m.name, strings.Join(m.engine.Actions(), ", "))
			}
		}
		f.StopServer()
	})
	return errors.Join(err, os.RemoveAll(dir))
}

// setUp starts the server and the machines from a copy of the baseline.
func (f *fleet) setUp(b baseline, machines int) error {
	if err := os.CopyFS(f.DataDir, os.DirFS(b.DataDir)); err != nil {
		return err
	}
	f.Token = b.Token
	f.StartServer()
	for _, original := range b.machines[:machines] {
		stateDir, err := f.copyDir(original.stateDir)
		if err != nil {
			return err
		}
		m := f.addMachine(original.name, original.node, stateDir)
		m.engine.Restore(original.engine.Snapshot())
		m.operations, m.volumes = slices.Clone(original.operations), m.engine.Volumes()
	}
	for _, m := range f.machines {
		if err := m.start(); err != nil {
			return err
		}
	}
	return nil
}

// run executes the steps and checks the invariants after each one.
func (f *fleet) run(steps []step) error {
	if f.model.prepare != nil {
		f.model.prepare(f)
	}
	awaitHit := f.machines[0].setBreakpoint(step{})
	for i, s := range steps {
		m := f.machines[s.machine]
		release := awaitHit()
		awaitHit = m.setBreakpoint(s)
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
// finish, and its reported state must always match its effects. Scenarios for
// the multi-service app (stackModel) also inject Docker faults, and the app must
// converge without unnecessary restarts. In rollout scenarios (rolloutModel), every
// node must converge once the faults stop, and max_parallel must never be exceeded.
//
// Seeds are fixed except under make soak, where rapid shrinks a failure and
// prints its seed. A seed determines the scenario but not goroutine scheduling,
// so a rare failure may take several runs to reproduce.
func TestGeneratedFaultScenarios(t *testing.T) {
	forEachModel(t, func(t *testing.T, _ string, b baseline) {
		if testenv.SoakDuration(t) > 0 {
			b.runRandomScenarios(t)
		} else {
			b.runSeededScenarios(t)
		}
	})
}

func (b baseline) runSeededScenarios(t *testing.T) {
	seeds := b.model.seeds
	// All seeds would take too long under the race detector, so make test-full
	// runs this test a second time without it.
	if testenv.IsFull() && !build.Race {
		seeds = b.model.fullSeeds
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			generated := rapid.Custom(b.model.drawScenario).Example(seed)
			if err := b.runScenario(t, generated); err != nil {
				t.Errorf("%v\nscenario: %+v", err, generated)
			}
		})
	}
}

// runRandomScenarios runs three parallel shards of -rapid.checks scenarios each.
func (b baseline) runRandomScenarios(t *testing.T) {
	for shard := range 3 {
		t.Run(fmt.Sprint("shard=", shard), func(t *testing.T) {
			t.Parallel()
			rapid.Check(t, func(rt *rapid.T) {
				if err := b.runScenario(t, b.model.drawScenario(rt)); err != nil {
					rt.Fatal(err)
				}
			})
		})
	}
}

// regressions holds scenarios that exposed bugs and are rarely generated, by model
// name and then by description. Add failures found by make soak here.
var regressions = map[string]map[string][]step{
	"commands": {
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
	},
	"rollouts": {
		"two nodes start to match at once": {
			{action: "relabel"},
			{action: "relabel", machine: 1, pause: 5 * time.Second},
			{action: "relabel", variant: 1},
			{action: "relabel", machine: 1, variant: 1},
		},
		"rollout begins while a node outside it is catching up": {
			{action: "relabel", machine: 1, pause: 15 * time.Second},
			{action: "relabel", machine: 1, variant: 3, breakAt: "after start"},
			{action: "roll out", variant: 2},
		},
		"node that cannot be drained misses a rollout": {
			{action: "roll out", variant: 2, pause: time.Minute},
			{action: "partition", pause: time.Minute},
			{action: "drain"},
			{action: "drain", machine: 2},
			{action: "roll out", variant: 2, pause: time.Minute},
		},
	},
	"stack": {
		"container deleted while it is being started": {
			{action: "restart", breakAt: "before start"}, {action: "delete container"},
		},
		"stop command interrupts a repair": {
			{action: "wait", pause: 15 * time.Second},
			{action: "restart engine", breakAt: "before start"},
			{action: "stop", variant: 1, pause: time.Second},
		},
		"engine restarts between listing containers and reading its boot ID": {
			{action: "wait", pause: 15 * time.Second},
			{action: "start", breakAt: "before bridge"},
			{action: "restart engine"},
		},
		"container name still reserved": {{action: "reserve name"}, {action: "deploy"}},
		"long engine outage while two revisions are running": {
			{action: "deploy", variant: 1, breakAt: "after start", skip: 3}, {action: "engine outage", variant: 1},
		},
	},
}

func TestRegressionFaultScenarios(t *testing.T) {
	forEachModel(t, func(t *testing.T, model string, b baseline) {
		for name, steps := range regressions[model] {
			if err := b.runScenario(t, scenario{b.model.machines[0], steps}); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// Generated scenarios rarely reach the later steps of a deploy, so this injects
// each fault after every container change that a deploy makes.
func TestFaultAtEachDeployStep(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	b := newBaseline(t, stackModel)
	faults := []step{
		{action: "kill agent", variant: 1},
		{action: "restart engine"},
		{action: "engine outage", variant: 1},
		{action: "delete container"},
		{action: "delete container", variant: 2},
		{action: "stop", variant: 3},
	}
	for action, changes := range map[string]int{"deploy": 21, "deploy broken": 15} {
		for skip := range changes {
			for _, fault := range faults {
				steps := []step{{action: action, variant: 2, breakAt: "after effect", skip: skip}, fault}
				if err := b.runScenario(t, scenario{1, steps}); err != nil {
					t.Errorf("%v\nsteps: %+v", err, steps)
				}
			}
		}
	}
}
