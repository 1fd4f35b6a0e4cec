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

// engineWorld is a node whose Docker may be in any mood, with an app that runs there.
func engineWorld(t *testing.T) *simcluster.Cluster {
	w := simcluster.New(t)
	w.Docker = fakedocker.Start(t)
	w.StartServer()
	cfg, _ := w.Join("web-1", agent.Config{})
	w.StartAgent(cfg)
	w.Deploy("web", "web:1")
	expectRunning(w, "web:1")
	return w
}

// expectRunning waits a minute, and wants these images to run then, and no heartbeat to
// have been late meanwhile.
func expectRunning(w *simcluster.Cluster, want ...string) {
	w.T.Helper()
	expectHeartbeats(w, time.Minute)
	got := w.Docker.RunningImages()
	if slices.Sort(got); !slices.Equal(got, want) {
		w.T.Errorf("%v run, want %v", got, want)
	}
}

// expectHeartbeats lets time go by, in which no heartbeat may be late.
func expectHeartbeats(w *simcluster.Cluster, d time.Duration) {
	w.T.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(api.HeartbeatInterval)
		if silent := time.Since(*w.Node("web-1").LastSeenAt); silent > api.HeartbeatInterval+time.Second {
			w.T.Fatalf("no heartbeat for %v", silent)
		}
	}
}

// Field case: an older deploy finishes last and wins. Whatever hangs, the newest
// intent is what runs in the end, and what it overtook says so.
func TestNewestIntentRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := engineWorld(t)
		pulls := w.Deploy("web", "far:2") // its registry never answers
		expectRunning(w, "web:1")
		again := w.Deploy("web", "far:3")
		expectRunning(w, "web:1")
		w.Deploy("other", "other:1") // another lane
		next := w.Deploy("web", "web:4")
		expectRunning(w, "other:1", "web:4")
		for id, want := range map[string]struct {
			state api.State
			words string
		}{
			pulls.CommandID: {api.Superseded, "it gave way to command " + again.CommandID},
			again.CommandID: {api.Superseded, "it gave way to command " + next.CommandID},
			next.CommandID:  {api.Succeeded, ""},
		} {
			c := simcluster.Must(w, api.GetCommand, api.CommandRequest{ID: id})
			if c.State != want.state || !strings.Contains(c.Result.Error, want.words) {
				t.Errorf("want %s, and it is %s: %+v", want.state, c.State, c.Result)
			}
		}
		if d := simcluster.Must(w, api.GetApp, api.AppRequest{App: "web"}); d.Revision != next.Revision || d.Spec.Image != "web:4" {
			t.Errorf("the app is %+v", d)
		}
	})
}

// What ends while a deploy only fetches has not made way for it, and is not run twice.
func TestWhatEndedWhileADeployFetched(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := engineWorld(t)
		w.Deploy("web", "far:2")
		expectRunning(w, "web:1")
		w.Docker.StopImage("web:1")
		w.Deploy("web", "far:3") // the first one gives way
		expectRunning(w)
		expectHeartbeats(w, 10*time.Minute) // this one fails
		expectRunning(w)
	})
}

// While a command hangs, what becomes of other apps is told as ever.
func TestOthersAreReportedWhileOneHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := engineWorld(t)
		other := w.Deploy("other", "other:1")
		expectRunning(w, "other:1", "web:1")
		w.Deploy("web", "far:2")
		expectHeartbeats(w, time.Minute)
		w.Docker.StopImage("other:1")
		expectRunning(w, "web:1")
		for _, d := range simcluster.Must(w, api.ListDeployments, api.ListDeploymentsRequest{App: "other"}).Items {
			if d.ID != other.ID || d.State != api.DeploymentStopped {
				t.Errorf("it was stopped on the node, and is %+v", d)
			}
		}
	})
}

// A Docker that takes calls and never answers fails the commands that need it, in
// words and in their time. All else goes on, and so do they once it answers.
func TestCommandsWhileDockerHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := engineWorld(t)
		w.Docker.Mode.Store("hanging")
		asked := map[string]string{"deploy": w.Deploy("web", "web:2").CommandID}
		for _, kind := range []string{"stop", "restart", "remove"} {
			asked[kind] = simcluster.Must(w, api.SendCommand, api.SendCommandRequest{
				Node: "web-1", Kind: kind, Payload: json.RawMessage(fmt.Sprintf(`{"app_id": "app_%s", "app": "other"}`, kind)),
			}).ID
		}
		expectHeartbeats(w, 5*time.Minute)
		for kind, id := range asked {
			if c := simcluster.Must(w, api.GetCommand, api.CommandRequest{ID: id}); c.State != api.Failed || !strings.Contains(c.Result.Error, "does not answer") {
				t.Errorf("%s is %s: %+v", kind, c.State, c.Result)
			}
		}
		w.Docker.Mode.Store("well")
		w.Deploy("web", "web:3")
		expectRunning(w, "web:3")
	})
}

// Commands run in the order in which they were made, also those of one moment.
func TestCommandsOfOneMomentRunInOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := engineWorld(t)
		app := simcluster.Must(w, api.GetApp, api.AppRequest{App: "web"})
		began := time.Now()
		var ids []string
		for i := range 20 {
			kind := []string{"stop", "restart"}[i%2]
			ids = append(ids, simcluster.Must(w, api.SendCommand, api.SendCommandRequest{
				Node: "web-1", Kind: kind, Payload: json.RawMessage(fmt.Sprintf(`{"app_id": %q, "app": "web"}`, app.ID)),
			}).ID)
		}
		if took := time.Since(began); took > time.Millisecond {
			t.Fatalf("they were made within %v", took)
		}
		expectHeartbeats(w, 5*time.Minute)
		var last time.Time
		for i, id := range ids {
			c := simcluster.Must(w, api.GetCommand, api.CommandRequest{ID: id})
			if c.State != api.Succeeded || c.Result.StartedAt.Before(last) {
				t.Fatalf("command %d is %s, and began at %v after %v", i, c.State, c.Result.StartedAt, last)
			}
			last = *c.Result.FinishedAt
		}
		expectRunning(w, "web:1")
	})
}
