package crash

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// batchCrashPoints are the crash points specific to batches. Every batch
// reaches the first two.
var batchCrashPoints = []crashPoint{
	{"server", "batch stored"},
	{"server", "batch advanced"},
	{"server", "batch joined"},
	{"server", "batch changed"},
}

// batchFixture runs batches against an app on two nodes.
type batchFixture struct {
	fixture
	nodes   []*testfleet.Node
	batches int
	table   *resultTable
}

// testBatchCrashes runs one batch per crash point. Each node must get its
// command exactly once, one node at a time, and a paused batch must stay paused
// throughout.
func testBatchCrashes(t *testing.T, table *resultTable) {
	f := batchFixture{table: table, fixture: fixture{variant: "batch", newRuntime: newProcessRuntime}}
	f.start(t)
	f.nodes = []*testfleet.Node{f.node, f.fleet.Join("web-2")}
	f.nodes[1].Start("")
	f.deploy()

	paused := f.testPauseOnFailure()
	for _, point := range slices.Concat(commandCrashPoints, batchCrashPoints[:2]) {
		if point.name != "stored" { // batches reach "batch stored" instead
			f.testRestart(point)
		}
	}
	f.waitForBatch("the paused batch", paused, api.BatchPaused, 1, map[api.State]int{api.Failed: 1})
	f.testResume(paused)
	f.testCancel()
	expectEvents(t, "batches", f.fleet, api.ListEventsRequest{App: f.app.ID}, f.wantEvents)
}

// deploy deploys the app to both nodes and waits until it runs.
func (f *batchFixture) deploy() {
	f.wantEvents = map[string][]string{"": {"app_stored"}}
	f.app = testfleet.Must(f.fleet, api.PutApp, api.PutAppRequest{
		App: "web",
		AppDefinition: api.AppDefinition{
			SingleService: f.spec,
			// Limit the app to two nodes, so that it is not deployed to the third node
			// that joins later.
			Placement: api.Placement{Labels: testfleet.Labels, Count: 2},
			Rollout:   api.RolloutPolicy{Canary: new(0), MaxParallel: "100%"},
		},
	}).App
	res := testfleet.Must(f.fleet, api.DeployApp, api.DeployAppRequest{App: "web"})
	f.wantEvents[res.Rollout.ID] = []string{"rollout_started", "rollout_completed"}
	wait.For(f.t, "both deployments", func() error {
		for _, d := range testfleet.Must(f.fleet, api.ListDeployments, api.ListDeploymentsRequest{App: "web"}).Items {
			if d.State != api.DeploymentRunning {
				return fmt.Errorf("%s: %s", d.State, d.Message)
			}
			f.wantEvents[d.CommandID] = successEvents
			f.wantEvents[d.ID] = []string{"deployment_waiting", "deployment_starting", "deployment_running"}
		}
		return nil
	})
}

// restartBatch returns a request to restart an app on one node at a time.
func restartBatch(app api.App) api.CreateBatchRequest {
	return api.CreateBatchRequest{
		WriteOptions: api.WriteOptions{IdempotencyKey: rand.Text()}, Labels: testfleet.Labels, MaxParallel: 1,
		Kind: api.Restart.Name(), Payload: fmt.Appendf(nil, `{"app_id": %q, "app": %q}`, app.ID, app.Name),
	}
}

// createBatchWithCrash creates a batch with a crash at point, and verifies that
// the retry does not create a second one.
func (f *batchFixture) createBatchWithCrash(point crashPoint, req api.CreateBatchRequest) (id string) {
	f.t.Helper()
	f.crash = point
	f.batches++
	f.crashAndRetry(func() error {
		_, err := testfleet.Call(f.fleet, api.CreateBatch, req)
		return err
	})
	all := testfleet.Must(f.fleet, api.ListBatches, api.ListBatchesRequest{}).Items
	if len(all) != f.batches {
		f.t.Fatalf("%s: got %d batches, want %d", f.label(), len(all), f.batches)
	}
	return all[0].ID
}

// crashAndRetry sends request, waits for the crash at f.crash, restarts all
// exited processes and sends the request again.
func (f *batchFixture) crashAndRetry(request func() error) {
	f.t.Helper()
	first := triggerCrash(f.t, f.crash, f.fleet, f.node, request)
	restartExited(f.fleet, f.nodes...)
	if err := request(); err != nil && !errors.Is(err, api.Conflict) {
		f.t.Errorf("%s: retry failed: %v (first attempt: %v)", f.label(), err, first)
	}
}

// waitForBatch waits until a batch has the given state, number of waiting nodes and
// number of commands in each state. It then checks the batch's events, if any are
// given.
func (f *batchFixture) waitForBatch(
	what, id string, state api.BatchState, waiting int, commands map[api.State]int, wantEvents ...string,
) {
	f.t.Helper()
	wait.For(f.t, what, func() error {
		b := testfleet.Must(f.fleet, api.GetBatch, api.BatchRequest{ID: id})
		if b.State != state || b.Waiting != waiting || !maps.Equal(b.Commands, commands) {
			return fmt.Errorf("%s: batch is %+v", f.label(), b)
		}
		return nil
	})
	if wantEvents != nil {
		expectEvents(f.t, f.label(), f.fleet, api.ListEventsRequest{Subject: id}, map[string][]string{id: wantEvents})
	}
}

// testRestart crashes at point while a batch restarts the app on both nodes.
func (f *batchFixture) testRestart(point crashPoint) {
	start, before := time.Now(), f.runtime.eventCounts()
	id := f.createBatchWithCrash(point, restartBatch(f.app))
	f.waitForBatch("the batch to finish", id, api.BatchDone, 0, map[api.State]int{api.Succeeded: 2},
		"batch_created", "batch_done")
	commands := testfleet.Must(f.fleet, api.ListCommands, api.ListCommandsRequest{Batch: id}).Items
	second, first := commands[0], commands[1]
	if second.NodeID == first.NodeID || second.CreatedAt.Before(*first.EndedAt) {
		f.t.Errorf("%s: second command is for %s, created at %v; want a node other than %s and a time after %v",
			f.label(), second.Node, second.CreatedAt, first.Node, first.EndedAt)
	}
	for _, c := range commands {
		f.wantEvents[c.ID] = successEvents
	}
	effects := f.expectInstanceEvents(
		operation{name: "restarts", wantInstanceEvents: map[string]int{"start": 2, "die": 2}}, before)
	f.addRow(start, "2 restarts", api.BatchDone, effects)
}

func (f *batchFixture) addRow(start time.Time, what string, state api.BatchState, effects string) {
	f.table.add([]string{
		f.variant, f.crash.process, f.crash.name, what, string(state), "",
		effects, "", time.Since(start).Round(100 * time.Millisecond).String(),
	})
}

// testPauseOnFailure kills the server right after it stores the failed result that
// pauses a batch. It returns the batch ID.
func (f *batchFixture) testPauseOnFailure() (id string) {
	start, req := time.Now(), restartBatch(api.App{ID: "app_none", Name: "none"})
	req.MaxFailures, req.LateJoiners = 1, true
	id = f.createBatchWithCrash(crashPoint{"server", "result stored"}, req)
	f.waitForBatch("the pause", id, api.BatchPaused, 1, map[api.State]int{api.Failed: 1},
		"batch_created", "batch_paused")
	f.addRow(start, "pause on failure", api.BatchPaused, "")
	return id
}

// testResume resumes the paused batch after a third node has joined. The agents
// are stopped first, so that the batch cannot finish before it adds that node.
func (f *batchFixture) testResume(id string) {
	resume := api.ChangeBatchRequest{WriteOptions: api.WriteOptions{IdempotencyKey: rand.Text()}, ID: id}
	sendResume := func() error {
		_, err := testfleet.Call(f.fleet, api.ResumeBatch, resume)
		return err
	}
	start := time.Now()
	late := f.fleet.Join("web-3")
	for _, n := range f.nodes {
		n.Process.Kill()
	}
	f.nodes = append(f.nodes, late)
	f.crash = crashPoint{"server", "batch joined"}
	f.crashAndRetry(sendResume)
	f.waitForBatch("the second pause", id, api.BatchPaused, 1, map[api.State]int{api.Failed: 2},
		"batch_created", "batch_paused", "batch_running", "batch_paused")
	f.addRow(start, "late joiner", api.BatchPaused, "")

	start = time.Now()
	resume.IdempotencyKey = rand.Text()
	f.crash = crashPoint{"server", "batch changed"}
	f.crashAndRetry(sendResume)
	f.waitForBatch("the batch to finish", id, api.BatchDone, 0, map[api.State]int{api.Failed: 3},
		"batch_created", "batch_paused", "batch_running", "batch_paused", "batch_running", "batch_done")
	f.addRow(start, "resume", api.BatchDone, "")
}

// testCancel cancels a batch before any agent has fetched its command.
func (f *batchFixture) testCancel() {
	start := time.Now()
	for _, n := range f.nodes {
		n.Process.Kill()
	}
	b := testfleet.Must(f.fleet, api.CreateBatch, restartBatch(f.app))
	f.crashAndRetry(func() error {
		_, err := testfleet.Call(f.fleet, api.CancelBatch, api.ChangeBatchRequest{ID: b.ID})
		return err
	})
	f.waitForBatch("the batch to be canceled", b.ID, api.BatchCanceled, 2,
		map[api.State]int{api.Canceled: 1}, "batch_created", "batch_canceled")
	for _, c := range testfleet.Must(f.fleet, api.ListCommands, api.ListCommandsRequest{Batch: b.ID}).Items {
		f.wantEvents[c.ID] = []string{"command_queued", "command_canceled"}
	}
	f.addRow(start, "cancel", api.BatchCanceled, "")
}
