package sim

import (
	"bytes"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// The agent honors Retry-After when an overloaded server rejects (sheds) its heartbeats.
// It repeats the hello field, which describes the machine, only until the server has
// accepted it.
func TestAgentBacksOffWhenHeartbeatsAreShed(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		cfg, faults := sim.InjectFaults(cfg)
		var hellos atomic.Int32
		shed := faultnet.Respond(503, "application/problem+json",
			`{"code": "overloaded", "status": 503, "action": "retry"}`, "Retry-After", "8")
		countAndShed := func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
			if body, err := io.ReadAll(r.Body); err == nil && bytes.Contains(body, []byte(`"hello"`)) {
				hellos.Add(1)
			}
			shed(w, r, next)
		}
		overload := func() (requests, withHello int) {
			start := time.Now()
			faults.Inject(api.Heartbeat, countAndShed)
			time.Sleep(39 * time.Second)
			faults.Reset()
			requests = faults.Requests(api.Heartbeat, start)
			time.Sleep(20 * time.Second)
			return requests, int(hellos.Swap(0))
		}

		faults.Inject(api.Heartbeat, countAndShed)
		sim.StartAgent(cfg)
		if requests, withHello := overload(); requests < 4 || requests > 5 || withHello != requests {
			t.Errorf("at startup: %d heartbeats, %d with a hello; want 4 or 5, all with one", requests, withHello)
		}
		if requests, withHello := overload(); requests < 3 || requests > 5 || withHello != 0 {
			t.Errorf("later: %d heartbeats, %d with a hello; want 3 to 5, none with one", requests, withHello)
		}
		if n := sim.Node("web-1"); n.Presence != api.Online || n.Hello == nil {
			t.Errorf("after the overload, the node is %s with hello %v, want online with one", n.Presence, n.Hello)
		}
	})
}

func TestRolloutWhileHeartbeatIntervalChanges(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := &signedFleet{interceptedFleet: newInterceptedFleet(t)}
		f.addNode()
		f.addNode()
		for i, interval := range []time.Duration{time.Minute, 0} {
			f.StopServer()
			f.Intervals.Heartbeat = interval
			f.StartServer()
			time.Sleep(2 * time.Minute)
			image := []string{"web:1", "web:2"}[i]
			f.deploy(image)
			time.Sleep(2 * time.Minute)
			f.expectCompleted(int64(i+1), image)
		}
		if n := f.CountEvents("node_offline"); n != 0 {
			t.Errorf("got %d node_offline events, want none", n)
		}
	})
}
