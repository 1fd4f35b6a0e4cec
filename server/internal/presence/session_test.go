package presence_test

import (
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestOutOfOrderHeartbeatOnlyUpdatesLastSeen(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	a.Heartbeat(t, api.HeartbeatRequest{
		Seq: 7, TransportStatus: &api.TransportStatus{Transport: "long_poll"}, Hello: &api.Hello{Kernel: "new"},
	})
	f.Clock.Advance(time.Second)
	a.Heartbeat(t, api.HeartbeatRequest{
		Seq: 6, TransportStatus: &api.TransportStatus{Transport: "interval"}, Hello: &api.Hello{Kernel: "old"},
	})
	n := f.Node(t, a.ID)
	if n.TransportStatus.Transport != "long_poll" || n.Hello.Kernel != "new" {
		t.Errorf("out-of-order heartbeat was applied: %+v %+v", n.TransportStatus, n.Hello)
	}
	if !n.LastSeenAt.Equal(f.Clock.Now()) {
		t.Errorf("LastSeenAt = %v, want the arrival time of the out-of-order heartbeat", n.LastSeenAt)
	}
	later := a.WithSession("e1", 2, "r2") // sequence numbers restart at 1
	later.Heartbeat(t, api.HeartbeatRequest{Seq: 1, TransportStatus: &api.TransportStatus{Transport: "interval"}})
	if n := f.Node(t, a.ID); n.TransportStatus.Transport != "interval" {
		t.Errorf("first heartbeat of a new session was ignored: %+v", n.TransportStatus)
	}
}

// The server keeps each node's transport status in memory and uses the transport
// name as a metric label, so it must limit the size and reject unknown names.
func TestTransportStatusIsSanitized(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	a.Heartbeat(t, api.HeartbeatRequest{
		TransportStatus: &api.TransportStatus{Transport: "long_poll", Reason: strings.Repeat("x", 1<<20)},
	})
	if n := f.Node(t, a.ID); n.TransportStatus == nil || len(n.TransportStatus.Reason) > 255 {
		t.Errorf("TransportStatus = %.300v, want a reason of at most 255 bytes", n.TransportStatus)
	}
	a.Heartbeat(t, api.HeartbeatRequest{TransportStatus: &api.TransportStatus{Transport: "unsupported"}})
	if n := f.Node(t, a.ID); n.TransportStatus != nil {
		t.Errorf("unknown transport %q was accepted", n.TransportStatus.Transport)
	}
}

func TestHelloIsRequestedOncePerSession(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		hello := api.HeartbeatRequest{Hello: &api.Hello{OS: "linux"}}
		check := func(desc string, a *servertest.Agent, req api.HeartbeatRequest, want bool) {
			t.Helper()
			if got := a.Heartbeat(t, req).HelloRequested; got != want {
				t.Errorf("%s: HelloRequested = %v, want %v", desc, got, want)
			}
		}
		check("first heartbeat", a, api.HeartbeatRequest{}, true)
		check("with a hello", a, hello, false)
		check("after hello", a, api.HeartbeatRequest{}, false)
		restarted := a.WithSession("e1", 2, "r2")
		check("new session", restarted, api.HeartbeatRequest{}, true)
		if n := f.Node(t, a.ID); n.Hello != nil {
			t.Errorf("Hello = %+v, want nil for a new session", n.Hello)
		}
		check("new session with hello", restarted, hello, false)
		// The hello is stored in the database only if other servers may need it.
		stored := f.Store.Bus().MultiServer()
		check("after a server restart", restarted.WithServer(f.Restarted()), api.HeartbeatRequest{}, !stored)
	})
}

// Clones of a running machine share a session ID and send the same sequence
// numbers. One of them must be asked to start a new session.
func TestLiveCloneIsAskedForNewSession(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	a.Heartbeat(t, api.HeartbeatRequest{Seq: 1})
	requests := map[string]int{}
	for n := range int64(6) {
		for _, clone := range []string{"first", "second"} {
			f.Clock.Advance(5 * time.Second)
			if a.Heartbeat(t, api.HeartbeatRequest{Seq: n + 2}).NewSessionRequested {
				requests[clone]++
			}
		}
	}
	if requests["first"] != 0 || requests["second"] == 0 {
		t.Errorf("new session requests = %v, want them for the second clone only", requests)
	}
}

// A process restored from a memory snapshot reuses old sequence numbers. Its
// heartbeats are applied again once the higher numbers have aged out.
func TestRewoundHeartbeatSeqIsAdopted(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	a.Heartbeat(t, api.HeartbeatRequest{Seq: 500, TransportStatus: &api.TransportStatus{Transport: "stream"}})
	for n := range int64(5) {
		f.Clock.Advance(10 * time.Second)
		if a.Heartbeat(t, api.HeartbeatRequest{
			Seq: 101 + n, TransportStatus: &api.TransportStatus{Transport: "interval"},
		}).NewSessionRequested {
			t.Errorf("heartbeat %d: a single process was treated as a clone", 101+n)
		}
	}
	if transport := f.Node(t, a.ID).TransportStatus.Transport; transport != "interval" {
		t.Errorf("transport after 50s = %s, want interval", transport)
	}
}
