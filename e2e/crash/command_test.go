package crash

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// commandCrashPoints are the steps of a command's lifecycle at which a process
// is killed. Each is tested with every operation.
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

// crashPoint identifies a fault injection call in the "server" or "agent"
// process.
type crashPoint struct{ process, name string }

// operations are applied to one app in this order.
var operations = []operation{
	{"deploy", deploy, map[string]int{"create": 1, "start": 1}, api.DeploymentRunning},
	{"restart", sendFuncFor(api.RestartApp), map[string]int{"start": 1, "die": 1}, api.DeploymentRunning},
	{"update", deploy, replacementEvents, api.DeploymentRunning},
	{"rollback", rollBack, replacementEvents, api.DeploymentRunning},
	{"stop", sendFuncFor(api.StopApp), map[string]int{"die": 1}, api.DeploymentStopped},
	{"remove", remove, map[string]int{"destroy": 1}, api.DeploymentRemoved},
}

// replacementEvents counts the events that replacing an instance causes.
var replacementEvents = map[string]int{"create": 1, "start": 1, "die": 1, "destroy": 1}

// operation is an operator request with the instance events it must cause and
// the deployment state it must leave.
type operation struct {
	name               string
	send               func(fleet *testfleet.Fleet, w api.WriteOptions, app string) error
	wantInstanceEvents map[string]int
	wantState          api.DeploymentState
}

// sendFuncFor returns an operation's send function that calls endpoint e.
func sendFuncFor[Res any](
	e api.Endpoint[api.ChangeAppRequest, Res],
) func(*testfleet.Fleet, api.WriteOptions, string) error {
	return func(fleet *testfleet.Fleet, w api.WriteOptions, app string) error {
		_, err := testfleet.Call(fleet, e, api.ChangeAppRequest{WriteOptions: w, App: app})
		return err
	}
}

func deploy(fleet *testfleet.Fleet, w api.WriteOptions, app string) error {
	_, err := testfleet.Call(fleet, api.DeployApp, api.DeployAppRequest{WriteOptions: w, App: app})
	return err
}

func remove(fleet *testfleet.Fleet, w api.WriteOptions, app string) error {
	_, err := testfleet.Call(fleet, api.DeleteApp, api.DeleteAppRequest{WriteOptions: w, App: app})
	return err
}

func rollBack(fleet *testfleet.Fleet, w api.WriteOptions, app string) error {
	_, err := testfleet.Call(fleet, api.RollbackApp, api.RollbackAppRequest{WriteOptions: w, App: app, Revision: 1})
	return err
}

// variants covers the Docker and process runtimes, and killing either one or both
// of the server and the agent. The two choices are independent, so two
// combinations suffice.
var variants = []fixture{
	{variant: "docker", newRuntime: newDockerRuntime},
	{variant: "process, kill both", newRuntime: newProcessRuntime, killBoth: true},
}

// After a crash at any point, and an operator retry, the command succeeds and
// takes effect exactly once. Each event is recorded once, and the server's view
// matches the node.
func TestCommandsSurviveCrashes(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	var table resultTable
	t.Run("matrix", func(t *testing.T) {
		t.Run("batches", func(t *testing.T) {
			t.Parallel()
			testBatchCrashes(t, &table)
		})
		for _, f := range variants {
			pending := make(chan crashPoint, len(commandCrashPoints))
			for _, point := range commandCrashPoints {
				pending <- point
			}
			close(pending)
			for range 2 { // only two workers, because each runs its own fleet
				t.Run(f.variant, func(t *testing.T) {
					t.Parallel()
					f := f
					f.start(t)
					for point := range pending {
						f.runOperations(point, &table)
					}
				})
			}
		}
	})
	t.Log(table.String())
}

// fixture is a one-node fleet whose processes are killed repeatedly. It uses a new app
// for each crash point.
type fixture struct {
	variant    string // name in the result table
	killBoth   bool   // also kill the process that did not crash
	newRuntime func(*testing.T, *fixture) appRuntime

	t       *testing.T
	fleet   *testfleet.Fleet
	node    *testfleet.Node
	runtime appRuntime
	spec    api.SingleService // set by newRuntime

	crash      crashPoint
	app        api.App
	sent       int                 // number of commands sent for app
	wantEvents map[string][]string // expected event kinds by subject (a command, deployment or rollout ID)
}

// appRuntime observes a node's instances independently of the agent.
type appRuntime interface {
	// eventCounts counts the create, start, die and destroy events so far.
	eventCounts() map[string]int
	// instances returns the IDs of the existing and the running instances.
	instances() (all, running []string)
}

func (f *fixture) start(t *testing.T) {
	f.t, f.fleet = t, suite.NewFleet(t)
	f.fleet.Start("")
	f.node = f.fleet.Join("web-1")
	t.Cleanup(func() {
		f.node.Process.Kill()
		if t.Failed() {
			t.Log(f.fleet.Logs())
		}
	})
	f.node.Start("")
	f.runtime = f.newRuntime(t, f)
}

// runOperations applies every operation to a new app, crashing at point each
// time.
func (f *fixture) runOperations(point crashPoint, table *resultTable) {
	f.crash, f.sent, f.wantEvents = point, 0, map[string][]string{}
	f.putApp(f.spec)
	for _, op := range operations {
		if op.name == "update" {
			changed := f.spec
			changed.Env = map[string]string{"UPDATED": "1"}
			maps.Copy(changed.Env, f.spec.Env)
			f.putApp(changed)
		}
		if op.name == "remove" {
			f.expectRollouts()
		}
		table.add(f.runOperation(op))
	}
	f.wantEvents[""] = []string{"app_stored", "app_stored", "app_rolled_back", "app_removed"}
	expectEvents(f.t, f.label(), f.fleet, api.ListEventsRequest{App: f.app.ID}, f.wantEvents)
}

// expectRollouts verifies that retries started no additional rollouts.
func (f *fixture) expectRollouts() {
	rollouts := testfleet.Must(f.fleet, api.ListRollouts, api.ListRolloutsRequest{App: f.app.ID}).Items
	if len(rollouts) != 3 {
		f.t.Errorf("%s: got %d rollouts, want one each for deploy, update and rollback", f.label(), len(rollouts))
	}
	for _, r := range rollouts {
		f.wantEvents[r.ID] = []string{"rollout_started", "rollout_completed"}
	}
}

// putApp creates or updates the app for the current crash point.
func (f *fixture) putApp(spec api.SingleService) {
	f.t.Helper()
	f.app = testfleet.Must(f.fleet, api.PutApp, api.PutAppRequest{
		App:           strings.ReplaceAll(f.label(), " ", "-"),
		AppDefinition: api.AppDefinition{SingleService: spec, Placement: api.Placement{Node: f.node.ID}},
	}).App
}

func (f *fixture) label() string { return f.crash.process + " " + f.crash.name }

// runOperation runs op across a crash, verifies the outcome and returns a row
// for the result table.
func (f *fixture) runOperation(op operation) []string {
	start := time.Now()
	before := f.runtime.eventCounts()
	write := api.WriteOptions{IdempotencyKey: rand.Text()}
	firstErr := f.sendAndCrash(op, write)
	if err := op.send(f.fleet, write, f.app.Name); err != nil && !errors.Is(err, api.Conflict) {
		f.t.Errorf("%s: %s: retry failed: %v (first attempt: %v)", f.label(), op.name, err, firstErr)
	}
	c := f.waitForCommand(op)
	if c.State != api.Succeeded {
		f.t.Errorf("%s: %s: command is %s (%s): %+v, want succeeded", f.label(), op.name, c.State, c.Reason, c.Result)
	}
	effects := f.expectInstanceEvents(op, before)
	f.expectDeploymentState(op)
	return []string{
		f.variant, f.crash.process, f.crash.name, op.name, string(c.State),
		fmt.Sprint(c.Result.Attempt), effects, string(op.wantState),
		time.Since(start).Round(100 * time.Millisecond).String(),
	}
}

// sendAndCrash sends op, waits for the crash and restarts the exited processes.
func (f *fixture) sendAndCrash(op operation, w api.WriteOptions) (sendErr error) {
	f.t.Helper()
	sendErr = triggerCrash(f.t, f.crash, f.fleet, f.node, func() error { return op.send(f.fleet, w, f.app.Name) })
	if f.killBoth {
		f.node.Process.Kill()
		f.fleet.ServerProcess.Kill()
	}
	restartExited(f.fleet, f.node)
	return sendErr
}

// triggerCrash enables point, calls trigger and waits for the process to be
// killed.
func triggerCrash(
	t *testing.T, point crashPoint, fleet *testfleet.Fleet, n *testfleet.Node, trigger func() error,
) (triggerErr error) {
	t.Helper()
	target, crashAt := n.Process, n.CrashAt
	if point.process == "server" {
		target, crashAt = fleet.ServerProcess, fleet.CrashAt
	}
	crashAt(point.name)
	triggerErr = trigger()
	if code, err := target.Wait(wait.Timeout); err != nil || code != 137 {
		t.Fatalf("%s did not crash at %s: exit code %d (wait error: %v, request error: %v)",
			point.process, point.name, code, err, triggerErr)
	}
	return triggerErr
}

// restartExited starts the server and agents that are not running.
func restartExited(fleet *testfleet.Fleet, nodes ...*testfleet.Node) {
	if !fleet.ServerProcess.Running() {
		fleet.Start("")
	}
	for _, n := range nodes {
		if !n.Process.Running() {
			n.Start("")
		}
	}
}

// waitForCommand verifies that op created exactly one command and waits for it
// to finish.
func (f *fixture) waitForCommand(op operation) (c api.CommandStatus) {
	f.t.Helper()
	f.sent++
	wait.For(f.t, op.name+" to finish", func() error {
		all := testfleet.Must(f.fleet, api.ListCommands, api.ListCommandsRequest{App: f.app.ID}).Items
		if len(all) != f.sent {
			f.t.Fatalf("%s: %s: got %d commands, want %d: %+v", f.label(), op.name, len(all), f.sent, all)
		}
		if c = all[0]; !c.State.Terminal() {
			return fmt.Errorf("command is %s, waiting on %s", c.State, c.WaitingOn)
		}
		return nil
	})
	f.wantEvents[c.ID] = successEvents
	return c
}

// expectInstanceEvents verifies that the event counts exceed those in before by
// exactly op.wantInstanceEvents. It returns a summary.
func (f *fixture) expectInstanceEvents(op operation, before map[string]int) (effects string) {
	f.t.Helper()
	var all []string
	for _, action := range []string{"create", "start", "die", "destroy"} {
		want, n := op.wantInstanceEvents[action], 0
		wait.For(f.t, op.name+"'s "+action, func() error {
			if n = f.runtime.eventCounts()[action] - before[action]; n < want {
				return fmt.Errorf("got %d events, want %d", n, want)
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

// expectDeploymentState verifies that the latest deployment has the expected
// state and matches the node's actual instances.
func (f *fixture) expectDeploymentState(op operation) {
	f.t.Helper()
	deployments := testfleet.Must(f.fleet, api.ListDeployments, api.ListDeploymentsRequest{App: f.app.ID}).Items
	latest := deployments[0]
	if latest.State != op.wantState || (len(latest.Instances) == 0) != (op.wantState == api.DeploymentRemoved) {
		f.t.Fatalf("%s: %s: want the newest deployment to be %s, got %+v",
			f.label(), op.name, op.wantState, deployments)
	}
	if f.wantEvents[latest.ID] == nil {
		f.wantEvents[latest.ID] = []string{"deployment_waiting", "deployment_starting"}
		if len(deployments) > 1 {
			old := deployments[1]
			f.wantEvents[old.ID] = append(f.wantEvents[old.ID], "deployment_replaced")
		}
	}
	if state := "deployment_" + string(op.wantState); !slices.Contains(f.wantEvents[latest.ID], state) {
		f.wantEvents[latest.ID] = append(f.wantEvents[latest.ID], state)
	}
	var all, running []string
	if op.wantState != api.DeploymentRemoved {
		for _, instance := range latest.Instances {
			all = append(all, instance.ID)
		}
		app := testfleet.Must(f.fleet, api.GetApp, api.AppRequest{App: f.app.ID})
		_, updated := app.Spec.Services[app.Name].Env["UPDATED"]
		if app.Revision != latest.Revision || updated != (op.name == "update") {
			f.t.Errorf("%s: %s: app %+v does not match deployed revision %d", f.label(), op.name, app, latest.Revision)
		}
	}
	if op.wantState == api.DeploymentRunning {
		running = all
	}
	if gotAll, gotRunning := f.runtime.instances(); !slices.Equal(all, gotAll) || !slices.Equal(running, gotRunning) {
		f.t.Errorf("%s: %s: node has instances %v (running: %v), server reports %v (running: %v)",
			f.label(), op.name, gotAll, gotRunning, all, running)
	}
}

// successEvents are the event kinds of a successful command.
var successEvents = []string{"command_queued", "command_delivered", "command_acked", "command_succeeded"}

// expectEvents compares the event kinds that match filter, grouped by subject,
// with want.
func expectEvents(
	t *testing.T, label string, fleet *testfleet.Fleet, filter api.ListEventsRequest, want map[string][]string,
) {
	t.Helper()
	filter.Limit = 200
	got := map[string][]string{}
	for _, e := range testfleet.Must(fleet, api.ListEvents, filter).Items {
		got[e.Subject] = append(got[e.Subject], e.Kind)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: events = %v, want %v", label, got, want)
	}
}

// resultTable collects one row per case for the test log.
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
	fmt.Fprintln(w, "\nVARIANT\tPROCESS\tCRASH POINT\tCOMMAND\tSTATE\tATTEMPTS\tEFFECTS\tDEPLOYMENT\tDURATION")
	for _, row := range r.rows {
		fmt.Fprintln(w, strings.Join(row, "\t"))
	}
	w.Flush()
	return text.String()
}
