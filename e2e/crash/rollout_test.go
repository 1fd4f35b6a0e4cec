package crash

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

var (
	rolloutAdvanced       = crashPoint{"server", "rollout advanced"}
	nodesConverged        = crashPoint{"server", "nodes converged"}
	controllerCrashPoints = []crashPoint{rolloutAdvanced, nodesConverged}
)

// The server is killed in the middle of a rollout, and while a label change removes
// the app from a node or adds it back. Each time, the restarted server finishes the
// work without another request, and no node gets a command twice.
func TestControllerSurvivesCrashes(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	f := fixture{newRuntime: newProcessRuntime}
	f.start(t)
	f.fleet.Join("web-2").Start("")
	f.fleet.Join("web-3").Start("")
	wait.For(t, "all nodes to be online", func() error {
		for _, n := range testfleet.Must(f.fleet, api.ListNodes, api.ListNodesRequest{}).Items {
			if n.Presence != api.Online {
				return fmt.Errorf("%s is offline", n.Name)
			}
		}
		return nil
	})

	// The deploy request itself starts the first batch, so the server reaches the crash
	// point just after it starts the second batch.
	crashAfter(&f, rolloutAdvanced, api.DeployApp, api.DeployAppRequest{
		App: "web",
		AppDefinition: api.AppDefinition{
			SingleService: f.spec, Placement: api.Placement{Labels: testfleet.Labels},
			Rollout: api.RolloutPolicy{MaxParallel: "1", MinHealthyS: new(0)},
		},
	})
	want := map[string][]string{"web-1": {"deploy"}, "web-2": {"deploy"}, "web-3": {"deploy"}}
	f.expectSerialCommands(want, 3, 0)
	r := testfleet.Must(f.fleet, api.GetRollout, api.RolloutRequest{Rollout: "web"})
	if r.State != api.RolloutCompleted || r.Batches != 3 || r.Counts[api.RolloutNodeSucceeded] != 3 {
		t.Errorf("rollout = %+v, want it completed on 3 nodes in 3 batches", r)
	}
	expectEvents(t, f.label(), f.fleet, api.ListEventsRequest{Subject: r.ID},
		map[string][]string{r.ID: {"rollout_started", "rollout_completed"}})

	crashAfter(&f, nodesConverged, api.UpdateNode,
		api.UpdateNodeRequest{Node: "web-2", UnsetLabels: []string{"machine"}})
	want["web-2"] = []string{"deploy", "remove"}
	f.expectSerialCommands(want, 3, 1)

	crashAfter(&f, nodesConverged, api.UpdateNode, api.UpdateNodeRequest{Node: "web-2", SetLabels: testfleet.Labels})
	want["web-2"] = []string{"deploy", "remove", "deploy"}
	f.expectSerialCommands(want, 4, 1)
}

// crashAfter sends a request that makes the server crash at point, and restarts the
// server. It ignores the response, which the crash may cut off.
func crashAfter[Req, Res any](f *fixture, point crashPoint, e api.Endpoint[Req, Res], req Req) {
	f.t.Helper()
	f.crash = point
	triggerCrash(f.t, point, f.fleet, f.node, func() error {
		_, err := testfleet.Call(f.fleet, e, req)
		return err
	})
	restartExited(f.fleet)
}

// expectSerialCommands waits until the app "web" has exactly the given kinds of
// commands on each node, and all have succeeded. It verifies that they ran one at
// a time, and checks the total number of process starts and exits on all nodes.
func (f *fixture) expectSerialCommands(want map[string][]string, starts, exits int) {
	f.t.Helper()
	var commands []api.CommandStatus
	wait.For(f.t, "the commands after "+f.label(), func() error {
		commands = testfleet.Must(f.fleet, api.ListCommands, api.ListCommandsRequest{App: "web"}).Items
		slices.Reverse(commands)
		got := map[string][]string{}
		for _, c := range commands {
			if c.State != api.Succeeded {
				return fmt.Errorf("%s on %s is %s", c.Kind, c.Node, c.State)
			}
			got[c.Node] = append(got[c.Node], c.Kind)
		}
		if !reflect.DeepEqual(got, want) {
			return fmt.Errorf("commands = %v, want %v", got, want)
		}
		return nil
	})
	for i, c := range commands[1:] {
		if previous := commands[i]; c.CreatedAt.Before(*previous.EndedAt) {
			f.t.Errorf("%s: %s got its command before %s had finished", f.label(), c.Node, previous.Node)
		}
	}
	if got := f.runtime.eventCounts(); got["start"] != starts || got["die"] != exits {
		f.t.Errorf("%s: %d processes started and %d exited, want %d and %d",
			f.label(), got["start"], got["die"], starts, exits)
	}
}
