package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// newFleetWithApp returns a fleet whose node runs the image web:1 on a fake
// Docker daemon.
func newFleetWithApp(t *testing.T) *simfleet.Fleet {
	sim, cfg := newFleetWithDocker(t)
	sim.StartAgent(cfg)
	sim.Deploy("web", "web:1")
	expectRunning(sim, "web:1")
	return sim
}

// expectRunning waits a minute, checking that heartbeats continue, and then
// verifies which images are running. want must be sorted.
func expectRunning(sim *simfleet.Fleet, want ...string) {
	sim.T.Helper()
	expectHeartbeats(sim, time.Minute)
	got := sim.Docker.RunningImages()
	slices.Sort(got)
	if !slices.Equal(got, want) {
		sim.T.Errorf("running images = %v, want %v", got, want)
	}
}

// expectHeartbeats advances the clock by d and fails if a heartbeat is late.
func expectHeartbeats(sim *simfleet.Fleet, d time.Duration) {
	sim.T.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(api.HeartbeatInterval)
		if age := time.Since(*sim.Node("web-1").LastSeenAt); age > api.HeartbeatInterval+time.Second {
			sim.T.Fatalf("no heartbeat for %v", age)
		}
	}
}

// A slow, older deploy must never overwrite a newer one. It is marked as
// superseded and names the command that replaced it.
func TestNewerDeploySupersedesHungDeploy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim := newFleetWithApp(t)
		first := sim.Deploy("web", "unreachable:2") // the pull hangs
		expectRunning(sim, "web:1")
		second := sim.Deploy("web", "unreachable:3")
		expectRunning(sim, "web:1")
		sim.Deploy("other", "other:1") // each app has its own command queue, so this is not blocked
		latest := sim.Deploy("web", "web:4")
		expectRunning(sim, "other:1", "web:4")
		for id, want := range map[string]struct {
			state   api.State
			wantErr string
		}{
			first.CommandID:  {api.Superseded, "superseded by command " + second.CommandID},
			second.CommandID: {api.Superseded, "superseded by command " + latest.CommandID},
			latest.CommandID: {api.Succeeded, ""},
		} {
			c := simfleet.Must(sim, api.GetCommand, api.CommandRequest{ID: id})
			if c.State != want.state || !strings.Contains(c.Result.Error, want.wantErr) {
				t.Errorf("command is %s: %+v, want %s with error %q", c.State, c.Result, want.state, want.wantErr)
			}
		}
		app := simfleet.Must(sim, api.GetApp, api.AppRequest{App: "web"})
		if app.Revision != latest.Revision || app.Spec.Services["web"].Image != "web:4" {
			t.Errorf("app = %+v, want the revision with image web:4", app)
		}
	})
}

// deployWithoutRestart deploys the image APP:1 with the restart policy no.
func deployWithoutRestart(sim *simfleet.Fleet, app string) api.Deployment {
	sim.T.Helper()
	service := api.SingleService{Image: app + ":1", Restart: api.RestartNo}
	return sim.DeployDefinition(app, api.AppDefinition{SingleService: service})
}

// A failed deploy restarts only instances that it stopped itself, not one that
// exited while the image was being pulled.
func TestAppThatExitsDuringPullIsNotRestarted(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim := newFleetWithApp(t)
		deployWithoutRestart(sim, "web")
		expectRunning(sim, "web:1")
		sim.Deploy("web", "unreachable:2")
		expectRunning(sim, "web:1")
		sim.Docker.StopImage("web:1")
		sim.Deploy("web", "unreachable:3") // supersedes the first pull
		expectRunning(sim)
		expectHeartbeats(sim, 10*time.Minute) // the second pull times out
		expectRunning(sim)
	})
}

func TestHungCommandDoesNotBlockReports(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim := newFleetWithApp(t)
		other := deployWithoutRestart(sim, "other")
		expectRunning(sim, "other:1", "web:1")
		sim.Deploy("web", "unreachable:2")
		expectHeartbeats(sim, time.Minute)
		sim.Docker.StopImage("other:1")
		expectRunning(sim, "web:1")
		for _, d := range simfleet.Must(sim, api.ListDeployments, api.ListDeploymentsRequest{App: "other"}).Items {
			if d.ID != other.ID || d.State != api.DeploymentDegraded {
				t.Errorf("deployment = %+v, want degraded", d)
			}
		}
	})
}

// While Docker is unresponsive, commands that need it fail with a clear error
// and heartbeats continue. Commands succeed again once it recovers.
func TestCommandsTimeOutWhileDockerHangs(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim := newFleetWithApp(t)
		sim.Docker.SetMode(fakedocker.Hanging)
		commandIDs := map[string]string{"deploy": sim.Deploy("web", "web:2").CommandID}
		for _, kind := range []string{"stop", "restart", "remove"} {
			commandIDs[kind] = simfleet.Must(sim, api.SendCommand, api.SendCommandRequest{
				Node:    "web-1",
				Kind:    kind,
				Payload: json.RawMessage(fmt.Sprintf(`{"app_id": "app_%s", "app": "other"}`, kind)),
			}).ID
		}
		expectHeartbeats(sim, 5*time.Minute)
		for kind, id := range commandIDs {
			c := simfleet.Must(sim, api.GetCommand, api.CommandRequest{ID: id})
			if c.State != api.Failed || !strings.Contains(c.Result.Error, "is not responding") {
				t.Errorf("%s is %s: %+v, want it to fail because Docker is unresponsive", kind, c.State, c.Result)
			}
		}
		sim.Docker.SetMode(fakedocker.Healthy)
		sim.Deploy("web", "web:3")
		expectRunning(sim, "web:3")
	})
}

// Commands run in creation order even if their timestamps are equal. Each command
// names the service, because a stop of the whole app would interrupt an earlier restart
// instead of waiting for it.
func TestSimultaneousCommandsRunInOrder(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim := newFleetWithApp(t)
		app := simfleet.Must(sim, api.GetApp, api.AppRequest{App: "web"})
		start := time.Now()
		var ids []string
		for i := range 20 {
			kind := []string{"stop", "restart"}[i%2]
			ids = append(ids, simfleet.Must(sim, api.SendCommand, api.SendCommandRequest{
				Node:    "web-1",
				Kind:    kind,
				Payload: json.RawMessage(fmt.Sprintf(`{"app_id": %q, "app": "web", "services": ["web"]}`, app.ID)),
			}).ID)
		}
		if elapsed := time.Since(start); elapsed > time.Millisecond {
			t.Fatalf("creating the commands took %v, want at most 1ms of fake time", elapsed)
		}
		expectHeartbeats(sim, 5*time.Minute)
		var last time.Time
		for i, id := range ids {
			c := simfleet.Must(sim, api.GetCommand, api.CommandRequest{ID: id})
			if c.State != api.Succeeded || c.Result.StartedAt.Before(last) {
				t.Fatalf("command %d is %s, started %v; want succeeded, started no earlier than %v",
					i, c.State, c.Result.StartedAt, last)
			}
			last = *c.Result.FinishedAt
		}
		expectRunning(sim, "web:1")
	})
}
