package crash

import (
	"crypto/rand"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// commandCrashPoints is where in a command's life a program is killed. Each is tried with
// every command of victims.
var commandCrashPoints = []crashPoint{
	{"server", "stored"},
	{"server", "delivered"},
	{"server", "acked"},
	{"server", "result stored"},
	{"agent", "received"},
	{"agent", "journaled"},
	{"agent", "acked"},
	{"agent", "started"},
	{"agent", "finished"},
	{"agent", "result sent"},
	{"agent", "result confirmed"},
}

type crashPoint struct{ process, name string }

// operations are the commands that are under way when a program dies, in the order
// in which they are sent, what each does to instances, once, and how that leaves
// the deployment.
var operations = []operation{
	{"deploy", send(api.DeployApp), map[string]int{"create": 1, "start": 1}, api.DeploymentRunning},
	{"restart", send(api.RestartApp), map[string]int{"start": 1, "die": 1}, api.DeploymentRunning},
	{"rollback", rollBack, map[string]int{"create": 1, "start": 1, "die": 1, "destroy": 1}, api.DeploymentRunning},
	{"stop", send(api.StopApp), map[string]int{"die": 1}, api.DeploymentStopped},
	{"remove", send(api.DeleteApp), map[string]int{"destroy": 1}, api.DeploymentRemoved},
}

type operation struct {
	name        string
	send        func(c *cluster.Cluster, w api.WriteOptions, app string) error
	wantEffects map[string]int
	wantState   api.DeploymentState
}

func send[Res any](e api.Endpoint[api.ChangeAppRequest, Res]) func(*cluster.Cluster, api.WriteOptions, string) error {
	return func(c *cluster.Cluster, w api.WriteOptions, app string) error {
		_, err := cluster.Call(c, e, api.ChangeAppRequest{WriteOptions: w, App: app})
		return err
	}
}

func rollBack(c *cluster.Cluster, w api.WriteOptions, app string) error {
	_, err := cluster.Call(c, api.RollbackApp, api.RollbackAppRequest{WriteOptions: w, App: app, Revision: 1})
	return err
}

// variants are what an app is made of, and whether both programs die: what one makes of
// the other's death does not depend on the app.
var variants = []fixture{
	{variant: "docker", newRuntime: newDockerRuntime},
	{variant: "process, both sides", newRuntime: newProcessRuntime, killBoth: true},
}

// Whoever is killed, and wherever, alone or with the other side: the command
// ends as it would have, what it does is done once, each step of it is told
// once, though the operator sends it again, and what the server says is so.
func TestCommandsSurviveCrashes(t *testing.T) {
	t.Parallel()
	var table resultTable
	t.Run("side by side", func(t *testing.T) {
		t.Run("batches", func(t *testing.T) {
			t.Parallel()
			testBatchCrashes(t, &table)
		})
		for _, f := range variants {
			pending := make(chan crashPoint, len(commandCrashPoints))
			for _, d := range commandCrashPoints {
				pending <- d
			}
			close(pending)
			for range 2 { // each cluster is several processes
				t.Run(f.variant, func(t *testing.T) {
					t.Parallel()
					f := f
					f.start(t)
					for d := range pending {
						f.runOperations(d, &table)
					}
				})
			}
		}
	})
	t.Log(table.String())
}

// fixture is a cluster in which a program dies, again and again. Each death has an app of
// its own.
type fixture struct {
	variant    string // in words
	killBoth   bool   // the other program dies with it
	newRuntime func(*testing.T, *fixture) appRuntime

	t       *testing.T
	cluster *cluster.Cluster
	node    *cluster.Node
	runtime appRuntime
	spec    api.AppSpec // of the apps

	crash      crashPoint
	app        api.App
	sent       int                 // commands about the app
	wantEvents map[string][]string // what events must have said, by what they are about
}

// body is what an app is made of, and where its effects are counted.
type appRuntime interface {
	// eventCounts is how often what has happened to the node's instances.
	eventCounts() map[string]int
	// instances are the ids of all of the node's, and of those that run.
	instances() (all, running []string)
}

func (f *fixture) start(t *testing.T) {
	f.t, f.cluster = t, suite.NewCluster(t)
	f.cluster.Start("")
	f.node = f.cluster.Join("web-1")
	t.Cleanup(func() {
		f.node.Process.Kill()
		if t.Failed() {
			t.Log(f.cluster.Logs())
		}
	})
	f.node.Start("")
	f.runtime = f.newRuntime(t, f)
}

// runOperations plays all victims with an app whose every command is the death of a program.
func (f *fixture) runOperations(point crashPoint, table *resultTable) {
	f.crash, f.sent, f.wantEvents = point, 0, map[string][]string{}
	f.putApp(f.spec)
	for _, op := range operations {
		if op.name == "rollback" {
			changed := f.spec
			changed.MinReadyS++
			f.putApp(changed)
		}
		table.add(f.runOperation(op))
	}
	f.wantEvents[""] = []string{"app_stored", "app_stored", "app_rolled_back", "app_removed"}
	expectEvents(f.t, f.label(), f.cluster, api.ListEventsRequest{App: f.app.ID}, f.wantEvents)
}

// putApp stores the app of a death.
func (f *fixture) putApp(spec api.AppSpec) {
	f.t.Helper()
	f.app = cluster.Must(f.cluster, api.PutApp, api.PutAppRequest{
		App: strings.ReplaceAll(f.label(), " ", "-"), AppSpec: spec, Placement: api.Placement{Node: f.node.ID},
	}).App
}

func (f *fixture) label() string { return f.crash.process + " " + f.crash.name }

// runOperation sends a command, sees the program die of it, starts it again and looks
// at what has become of the command.
func (f *fixture) runOperation(op operation) []string {
	start := time.Now()
	before := f.runtime.eventCounts()
	write := api.WriteOptions{IdempotencyKey: rand.Text()}
	firstErr := f.sendAndCrash(op, write)
	if err := op.send(f.cluster, write, f.app.Name); err != nil && !errors.Is(err, api.Conflict) {
		f.t.Errorf("%s: %s: the repeat: %v (first: %v)", f.label(), op.name, err, firstErr)
	}
	c := f.waitForCommand(op)
	if c.State != api.Succeeded {
		f.t.Errorf("%s: %s: the command is %s (%s): %+v", f.label(), op.name, c.State, c.Reason, c.Result)
	}
	effects := f.expectEffects(op, before)
	f.expectDeploymentState(op)
	return []string{
		f.variant, f.crash.process, f.crash.name, op.name, string(c.State), fmt.Sprint(c.Result.Attempt), effects, string(op.wantState),
		time.Since(start).Round(100 * time.Millisecond).String(),
	}
}

// sendAndCrash has the command be the death of a program, and starts it again.
func (f *fixture) sendAndCrash(op operation, w api.WriteOptions) (sendErr error) {
	f.t.Helper()
	sendErr = triggerCrash(f.t, f.crash, f.cluster, f.node, func() error { return op.send(f.cluster, w, f.app.Name) })
	if f.killBoth {
		f.node.Process.Kill()
		f.cluster.Process.Kill()
	}
	restartExited(f.cluster, f.node)
	return sendErr
}

// triggerCrash has what do does be the death of a program.
func triggerCrash(t *testing.T, point crashPoint, c *cluster.Cluster, n *cluster.Node, trigger func() error) (triggerErr error) {
	t.Helper()
	target, crashAt := n.Process, n.CrashAt
	if point.process == "server" {
		target, crashAt = c.Process, c.CrashAt
	}
	crashAt(point.name)
	triggerErr = trigger()
	if code, err := target.Wait(wait.Timeout); err != nil || code != 137 {
		t.Fatalf("the %s was to die at %s: exit code %d, %v (%v)", point.process, point.name, code, err, triggerErr)
	}
	return triggerErr
}

// restartExited starts whoever is dead.
func restartExited(c *cluster.Cluster, nodes ...*cluster.Node) {
	if !c.Process.Running() {
		c.Start("")
	}
	for _, n := range nodes {
		if !n.Process.Running() {
			n.Start("")
		}
	}
}

// waitForCommand is the command that was sent last, once it has ended. There is one more than
// before.
func (f *fixture) waitForCommand(op operation) (c api.CommandStatus) {
	f.t.Helper()
	f.sent++
	wait.For(f.t, "the end of the "+op.name, func() error {
		all := cluster.Must(f.cluster, api.ListCommands, api.ListCommandsRequest{App: f.app.ID}).Items
		if len(all) != f.sent {
			f.t.Fatalf("%s: %s: there are %d commands, want %d: %+v", f.label(), op.name, len(all), f.sent, all)
		}
		if c = all[0]; !c.State.Terminal() {
			return fmt.Errorf("it is %s, waiting on %s", c.State, c.WaitingOn)
		}
		return nil
	})
	f.wantEvents[c.ID] = successEvents
	return c
}

// expectEffects wants what the command does to have happened once, and says it.
func (f *fixture) expectEffects(op operation, before map[string]int) (effects string) {
	f.t.Helper()
	var all []string
	for _, action := range []string{"create", "start", "die", "destroy"} {
		want, n := op.wantEffects[action], 0
		wait.For(f.t, op.name+"'s "+action, func() error {
			if n = f.runtime.eventCounts()[action] - before[action]; n < want {
				return fmt.Errorf("%d times, want %d", n, want)
			}
			return nil
		})
		if n != want {
			f.t.Errorf("%s: %s: %s happened %d times, want %d", f.label(), op.name, action, n, want)
		}
		if n != 0 {
			all = append(all, fmt.Sprintf("%d %s", n, action))
		}
	}
	return strings.Join(all, ", ")
}

// expectDeploymentState holds the server's word against what is there.
func (f *fixture) expectDeploymentState(op operation) {
	f.t.Helper()
	deployments := cluster.Must(f.cluster, api.ListDeployments, api.ListDeploymentsRequest{App: f.app.ID}).Items
	latest := deployments[0]
	if latest.State != op.wantState || (latest.Instance == nil) != (op.wantState == api.DeploymentRemoved) {
		f.t.Fatalf("%s: %s: want the newest deployment to be %s, got %+v", f.label(), op.name, op.wantState, deployments)
	}
	if f.wantEvents[latest.ID] == nil {
		f.wantEvents[latest.ID] = []string{"deployment_waiting", "deployment_starting"}
		for _, old := range deployments[1:] {
			f.wantEvents[old.ID] = append(f.wantEvents[old.ID], "deployment_replaced")
		}
	}
	if state := "deployment_" + string(op.wantState); !slices.Contains(f.wantEvents[latest.ID], state) {
		f.wantEvents[latest.ID] = append(f.wantEvents[latest.ID], state)
	}
	var all, running []string
	if op.wantState != api.DeploymentRemoved {
		all = append(all, latest.Instance.ID)
		if app := cluster.Must(f.cluster, api.GetApp, api.AppRequest{App: f.app.ID}); !reflect.DeepEqual(app.Spec, latest.Spec) {
			f.t.Errorf("%s: %s: the app is %+v, and what runs is %+v", f.label(), op.name, app.Spec, latest.Spec)
		}
	}
	if op.wantState == api.DeploymentRunning {
		running = all
	}
	if gotAll, gotRunning := f.runtime.instances(); !slices.Equal(all, gotAll) || !slices.Equal(running, gotRunning) {
		f.t.Errorf("%s: %s: the node has the instances %v, of which %v run; the server says %v and %v", f.label(), op.name, gotAll, gotRunning, all, running)
	}
}

// successEvents is what events say of a command that succeeds.
var successEvents = []string{"command_queued", "command_delivered", "command_acked", "command_succeeded"}

// expectEvents holds the events to each step of all that they are about.
func expectEvents(t *testing.T, label string, c *cluster.Cluster, filter api.ListEventsRequest, want map[string][]string) {
	t.Helper()
	filter.Limit = 200
	got := map[string][]string{}
	for _, e := range cluster.Must(c, api.ListEvents, filter).Items {
		got[e.Subject] = append(got[e.Subject], e.Kind)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: the events are %v, want %v", label, got, want)
	}
}

// resultTable is the table of what was tried and what became of it.
type resultTable struct {
	mu   sync.Mutex
	rows [][]string
}

func (r *resultTable) add(row []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rows = append(r.rows, row)
}

func (r *resultTable) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	slices.SortFunc(r.rows, slices.Compare)
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nSTAGE\tKILLED\tAT\tCOMMAND\tBECAME\tATTEMPTS\tEFFECT\tDEPLOYMENT\tTOOK")
	for _, row := range r.rows {
		fmt.Fprintln(w, strings.Join(row, "\t"))
	}
	w.Flush()
	return text.String()
}
