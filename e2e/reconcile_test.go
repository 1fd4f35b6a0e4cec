package e2e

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
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
)

// reconciling is a node with an engine, on which no agent runs yet.
func reconciling(t *testing.T) (*world, agent.Config) {
	w := newWorld(t)
	w.docker = newDocker(t)
	w.up()
	cfg, _ := w.join("web-1", agent.Config{})
	return w, cfg
}

// stands gives the two sides time to say hello, and wants deployments to be in these
// states then, and nothing to have been done to containers for that.
func (w *world) stands(when string, want map[string]api.DeploymentState) {
	w.t.Helper()
	before := w.docker.actions()
	time.Sleep(2 * time.Minute)
	for id, state := range want {
		if d := must(w, api.GetDeployment, api.DeploymentRequest{ID: id}); d.State != state {
			w.t.Errorf("%s: revision %d is %s (%s), want %s", when, d.Revision, d.State, d.Message, state)
		}
	}
	if now := w.docker.actions(); len(now) != len(before) {
		w.t.Errorf("%s: the agent did %v", when, now[len(before):])
	}
}

// What was done on a node by hand, while the server or the agent was away, is known
// after the next hello.
func TestHelloTellsWhatWasDoneByHand(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, cfg := reconciling(t)
		p := w.run(cfg)
		d := w.rollOut("web", "web:1")
		time.Sleep(time.Minute)
		must(w, api.StopApp, api.ChangeAppRequest{WriteOptions: api.WriteOptions{Wait: 30}, App: "web"})
		w.stands("stopped", map[string]api.DeploymentState{d.ID: api.DeploymentStopped})

		w.down()
		containers := w.docker.snapshot()
		containers[0].State.Running, containers[0].State.StartedAt = true, time.Now()
		w.docker.set(containers)
		time.Sleep(time.Minute)
		w.up()
		w.stands("started by hand", map[string]api.DeploymentState{d.ID: api.DeploymentRunning})

		p.stop()
		w.docker.set(nil)
		time.Sleep(time.Minute)
		w.run(cfg)
		w.stands("removed by hand", map[string]api.DeploymentState{d.ID: api.DeploymentRemoved})
		want := []string{"deployment_waiting", "deployment_starting", "deployment_running", "deployment_stopped", "deployment_running", "deployment_removed"}
		if got := w.events(d.ID); !slices.Equal(got, want) {
			t.Errorf("the events are %v, want %v", got, want)
		}
	})
}

// A machine that is set back to a snapshot says what runs on it now.
func TestNodeFromASnapshotSaysWhatRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, cfg := reconciling(t)
		p := w.run(cfg)
		first := w.rollOut("web", "web:1")
		time.Sleep(time.Minute)
		p.stop()
		snapshot, containers := copied(t, cfg), w.docker.snapshot()
		p = w.run(cfg)
		second := w.rollOut("web", "web:2")
		time.Sleep(time.Minute)
		p.stop()
		if err := os.RemoveAll(cfg.StateDir); err != nil {
			t.Fatal(err)
		}
		w.docker.set(containers)
		time.Sleep(time.Minute)
		w.run(snapshot)
		w.stands("set back", map[string]api.DeploymentState{first.ID: api.DeploymentRunning, second.ID: api.DeploymentRemoved})
		if events := w.events(""); !slices.Contains(events, "node_set_back") {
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
		w.run(cfg)
		first := w.rollOut("web", "web:1")
		time.Sleep(time.Minute)
		backup := w.backup()
		second, other := w.rollOut("web", "web:2"), w.rollOut("new", "new:1")
		time.Sleep(time.Minute)
		w.restore(backup)
		w.stands("after the restore", map[string]api.DeploymentState{first.ID: api.DeploymentRemoved})
		all := must(w, api.ListOrphans, api.ListOrphansRequest{}).Items
		if len(all) != 2 || all[0].ID != other.ID || all[0].Spec.Image != "new:1" || all[1].ID != second.ID || all[1].AppID != first.AppID || all[1].Revision != 2 {
			t.Fatalf("the orphans are %+v", all)
		}
		for _, o := range all {
			must(w, api.AdoptOrphan, api.AdoptOrphanRequest{ID: o.ID})
		}
		w.stands("adopted", map[string]api.DeploymentState{second.ID: api.DeploymentRunning, other.ID: api.DeploymentRunning})
		must(w, api.StopApp, api.ChangeAppRequest{WriteOptions: api.WriteOptions{Wait: 30}, App: "new"})
		if up := w.docker.running(); !slices.Equal(up, []string{"web:2"}) {
			t.Errorf("after the stop %v run", up)
		}
		if third := w.rollOut("web", "web:3"); third.Revision != 3 {
			t.Errorf("the next revision is %d", third.Revision)
		}
		if got, want := w.events(other.ID), []string{"orphan_found", "orphan_adopted", "deployment_stopped"}; !slices.Equal(got, want) {
			t.Errorf("the events are %v, want %v", got, want)
		}
	})
}

// What the server will never take of a report costs nothing else that is in it.
func TestOneRefusedEventCostsNoOther(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		cfg, _ := w.join("web-1", agent.Config{})
		cfg, way := w.way(cfg)
		w.run(cfg)
		time.Sleep(time.Minute)
		way.Break(api.PostReport, func(answer http.ResponseWriter, r *http.Request, next http.RoundTripper) {
			body, err := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			if err == nil && bytes.Contains(body, []byte("key_3")) {
				faultnet.Page(400, "application/problem+json", `{"code": "invalid", "status": 400, "detail": "not that one"}`)(answer, r, next)
				return
			}
			faultnet.CutAfter(time.Minute)(answer, r, next)
		})
		var forged []string
		for i := range 7 {
			forged = append(forged, fmt.Sprintf(`{"data": "{}", "seq": %d, "signature": "AAAA", "key": "key_%[1]d", "state": "queued"}`, i))
		}
		way.Break(api.FetchCommands, faultnet.Page(200, "application/json", `{"commands": [`+strings.Join(forged, ",")+`], "more": false, "cursor": 0}`))
		w.send("web-1")
		time.Sleep(time.Second)
		way.Break(api.FetchCommands, nil)
		time.Sleep(5 * time.Minute)
		told := ""
		for _, e := range must(w, api.ListEvents, api.ListEventsRequest{PageRequest: api.PageRequest{Limit: 200}}).Items {
			told += e.Message + "\n"
		}
		for i := range 7 {
			if key := fmt.Sprintf("key_%d", i); strings.Contains(told, key) == (i == 3) {
				t.Errorf("of 7 events, of which key_3 is refused, these were told:\n%s", told)
			}
		}
	})
}
