package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// newClusterWithApp is a node whose Docker may be in any mood, with an app that runs there.
func newClusterWithApp(t *testing.T) *simcluster.Cluster {
	sc := simcluster.New(t)
	sc.Docker = fakedocker.Start(t)
	sc.StartServer()
	cfg, _ := sc.Join("web-1", agent.Config{})
	sc.StartAgent(cfg)
	sc.Deploy("web", "web:1")
	expectRunning(sc, "web:1")
	return sc
}

// expectRunning waits a minute, and wants these images to run then, and no heartbeat to
// have been late meanwhile.
func expectRunning(sc *simcluster.Cluster, want ...string) {
	sc.T.Helper()
	expectHeartbeats(sc, time.Minute)
	got := sc.Docker.RunningImages()
	if slices.Sort(got); !slices.Equal(got, want) {
		sc.T.Errorf("%v run, want %v", got, want)
	}
}

// expectHeartbeats lets time go by, in which no heartbeat may be late.
func expectHeartbeats(sc *simcluster.Cluster, d time.Duration) {
	sc.T.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(api.HeartbeatInterval)
		if age := time.Since(*sc.Node("web-1").LastSeenAt); age > api.HeartbeatInterval+time.Second {
			sc.T.Fatalf("no heartbeat for %v", age)
		}
	}
}

// Field case: an older deploy finishes last and wins. Whatever hangs, the newest
// intent is what runs in the end, and what it overtook says so.
func TestNewerDeploySupersedesHungDeploy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := newClusterWithApp(t)
		first := sc.Deploy("web", "far:2") // its registry never answers
		expectRunning(sc, "web:1")
		second := sc.Deploy("web", "far:3")
		expectRunning(sc, "web:1")
		sc.Deploy("other", "other:1") // another lane
		latest := sc.Deploy("web", "web:4")
		expectRunning(sc, "other:1", "web:4")
		for id, want := range map[string]struct {
			state   api.State
			wantErr string
		}{
			first.CommandID:  {api.Superseded, "it gave way to command " + second.CommandID},
			second.CommandID: {api.Superseded, "it gave way to command " + latest.CommandID},
			latest.CommandID: {api.Succeeded, ""},
		} {
			c := simcluster.Must(sc, api.GetCommand, api.CommandRequest{ID: id})
			if c.State != want.state || !strings.Contains(c.Result.Error, want.wantErr) {
				t.Errorf("want %s, and it is %s: %+v", want.state, c.State, c.Result)
			}
		}
		if d := simcluster.Must(sc, api.GetApp, api.AppRequest{App: "web"}); d.Revision != latest.Revision || d.Spec.Image != "web:4" {
			t.Errorf("the app is %+v", d)
		}
	})
}

// What ends while a deploy only fetches has not made way for it, and is not run twice.
func TestAppThatExitsDuringPullIsNotRestarted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := newClusterWithApp(t)
		sc.Deploy("web", "far:2")
		expectRunning(sc, "web:1")
		sc.Docker.StopImage("web:1")
		sc.Deploy("web", "far:3") // the first one gives way
		expectRunning(sc)
		expectHeartbeats(sc, 10*time.Minute) // this one fails
		expectRunning(sc)
	})
}

// While a command hangs, what becomes of other apps is told as ever.
func TestHungCommandDoesNotBlockReports(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := newClusterWithApp(t)
		other := sc.Deploy("other", "other:1")
		expectRunning(sc, "other:1", "web:1")
		sc.Deploy("web", "far:2")
		expectHeartbeats(sc, time.Minute)
		sc.Docker.StopImage("other:1")
		expectRunning(sc, "web:1")
		for _, d := range simcluster.Must(sc, api.ListDeployments, api.ListDeploymentsRequest{App: "other"}).Items {
			if d.ID != other.ID || d.State != api.DeploymentStopped {
				t.Errorf("it was stopped on the node, and is %+v", d)
			}
		}
	})
}

// A Docker that takes calls and never answers fails the commands that need it, in
// words and in their time. All else goes on, and so do they once it answers.
func TestCommandsTimeOutWhileDockerHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := newClusterWithApp(t)
		sc.Docker.Mode.Store("hanging")
		commandIDs := map[string]string{"deploy": sc.Deploy("web", "web:2").CommandID}
		for _, kind := range []string{"stop", "restart", "remove"} {
			commandIDs[kind] = simcluster.Must(sc, api.SendCommand, api.SendCommandRequest{
				Node: "web-1", Kind: kind, Payload: json.RawMessage(fmt.Sprintf(`{"app_id": "app_%s", "app": "other"}`, kind)),
			}).ID
		}
		expectHeartbeats(sc, 5*time.Minute)
		for kind, id := range commandIDs {
			if c := simcluster.Must(sc, api.GetCommand, api.CommandRequest{ID: id}); c.State != api.Failed || !strings.Contains(c.Result.Error, "does not answer") {
				t.Errorf("%s is %s: %+v", kind, c.State, c.Result)
			}
		}
		sc.Docker.Mode.Store("well")
		sc.Deploy("web", "web:3")
		expectRunning(sc, "web:3")
	})
}

// Commands run in the order in which they were made, also those of one moment.
func TestSimultaneousCommandsRunInOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := newClusterWithApp(t)
		app := simcluster.Must(sc, api.GetApp, api.AppRequest{App: "web"})
		start := time.Now()
		var ids []string
		for i := range 20 {
			kind := []string{"stop", "restart"}[i%2]
			ids = append(ids, simcluster.Must(sc, api.SendCommand, api.SendCommandRequest{
				Node: "web-1", Kind: kind, Payload: json.RawMessage(fmt.Sprintf(`{"app_id": %q, "app": "web"}`, app.ID)),
			}).ID)
		}
		if elapsed := time.Since(start); elapsed > time.Millisecond {
			t.Fatalf("they were made within %v", elapsed)
		}
		expectHeartbeats(sc, 5*time.Minute)
		var last time.Time
		for i, id := range ids {
			c := simcluster.Must(sc, api.GetCommand, api.CommandRequest{ID: id})
			if c.State != api.Succeeded || c.Result.StartedAt.Before(last) {
				t.Fatalf("command %d is %s, and began at %v after %v", i, c.State, c.Result.StartedAt, last)
			}
			last = *c.Result.FinishedAt
		}
		expectRunning(sc, "web:1")
	})
}
