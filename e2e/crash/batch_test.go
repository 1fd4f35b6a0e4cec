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
	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// batchCrashPoints is where in the life of a batch its server is killed, besides where
// it is in the lives of the commands.
var batchCrashPoints = []crashPoint{
	{"server", "batch stored"},
	{"server", "batch advanced"},
	{"server", "batch joined"},
	{"server", "batch changed"},
}

// batchFixture is an app on two nodes, and batches for them.
type batchFixture struct {
	fixture
	nodes   []*cluster.Node
	batches int
	table   *resultTable
}

// testBatchCrashes has one batch after the other go on over a death: each node gets its
// command once, and one at a time. Another batch, which failures have paused, stays so
// all the while.
func testBatchCrashes(t *testing.T, table *resultTable) {
	f := batchFixture{table: table, fixture: fixture{variant: "batch", newRuntime: newProcessRuntime}}
	f.start(t)
	f.nodes = []*cluster.Node{f.node, f.cluster.Join("web-2")}
	f.nodes[1].Start("")
	f.deploy()

	paused := f.testPauseOnFailure()
	for _, d := range slices.Concat(commandCrashPoints, batchCrashPoints[:2]) {
		if d.name != "stored" { // by "batch stored"
			f.testRestart(d)
		}
	}
	f.waitForBatch("a batch that was paused before all that", paused, api.BatchPaused, 1, map[api.State]int{api.Failed: 1})
	f.testResume(paused)
	f.testCancel()
	expectEvents(t, "batches", f.cluster, api.ListEventsRequest{App: f.app.ID}, f.wantEvents)
}

// deploy has the app run on both nodes.
func (f *batchFixture) deploy() {
	f.wantEvents = map[string][]string{"": {"app_stored"}}
	f.app = cluster.Must(f.cluster, api.PutApp, api.PutAppRequest{
		App: "web", AppSpec: f.spec, Placement: api.Placement{Labels: cluster.Labels},
	}).App
	cluster.Must(f.cluster, api.DeployApp, api.ChangeAppRequest{App: "web"})
	wait.For(f.t, "both deployments", func() error {
		for _, d := range cluster.Must(f.cluster, api.ListDeployments, api.ListDeploymentsRequest{App: "web"}).Items {
			if d.State != api.DeploymentRunning {
				return fmt.Errorf("%s: %s", d.State, d.Message)
			}
			f.wantEvents[d.CommandID], f.wantEvents[d.ID] = successEvents, []string{"deployment_waiting", "deployment_starting", "deployment_running"}
		}
		return nil
	})
}

// restartBatch is a batch that restarts an app, one node at a time.
func restartBatch(app string) api.CreateBatchRequest {
	return api.CreateBatchRequest{
		WriteOptions: api.WriteOptions{IdempotencyKey: rand.Text()}, Labels: cluster.Labels, MaxParallel: 1,
		Kind: api.Restart.Name(), Payload: fmt.Appendf(nil, `{"app_id": %q, "app": "web"}`, app),
	}
}

// create has a program die of a new batch.
func (f *batchFixture) create(point crashPoint, req api.CreateBatchRequest) (id string) {
	f.t.Helper()
	f.crash, f.batches = point, f.batches+1
	f.crashAndRetry(func() error {
		_, err := cluster.Call(f.cluster, api.CreateBatch, req)
		return err
	})
	all := cluster.Must(f.cluster, api.ListBatches, api.ListBatchesRequest{}).Items
	if len(all) != f.batches {
		f.t.Fatalf("%s: there are %d batches, want %d", f.label(), len(all), f.batches)
	}
	return all[0].ID
}

// crashAndRetry has what do does be a death, and does it again.
func (f *batchFixture) crashAndRetry(request func() error) {
	f.t.Helper()
	first := triggerCrash(f.t, f.crash, f.cluster, f.node, request)
	restartExited(f.cluster, f.nodes...)
	if err := request(); err != nil && !errors.Is(err, api.Conflict) {
		f.t.Errorf("%s: the repeat: %v (first: %v)", f.label(), err, first)
	}
}

// waitForBatch waits for a batch to come into a state.
func (f *batchFixture) waitForBatch(what, id string, state api.BatchState, waiting int, commands map[api.State]int, wantEvents ...string) {
	f.t.Helper()
	wait.For(f.t, what, func() error {
		if b := cluster.Must(f.cluster, api.GetBatch, api.BatchRequest{ID: id}); b.State != state || b.Waiting != waiting || !maps.Equal(b.Commands, commands) {
			return fmt.Errorf("%s: it is %+v", f.label(), b)
		}
		return nil
	})
	if wantEvents != nil {
		expectEvents(f.t, f.label(), f.cluster, api.ListEventsRequest{Subject: id}, map[string][]string{id: wantEvents})
	}
}

// testRestart kills a program while a batch restarts the app on both nodes.
func (f *batchFixture) testRestart(point crashPoint) {
	start, before := time.Now(), f.runtime.eventCounts()
	id := f.create(point, restartBatch(f.app.ID))
	f.waitForBatch("the end of the batch", id, api.BatchDone, 0, map[api.State]int{api.Succeeded: 2}, "batch_created", "batch_done")
	commands := cluster.Must(f.cluster, api.ListCommands, api.ListCommandsRequest{Batch: id}).Items
	if second, first := commands[0], commands[1]; second.NodeID == first.NodeID || second.CreatedAt.Before(*first.EndedAt) {
		f.t.Errorf("%s: the second command is of %s and from %v; the first of %s, until %v",
			f.label(), second.Node, second.CreatedAt, first.Node, first.EndedAt)
	}
	for _, c := range commands {
		f.wantEvents[c.ID] = successEvents
	}
	effects := f.expectEffects(operation{name: "restarts", wantEffects: map[string]int{"start": 2, "die": 2}}, before)
	f.addRow(start, "2 restarts", api.BatchDone, effects)
}

func (f *batchFixture) addRow(start time.Time, what string, state api.BatchState, effects string) {
	f.table.add([]string{
		f.variant, f.crash.process, f.crash.name, what, string(state), "", effects, "", time.Since(start).Round(100 * time.Millisecond).String(),
	})
}

// testPauseOnFailure makes a batch whose first command fails, which pauses it: the server is killed
// at that moment.
func (f *batchFixture) testPauseOnFailure() (id string) {
	start, req := time.Now(), restartBatch("app_none")
	req.MaxFailures, req.LateJoiners = 1, true
	id = f.create(crashPoint{"server", "result stored"}, req)
	f.waitForBatch("the pause", id, api.BatchPaused, 1, map[api.State]int{api.Failed: 1}, "batch_created", "batch_paused")
	f.addRow(start, "a failure", api.BatchPaused, "")
	return id
}

// testResume goes on with that batch, to which a third node comes. Nobody else takes a
// command meanwhile, or it could end before that.
func (f *batchFixture) testResume(id string) {
	resume := api.ChangeBatchRequest{WriteOptions: api.WriteOptions{IdempotencyKey: rand.Text()}, ID: id}
	sendResume := func() error {
		_, err := cluster.Call(f.cluster, api.ResumeBatch, resume)
		return err
	}
	start := time.Now()
	late := f.cluster.Join("web-3")
	for _, n := range f.nodes {
		n.Process.Kill()
	}
	f.nodes, f.crash = append(f.nodes, late), crashPoint{"server", "batch joined"}
	f.crashAndRetry(sendResume)
	f.waitForBatch("the second pause", id, api.BatchPaused, 1, map[api.State]int{api.Failed: 2}, "batch_created", "batch_paused", "batch_running", "batch_paused")
	f.addRow(start, "a late node", api.BatchPaused, "")

	start, resume.IdempotencyKey, f.crash = time.Now(), rand.Text(), crashPoint{"server", "batch changed"}
	f.crashAndRetry(sendResume)
	f.waitForBatch("the end of the batch", id, api.BatchDone, 0, map[api.State]int{api.Failed: 3},
		"batch_created", "batch_paused", "batch_running", "batch_paused", "batch_running", "batch_done")
	f.addRow(start, "a resume", api.BatchDone, "")
}

// testCancel ends a batch of which no agent has taken a command.
func (f *batchFixture) testCancel() {
	start := time.Now()
	for _, n := range f.nodes {
		n.Process.Kill()
	}
	b := cluster.Must(f.cluster, api.CreateBatch, restartBatch(f.app.ID))
	f.crashAndRetry(func() error {
		_, err := cluster.Call(f.cluster, api.CancelBatch, api.ChangeBatchRequest{ID: b.ID})
		return err
	})
	f.waitForBatch("the cancel", b.ID, api.BatchCanceled, 2, map[api.State]int{api.Canceled: 1}, "batch_created", "batch_canceled")
	for _, c := range cluster.Must(f.cluster, api.ListCommands, api.ListCommandsRequest{Batch: b.ID}).Items {
		f.wantEvents[c.ID] = []string{"command_queued", "command_canceled"}
	}
	f.addRow(start, "a cancel", api.BatchCanceled, "")
}
