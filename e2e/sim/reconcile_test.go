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
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

// newFleetWithDocker returns a fleet with a fake Docker daemon, and the
// configuration of a joined node whose agent is not started.
func newFleetWithDocker(t *testing.T) (*simfleet.Fleet, agent.Config) {
	sim := simfleet.New(t)
	sim.Docker = fakedocker.Start(t)
	sim.StartServer()
	cfg, _ := sim.Join("web-1", agent.Config{})
	return sim, cfg
}

// expectReconciled waits for reconciliation and verifies the state of each
// deployment. Reconciliation must not modify any container.
func expectReconciled(sim *simfleet.Fleet, when string, want map[string]api.DeploymentState) {
	sim.T.Helper()
	before := sim.Docker.Actions()
	time.Sleep(2 * time.Minute)
	for id, state := range want {
		if d := simfleet.Must(sim, api.GetDeployment, api.DeploymentRequest{ID: id}); d.State != state {
			sim.T.Errorf("%s: revision %d is %s (%s), want %s", when, d.Revision, d.State, d.Message, state)
		}
	}
	if after := sim.Docker.Actions(); len(after) != len(before) {
		sim.T.Errorf("%s: container actions = %v, want none", when, after[len(before):])
	}
}

// Changes made directly in Docker while the server or agent is down are undone.
func TestManualContainerChangesAreUndone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim, cfg := newFleetWithDocker(t)
		running := sim.StartAgent(cfg)
		d := sim.Deploy("web", "web:1")
		time.Sleep(time.Minute)
		simfleet.Must(sim, api.StopApp, api.ChangeAppRequest{WriteOptions: api.WriteOptions{Wait: 30}, App: "web"})
		expectReconciled(sim, "stopped", map[string]api.DeploymentState{d.ID: api.DeploymentStopped})

		sim.StopServer()
		containers := sim.Docker.Containers()
		containers[0].State.Running, containers[0].State.StartedAt = true, time.Now()
		sim.Docker.SetContainers(containers)
		time.Sleep(time.Minute)
		if images := sim.Docker.RunningImages(); len(images) != 0 {
			t.Errorf("running images of a stopped app = %v, want none", images)
		}
		sim.StartServer()
		expectReconciled(sim, "started manually", map[string]api.DeploymentState{d.ID: api.DeploymentStopped})
		simfleet.Must(sim, api.StartApp, api.ChangeAppRequest{App: "web"})
		expectRunning(sim, "web:1")
		want := []string{
			"deployment_waiting", "deployment_starting", "deployment_running",
			"deployment_stopped", "deployment_running",
		}
		if got := sim.Events(d.ID); !slices.Equal(got, want) {
			t.Errorf("events = %v, want %v", got, want)
		}

		running.Stop()
		sim.Docker.SetContainers(nil)
		time.Sleep(time.Minute)
		sim.StartAgent(cfg)
		expectRunning(sim, "web:1")
		expectReconciled(sim, "removed manually", map[string]api.DeploymentState{d.ID: api.DeploymentRunning})
		if sim.CountEvents("agent_app_repaired") == 0 {
			t.Errorf("events = %v, want agent_app_repaired", sim.Events(""))
		}
	})
}

func TestNodeSnapshotRestoreIsReconciled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim, cfg := newFleetWithDocker(t)
		running := sim.StartAgent(cfg)
		first := sim.Deploy("web", "web:1")
		time.Sleep(time.Minute)
		running.Stop()
		snapshot, containers := cloneState(t, cfg), sim.Docker.Containers()
		running = sim.StartAgent(cfg)
		second := sim.Deploy("web", "web:2")
		time.Sleep(time.Minute)
		running.Stop()
		if err := os.RemoveAll(cfg.StateDir); err != nil {
			t.Fatal(err)
		}
		sim.Docker.SetContainers(containers)
		time.Sleep(time.Minute)
		sim.StartAgent(snapshot)
		time.Sleep(time.Minute)
		// The server notices that the node lost revision 2 and deploys it again.
		expectRunning(sim, "web:2")
		expectReconciled(sim, "restored from snapshot", map[string]api.DeploymentState{
			first.ID: api.DeploymentReplaced, second.ID: api.DeploymentRemoved,
		})
		if events := sim.Events(""); !slices.Contains(events, "node_state_reverted") {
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
		sim, cfg := newFleetWithDocker(t)
		sim.StartAgent(cfg)
		first := sim.Deploy("web", "web:1")
		time.Sleep(time.Minute)
		backup := sim.Backup()
		second, other := sim.Deploy("web", "web:2"), sim.Deploy("new", "new:1")
		time.Sleep(time.Minute)
		sim.Restore(backup)
		expectReconciled(sim, "after the restore", map[string]api.DeploymentState{first.ID: api.DeploymentRemoved})
		orphans := simfleet.Must(sim, api.ListOrphans, api.ListOrphansRequest{}).Items
		if len(orphans) != 2 || orphans[0].ID != other.ID || orphans[0].Spec.Services["new"].Image != "new:1" ||
			orphans[1].ID != second.ID || orphans[1].AppID != first.AppID || orphans[1].Revision != 2 {
			t.Fatalf("orphans = %+v, want new:1 and revision 2 of web", orphans)
		}
		for _, o := range orphans {
			simfleet.Must(sim, api.AdoptOrphan, api.AdoptOrphanRequest{ID: o.ID})
		}
		expectReconciled(sim, "adopted", map[string]api.DeploymentState{
			second.ID: api.DeploymentRunning, other.ID: api.DeploymentRunning,
		})
		simfleet.Must(sim, api.StopApp, api.ChangeAppRequest{WriteOptions: api.WriteOptions{Wait: 30}, App: "new"})
		if running := sim.Docker.RunningImages(); !slices.Equal(running, []string{"web:2"}) {
			t.Errorf("running images = %v, want [web:2]", running)
		}
		if third := sim.Deploy("web", "web:3"); third.Revision != 3 {
			t.Errorf("next revision = %d, want 3", third.Revision)
		}
		want := []string{"orphan_found", "orphan_adopted", "deployment_running", "deployment_stopped"}
		if got := sim.Events(other.ID); !slices.Equal(got, want) {
			t.Errorf("events = %v, want %v", got, want)
		}
	})
}

func TestRejectedEventDoesNotDropRestOfReport(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		cfg, faults := sim.InjectFaults(cfg)
		sim.StartAgent(cfg)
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
		sim.SendCommand("web-1")
		time.Sleep(time.Second)
		faults.Inject(api.FetchCommands, nil)
		time.Sleep(5 * time.Minute)
		reported := ""
		req := api.ListEventsRequest{PageRequest: api.PageRequest{Limit: 200}}
		for _, e := range simfleet.Must(sim, api.ListEvents, req).Items {
			reported += e.Message + "\n"
		}
		for i := range 7 {
			if key := fmt.Sprintf("key_%d", i); strings.Contains(reported, key) == (i == 3) {
				t.Errorf("want events for all 7 keys except key_3, got:\n%s", reported)
			}
		}
	})
}
