package e2e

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
)

// engineWorld is a node whose Docker may be in any mood, with an app that runs there.
func engineWorld(t *testing.T) *world {
	w := newWorld(t)
	w.docker = newDocker(t)
	w.up()
	cfg, _ := w.join("web-1", agent.Config{})
	w.run(cfg)
	w.rollOut("web", "web:1")
	w.running("web:1")
	return w
}

// rollOut deploys an image of an app.
func (w *world) rollOut(app, image string) api.Deployment {
	w.t.Helper()
	must(w, api.PutApp, api.PutAppRequest{App: app, AppSpec: api.AppSpec{Image: image}, Placement: api.Placement{Node: "web-1"}})
	return must(w, api.DeployApp, api.ChangeAppRequest{App: app}).Items[0]
}

// running waits a minute, and wants these images to run then, and no heartbeat to
// have been late meanwhile.
func (w *world) running(want ...string) {
	w.t.Helper()
	w.beats(time.Minute)
	got := w.docker.running()
	if slices.Sort(got); !slices.Equal(got, want) {
		w.t.Errorf("%v run, want %v", got, want)
	}
}

// beats lets time go by, in which no heartbeat may be late.
func (w *world) beats(d time.Duration) {
	w.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(api.HeartbeatInterval)
		if silent := time.Since(*w.node("web-1").LastSeenAt); silent > api.HeartbeatInterval+time.Second {
			w.t.Fatalf("no heartbeat for %v", silent)
		}
	}
}

// Field case: an older deploy finishes last and wins. Whatever hangs, the newest
// intent is what runs in the end, and what it overtook says so.
func TestNewestIntentRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := engineWorld(t)
		pulls := w.rollOut("web", "far:2") // its registry never answers
		w.running("web:1")
		again := w.rollOut("web", "far:3")
		w.running("web:1")
		w.rollOut("other", "other:1") // another lane
		next := w.rollOut("web", "web:4")
		w.running("other:1", "web:4")
		for id, want := range map[string]struct {
			state api.State
			words string
		}{
			pulls.CommandID: {api.Superseded, "it gave way to command " + again.CommandID},
			again.CommandID: {api.Superseded, "it gave way to command " + next.CommandID},
			next.CommandID:  {api.Succeeded, ""},
		} {
			c := must(w, api.GetCommand, api.CommandRequest{ID: id})
			if c.State != want.state || !strings.Contains(c.Result.Error, want.words) {
				t.Errorf("want %s, and it is %s: %+v", want.state, c.State, c.Result)
			}
		}
		if d := must(w, api.GetApp, api.AppRequest{App: "web"}); d.Revision != next.Revision || d.Spec.Image != "web:4" {
			t.Errorf("the app is %+v", d)
		}
	})
}

// What ends while a deploy only fetches has not made way for it, and is not run twice.
func TestWhatEndedWhileADeployFetched(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := engineWorld(t)
		w.rollOut("web", "far:2")
		w.running("web:1")
		w.docker.stop("web:1")
		w.rollOut("web", "far:3") // the first one gives way
		w.running()
		w.beats(10 * time.Minute) // this one fails
		w.running()
	})
}

// While a command hangs, what becomes of other apps is told as ever.
func TestOthersAreReportedWhileOneHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := engineWorld(t)
		other := w.rollOut("other", "other:1")
		w.running("other:1", "web:1")
		w.rollOut("web", "far:2")
		w.beats(time.Minute)
		w.docker.stop("other:1")
		w.running("web:1")
		for _, d := range must(w, api.ListDeployments, api.ListDeploymentsRequest{App: "other"}).Items {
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
		w.docker.mood.Store("hanging")
		asked := map[string]string{"deploy": w.rollOut("web", "web:2").CommandID}
		for _, kind := range []string{"stop", "restart", "remove"} {
			asked[kind] = must(w, api.SendCommand, api.SendCommandRequest{
				Node: "web-1", Kind: kind, Payload: json.RawMessage(fmt.Sprintf(`{"app_id": "app_%s", "app": "other"}`, kind)),
			}).ID
		}
		w.beats(5 * time.Minute)
		for kind, id := range asked {
			if c := must(w, api.GetCommand, api.CommandRequest{ID: id}); c.State != api.Failed || !strings.Contains(c.Result.Error, "does not answer") {
				t.Errorf("%s is %s: %+v", kind, c.State, c.Result)
			}
		}
		w.docker.mood.Store("well")
		w.rollOut("web", "web:3")
		w.running("web:3")
	})
}

// Commands run in the order in which they were made, also those of one moment.
func TestCommandsOfOneMomentRunInOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := engineWorld(t)
		app := must(w, api.GetApp, api.AppRequest{App: "web"})
		began := time.Now()
		var ids []string
		for i := range 20 {
			kind := []string{"stop", "restart"}[i%2]
			ids = append(ids, must(w, api.SendCommand, api.SendCommandRequest{
				Node: "web-1", Kind: kind, Payload: json.RawMessage(fmt.Sprintf(`{"app_id": %q, "app": "web"}`, app.ID)),
			}).ID)
		}
		if took := time.Since(began); took > time.Millisecond {
			t.Fatalf("they were made within %v", took)
		}
		w.beats(5 * time.Minute)
		var last time.Time
		for i, id := range ids {
			c := must(w, api.GetCommand, api.CommandRequest{ID: id})
			if c.State != api.Succeeded || c.Result.StartedAt.Before(last) {
				t.Fatalf("command %d is %s, and began at %v after %v", i, c.State, c.Result.StartedAt, last)
			}
			last = *c.Result.FinishedAt
		}
		w.running("web:1")
	})
}
