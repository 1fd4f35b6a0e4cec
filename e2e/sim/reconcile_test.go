package sim

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// reconciling is a node with an engine, on which no agent runs yet.
func reconciling(t *testing.T) (*simcluster.Cluster, agent.Config) {
	w := simcluster.New(t)
	w.Docker = fakedocker.Start(t)
	w.StartServer()
	cfg, _ := w.Join("web-1", agent.Config{})
	return w, cfg
}

// expectReconciled gives the two sides time to say hello, and wants deployments to be in these
// states then, and nothing to have been done to containers for that.
func expectReconciled(w *simcluster.Cluster, when string, want map[string]api.DeploymentState) {
	w.T.Helper()
	before := w.Docker.Actions()
	time.Sleep(2 * time.Minute)
	for id, state := range want {
		if d := simcluster.Must(w, api.GetDeployment, api.DeploymentRequest{ID: id}); d.State != state {
			w.T.Errorf("%s: revision %d is %s (%s), want %s", when, d.Revision, d.State, d.Message, state)
		}
	}
	if now := w.Docker.Actions(); len(now) != len(before) {
		w.T.Errorf("%s: the agent did %v", when, now[len(before):])
	}
}

// What was done on a node by hand, while the server or the agent was away, is known
// after the next hello.
func TestHelloTellsWhatWasDoneByHand(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, cfg := reconciling(t)
		p := w.StartAgent(cfg)
		d := w.Deploy("web", "web:1")
		time.Sleep(time.Minute)
		simcluster.Must(w, api.StopApp, api.ChangeAppRequest{WriteOptions: api.WriteOptions{Wait: 30}, App: "web"})
		expectReconciled(w, "stopped", map[string]api.DeploymentState{d.ID: api.DeploymentStopped})

		w.StopServer()
		containers := w.Docker.Containers()
		containers[0].State.Running, containers[0].State.StartedAt = true, time.Now()
		w.Docker.SetContainers(containers)
		time.Sleep(time.Minute)
		w.StartServer()
		expectReconciled(w, "started by hand", map[string]api.DeploymentState{d.ID: api.DeploymentRunning})

		p.Stop()
		w.Docker.SetContainers(nil)
		time.Sleep(time.Minute)
		w.StartAgent(cfg)
		expectReconciled(w, "removed by hand", map[string]api.DeploymentState{d.ID: api.DeploymentRemoved})
		want := []string{"deployment_waiting", "deployment_starting", "deployment_running", "deployment_stopped", "deployment_running", "deployment_removed"}
		if got := w.Events(d.ID); !slices.Equal(got, want) {
			t.Errorf("the events are %v, want %v", got, want)
		}
	})
}

// A machine that is set back to a snapshot says what runs on it now.
func TestNodeFromASnapshotSaysWhatRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, cfg := reconciling(t)
		p := w.StartAgent(cfg)
		first := w.Deploy("web", "web:1")
		time.Sleep(time.Minute)
		p.Stop()
		snapshot, containers := copied(t, cfg), w.Docker.Containers()
		p = w.StartAgent(cfg)
		second := w.Deploy("web", "web:2")
		time.Sleep(time.Minute)
		p.Stop()
		if err := os.RemoveAll(cfg.StateDir); err != nil {
			t.Fatal(err)
		}
		w.Docker.SetContainers(containers)
		time.Sleep(time.Minute)
		w.StartAgent(snapshot)
		expectReconciled(w, "set back", map[string]api.DeploymentState{first.ID: api.DeploymentRunning, second.ID: api.DeploymentRemoved})
		if events := w.Events(""); !slices.Contains(events, "node_state_reverted") {
			t.Errorf("nobody says why: %v", events)
		}
	})
}

// A server that is set back to a backup learns what runs, also what it has never heard
// of. That runs on, until an operator says what is to become of it.
func TestServerFromABackupFindsOrphans(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, cfg := reconciling(t)
		w.StartAgent(cfg)
		first := w.Deploy("web", "web:1")
		time.Sleep(time.Minute)
		backup := w.Backup()
		second, other := w.Deploy("web", "web:2"), w.Deploy("new", "new:1")
		time.Sleep(time.Minute)
		w.Restore(backup)
		expectReconciled(w, "after the restore", map[string]api.DeploymentState{first.ID: api.DeploymentRemoved})
		all := simcluster.Must(w, api.ListOrphans, api.ListOrphansRequest{}).Items
		if len(all) != 2 || all[0].ID != other.ID || all[0].Spec.Image != "new:1" || all[1].ID != second.ID || all[1].AppID != first.AppID || all[1].Revision != 2 {
			t.Fatalf("the orphans are %+v", all)
		}
		for _, o := range all {
			simcluster.Must(w, api.AdoptOrphan, api.AdoptOrphanRequest{ID: o.ID})
		}
		expectReconciled(w, "adopted", map[string]api.DeploymentState{second.ID: api.DeploymentRunning, other.ID: api.DeploymentRunning})
		simcluster.Must(w, api.StopApp, api.ChangeAppRequest{WriteOptions: api.WriteOptions{Wait: 30}, App: "new"})
		if up := w.Docker.RunningImages(); !slices.Equal(up, []string{"web:2"}) {
			t.Errorf("after the stop %v run", up)
		}
		if third := w.Deploy("web", "web:3"); third.Revision != 3 {
			t.Errorf("the next revision is %d", third.Revision)
		}
		if got, want := w.Events(other.ID), []string{"orphan_found", "orphan_adopted", "deployment_stopped"}; !slices.Equal(got, want) {
			t.Errorf("the events are %v, want %v", got, want)
		}
	})
}

// What the server will never take of a report costs nothing else that is in it.
func TestOneRefusedEventCostsNoOther(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{})
		cfg, way := w.InjectFaults(cfg)
		w.StartAgent(cfg)
		time.Sleep(time.Minute)
		way.Inject(api.PostReport, func(answer http.ResponseWriter, r *http.Request, next http.RoundTripper) {
			body, err := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			if err == nil && bytes.Contains(body, []byte("key_3")) {
				faultnet.Respond(400, "application/problem+json", `{"code": "invalid", "status": 400, "detail": "not that one"}`)(answer, r, next)
				return
			}
			faultnet.AbortAfter(time.Minute)(answer, r, next)
		})
		var forged []string
		for i := range 7 {
			forged = append(forged, fmt.Sprintf(`{"data": "{}", "seq": %d, "signature": "AAAA", "key": "key_%[1]d", "state": "queued"}`, i))
		}
		way.Inject(api.FetchCommands, faultnet.Respond(200, "application/json", `{"commands": [`+strings.Join(forged, ",")+`], "more": false, "cursor": 0}`))
		w.SendCommand("web-1")
		time.Sleep(time.Second)
		way.Inject(api.FetchCommands, nil)
		time.Sleep(5 * time.Minute)
		told := ""
		for _, e := range simcluster.Must(w, api.ListEvents, api.ListEventsRequest{PageRequest: api.PageRequest{Limit: 200}}).Items {
			told += e.Message + "\n"
		}
		for i := range 7 {
			if key := fmt.Sprintf("key_%d", i); strings.Contains(told, key) == (i == 3) {
				t.Errorf("of 7 events, of which key_3 is refused, these were told:\n%s", told)
			}
		}
	})
}
