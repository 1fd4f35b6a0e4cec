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

// deathsOfBatch is where in the life of a batch its server is killed, besides where
// it is in the lives of the commands.
var deathsOfBatch = []death{
	{"server", "batch stored"},
	{"server", "batch advanced"},
	{"server", "batch joined"},
	{"server", "batch changed"},
}

// fan is an app on two nodes, and batches for them.
type fan struct {
	scene
	nodes   []*cluster.Node
	batches int
	table   *killed
}

// killBatches has one batch after the other go on over a death: each node gets its
// command once, and one at a time. Another batch, which failures have paused, stays so
// all the while.
func killBatches(t *testing.T, table *killed) {
	f := fan{table: table, scene: scene{stage: "batch", build: newFiles}}
	f.begin(t)
	f.nodes = []*cluster.Node{f.node, f.cluster.Join("web-2")}
	f.nodes[1].Start("")
	f.deploy()

	paused := f.fails()
	for _, d := range slices.Concat(deaths, deathsOfBatch[:2]) {
		if d.point != "stored" { // by "batch stored"
			f.restarts(d)
		}
	}
	f.is("a batch that was paused before all that", paused, api.BatchPaused, 1, map[api.State]int{api.Failed: 1})
	f.resumes(paused)
	f.cancels()
	toldOnce(t, "batches", f.cluster, api.ListEventsRequest{App: f.app.ID}, f.told)
}

// deploy has the app run on both nodes.
func (f *fan) deploy() {
	f.told = map[string][]string{"": {"app_stored"}}
	f.app = cluster.Must(f.cluster, api.PutApp, api.PutAppRequest{
		App: "web", AppSpec: f.spec, Placement: api.Placement{Labels: cluster.Labels},
	}).App
	cluster.Must(f.cluster, api.DeployApp, api.ChangeAppRequest{App: "web"})
	wait.For(f.t, "both deployments", func() error {
		for _, d := range cluster.Must(f.cluster, api.ListDeployments, api.ListDeploymentsRequest{App: "web"}).Items {
			if d.State != api.DeploymentRunning {
				return fmt.Errorf("%s: %s", d.State, d.Message)
			}
			f.told[d.CommandID], f.told[d.ID] = commandTold, []string{"deployment_waiting", "deployment_starting", "deployment_running"}
		}
		return nil
	})
}

// restart is a batch that restarts an app, one node at a time.
func restart(app string) api.CreateBatchRequest {
	return api.CreateBatchRequest{
		WriteOptions: api.WriteOptions{IdempotencyKey: rand.Text()}, Labels: cluster.Labels, MaxParallel: 1,
		Kind: api.Restart.Name(), Payload: fmt.Appendf(nil, `{"app_id": %q, "app": "web"}`, app),
	}
}

// create has a program die of a new batch.
func (f *fan) create(d death, req api.CreateBatchRequest) (id string) {
	f.t.Helper()
	f.death, f.batches = d, f.batches+1
	f.twice(func() error {
		_, err := cluster.Call(f.cluster, api.CreateBatch, req)
		return err
	})
	all := cluster.Must(f.cluster, api.ListBatches, api.ListBatchesRequest{}).Items
	if len(all) != f.batches {
		f.t.Fatalf("%s: there are %d batches, want %d", f.at(), len(all), f.batches)
	}
	return all[0].ID
}

// twice has what do does be a death, and does it again.
func (f *fan) twice(do func() error) {
	f.t.Helper()
	first := dieOf(f.t, f.death, f.cluster, f.node, do)
	revive(f.cluster, f.nodes...)
	if err := do(); err != nil && !errors.Is(err, api.Conflict) {
		f.t.Errorf("%s: the repeat: %v (first: %v)", f.at(), err, first)
	}
}

// is waits for a batch to come into a state.
func (f *fan) is(what, id string, state api.BatchState, waiting int, commands map[api.State]int, told ...string) {
	f.t.Helper()
	wait.For(f.t, what, func() error {
		if b := cluster.Must(f.cluster, api.GetBatch, api.BatchRequest{ID: id}); b.State != state || b.Waiting != waiting || !maps.Equal(b.Commands, commands) {
			return fmt.Errorf("%s: it is %+v", f.at(), b)
		}
		return nil
	})
	if told != nil {
		toldOnce(f.t, f.at(), f.cluster, api.ListEventsRequest{Subject: id}, map[string][]string{id: told})
	}
}

// restarts kills a program while a batch restarts the app on both nodes.
func (f *fan) restarts(d death) {
	began, before := time.Now(), f.body.counts()
	id := f.create(d, restart(f.app.ID))
	f.is("the end of the batch", id, api.BatchDone, 0, map[api.State]int{api.Succeeded: 2}, "batch_created", "batch_done")
	commands := cluster.Must(f.cluster, api.ListCommands, api.ListCommandsRequest{Batch: id}).Items
	if second, first := commands[0], commands[1]; second.NodeID == first.NodeID || second.CreatedAt.Before(*first.EndedAt) {
		f.t.Errorf("%s: the second command is of %s and from %v; the first of %s, until %v",
			f.at(), second.Node, second.CreatedAt, first.Node, first.EndedAt)
	}
	for _, c := range commands {
		f.told[c.ID] = commandTold
	}
	did := f.effectOnce(victim{name: "restarts", effect: map[string]int{"start": 2, "die": 2}}, before)
	f.row(began, "2 restarts", api.BatchDone, did)
}

func (f *fan) row(began time.Time, what string, became api.BatchState, did string) {
	f.table.add([]string{
		f.stage, f.death.program, f.death.point, what, string(became), "", did, "", time.Since(began).Round(100 * time.Millisecond).String(),
	})
}

// fails makes a batch whose first command fails, which pauses it: the server is killed
// at that moment.
func (f *fan) fails() (id string) {
	began, req := time.Now(), restart("app_none")
	req.MaxFailures, req.LateJoiners = 1, true
	id = f.create(death{"server", "result stored"}, req)
	f.is("the pause", id, api.BatchPaused, 1, map[api.State]int{api.Failed: 1}, "batch_created", "batch_paused")
	f.row(began, "a failure", api.BatchPaused, "")
	return id
}

// resumes goes on with that batch, to which a third node comes. Nobody else takes a
// command meanwhile, or it could end before that.
func (f *fan) resumes(id string) {
	resume := api.ChangeBatchRequest{WriteOptions: api.WriteOptions{IdempotencyKey: rand.Text()}, ID: id}
	again := func() error {
		_, err := cluster.Call(f.cluster, api.ResumeBatch, resume)
		return err
	}
	began := time.Now()
	late := f.cluster.Join("web-3")
	for _, n := range f.nodes {
		n.Process.Kill()
	}
	f.nodes, f.death = append(f.nodes, late), death{"server", "batch joined"}
	f.twice(again)
	f.is("the second pause", id, api.BatchPaused, 1, map[api.State]int{api.Failed: 2}, "batch_created", "batch_paused", "batch_running", "batch_paused")
	f.row(began, "a late node", api.BatchPaused, "")

	began, resume.IdempotencyKey, f.death = time.Now(), rand.Text(), death{"server", "batch changed"}
	f.twice(again)
	f.is("the end of the batch", id, api.BatchDone, 0, map[api.State]int{api.Failed: 3},
		"batch_created", "batch_paused", "batch_running", "batch_paused", "batch_running", "batch_done")
	f.row(began, "a resume", api.BatchDone, "")
}

// cancels ends a batch of which no agent has taken a command.
func (f *fan) cancels() {
	began := time.Now()
	for _, n := range f.nodes {
		n.Process.Kill()
	}
	b := cluster.Must(f.cluster, api.CreateBatch, restart(f.app.ID))
	f.twice(func() error {
		_, err := cluster.Call(f.cluster, api.CancelBatch, api.ChangeBatchRequest{ID: b.ID})
		return err
	})
	f.is("the cancel", b.ID, api.BatchCanceled, 2, map[api.State]int{api.Canceled: 1}, "batch_created", "batch_canceled")
	for _, c := range cluster.Must(f.cluster, api.ListCommands, api.ListCommandsRequest{Batch: b.ID}).Items {
		f.told[c.ID] = []string{"command_queued", "command_canceled"}
	}
	f.row(began, "a cancel", api.BatchCanceled, "")
}
