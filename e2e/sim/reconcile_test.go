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

// newClusterWithDocker returns a cluster with a fake Docker daemon, and the
// configuration of a joined node whose agent is not started.
func newClusterWithDocker(t *testing.T) (*simcluster.Cluster, agent.Config) {
	sc := simcluster.New(t)
	sc.Docker = fakedocker.Start(t)
	sc.StartServer()
	cfg, _ := sc.Join("web-1", agent.Config{})
	return sc, cfg
}

// expectReconciled waits for reconciliation and verifies the state of each
// deployment. Reconciliation must not modify any container.
func expectReconciled(sc *simcluster.Cluster, when string, want map[string]api.DeploymentState) {
	sc.T.Helper()
	before := sc.Docker.Actions()
	time.Sleep(2 * time.Minute)
	for id, state := range want {
		if d := simcluster.Must(sc, api.GetDeployment, api.DeploymentRequest{ID: id}); d.State != state {
			sc.T.Errorf("%s: revision %d is %s (%s), want %s", when, d.Revision, d.State, d.Message, state)
		}
	}
	if after := sc.Docker.Actions(); len(after) != len(before) {
		sc.T.Errorf("%s: container actions = %v, want none", when, after[len(before):])
	}
}

// Changes made directly in Docker while the server or agent is down are undone.
func TestManualContainerChangesAreUndone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc, cfg := newClusterWithDocker(t)
		running := sc.StartAgent(cfg)
		d := sc.Deploy("web", "web:1")
		time.Sleep(time.Minute)
		simcluster.Must(sc, api.StopApp, api.ChangeAppRequest{WriteOptions: api.WriteOptions{Wait: 30}, App: "web"})
		expectReconciled(sc, "stopped", map[string]api.DeploymentState{d.ID: api.DeploymentStopped})

		sc.StopServer()
		containers := sc.Docker.Containers()
		containers[0].State.Running, containers[0].State.StartedAt = true, time.Now()
		sc.Docker.SetContainers(containers)
		time.Sleep(time.Minute)
		if images := sc.Docker.RunningImages(); len(images) != 0 {
			t.Errorf("running images of a stopped app = %v, want none", images)
		}
		sc.StartServer()
		expectReconciled(sc, "started manually", map[string]api.DeploymentState{d.ID: api.DeploymentStopped})
		simcluster.Must(sc, api.StartApp, api.ChangeAppRequest{App: "web"})
		expectRunning(sc, "web:1")
		want := []string{
			"deployment_waiting", "deployment_starting", "deployment_running",
			"deployment_stopped", "deployment_running",
		}
		if got := sc.Events(d.ID); !slices.Equal(got, want) {
			t.Errorf("events = %v, want %v", got, want)
		}

		running.Stop()
		sc.Docker.SetContainers(nil)
		time.Sleep(time.Minute)
		sc.StartAgent(cfg)
		expectRunning(sc, "web:1")
		expectReconciled(sc, "removed manually", map[string]api.DeploymentState{d.ID: api.DeploymentRunning})
		if sc.CountEvents("agent_app_repaired") == 0 {
			t.Errorf("events = %v, want agent_app_repaired", sc.Events(""))
		}
	})
}

func TestNodeSnapshotRestoreIsReconciled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc, cfg := newClusterWithDocker(t)
		running := sc.StartAgent(cfg)
		first := sc.Deploy("web", "web:1")
		time.Sleep(time.Minute)
		running.Stop()
		snapshot, containers := cloneState(t, cfg), sc.Docker.Containers()
		running = sc.StartAgent(cfg)
		second := sc.Deploy("web", "web:2")
		time.Sleep(time.Minute)
		running.Stop()
		if err := os.RemoveAll(cfg.StateDir); err != nil {
			t.Fatal(err)
		}
		sc.Docker.SetContainers(containers)
		time.Sleep(time.Minute)
		sc.StartAgent(snapshot)
		time.Sleep(time.Minute)
		// The server notices that the node lost revision 2 and deploys it again.
		expectRunning(sc, "web:2")
		expectReconciled(sc, "restored from snapshot", map[string]api.DeploymentState{
			first.ID: api.DeploymentReplaced, second.ID: api.DeploymentRemoved,
		})
		if events := sc.Events(""); !slices.Contains(events, "node_state_reverted") {
			t.Errorf("events = %v, want node_state_reverted", events)
		}
	})
}

// Deployments created after a backup become orphans when it is restored: the
// node has them, but the server has no record of them. They keep running, and
// an operator can adopt them.
func TestRestoredServerFindsOrphans(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc, cfg := newClusterWithDocker(t)
		sc.StartAgent(cfg)
		first := sc.Deploy("web", "web:1")
		time.Sleep(time.Minute)
		backup := sc.Backup()
		second, other := sc.Deploy("web", "web:2"), sc.Deploy("new", "new:1")
		time.Sleep(time.Minute)
		sc.Restore(backup)
		expectReconciled(sc, "after the restore", map[string]api.DeploymentState{first.ID: api.DeploymentRemoved})
		orphans := simcluster.Must(sc, api.ListOrphans, api.ListOrphansRequest{}).Items
		if len(orphans) != 2 || orphans[0].ID != other.ID || orphans[0].Spec.Services["new"].Image != "new:1" ||
			orphans[1].ID != second.ID || orphans[1].AppID != first.AppID || orphans[1].Revision != 2 {
			t.Fatalf("orphans = %+v, want new:1 and revision 2 of web", orphans)
		}
		for _, o := range orphans {
			simcluster.Must(sc, api.AdoptOrphan, api.AdoptOrphanRequest{ID: o.ID})
		}
		expectReconciled(sc, "adopted", map[string]api.DeploymentState{
			second.ID: api.DeploymentRunning, other.ID: api.DeploymentRunning,
		})
		simcluster.Must(sc, api.StopApp, api.ChangeAppRequest{WriteOptions: api.WriteOptions{Wait: 30}, App: "new"})
		if running := sc.Docker.RunningImages(); !slices.Equal(running, []string{"web:2"}) {
			t.Errorf("running images = %v, want [web:2]", running)
		}
		if third := sc.Deploy("web", "web:3"); third.Revision != 3 {
			t.Errorf("next revision = %d, want 3", third.Revision)
		}
		want := []string{"orphan_found", "orphan_adopted", "deployment_running", "deployment_stopped"}
		if got := sc.Events(other.ID); !slices.Equal(got, want) {
			t.Errorf("events = %v, want %v", got, want)
		}
	})
}

func TestRejectedEventDoesNotDropRestOfReport(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		cfg, faults := sc.InjectFaults(cfg)
		sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		faults.Inject(api.PostReport, func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
			body, err := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			if err == nil && bytes.Contains(body, []byte("key_3")) {
				faultnet.Respond(400, "application/problem+json",
					`{"code": "invalid", "status": 400, "detail": "injected"}`)(w, r, next)
				return
			}
			faultnet.AbortAfter(time.Minute)(w, r, next)
		})
		// Each command with a bad signature produces an event that names its key.
		var forged []string
		for i := range 7 {
			forged = append(forged,
				fmt.Sprintf(`{"data": "{}", "seq": %d, "signature": "AAAA", "key": "key_%[1]d", "state": "queued"}`, i))
		}
		commands := `{"commands": [` + strings.Join(forged, ",") + `], "more": false, "cursor": 0}`
		faults.Inject(api.FetchCommands, faultnet.Respond(200, "application/json", commands))
		sc.SendCommand("web-1")
		time.Sleep(time.Second)
		faults.Inject(api.FetchCommands, nil)
		time.Sleep(5 * time.Minute)
		reported := ""
		req := api.ListEventsRequest{PageRequest: api.PageRequest{Limit: 200}}
		for _, e := range simcluster.Must(sc, api.ListEvents, req).Items {
			reported += e.Message + "\n"
		}
		for i := range 7 {
			if key := fmt.Sprintf("key_%d", i); strings.Contains(reported, key) == (i == 3) {
				t.Errorf("want events for all 7 keys except key_3, got:\n%s", reported)
			}
		}
	})
}
