package presence_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/presence"
	"github.com/beckon-fleet/beckon/server/internal/scheduler"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func flush(t *testing.T, servers ...*servertest.Fleet) {
	t.Helper()
	for _, f := range servers {
		must(t, f.Presence.Flush(t.Context()))
	}
}

// elapse advances the clock while the given servers run their periodic jobs.
func elapse(t *testing.T, d time.Duration, servers ...*servertest.Fleet) {
	t.Helper()
	for step := 5 * time.Second; d > 0; d -= step {
		servers[0].Clock.Advance(min(d, step))
		flush(t, servers...)
		must(t, servers[0].Presence.Sweep(t.Context()))
	}
}

// heartbeatWithSeq returns a heartbeat with the given sequence number that reports
// whether Docker is available.
func heartbeatWithSeq(seq int64, docker bool) api.HeartbeatRequest {
	return api.HeartbeatRequest{
		Seq: seq, TransportStatus: &api.TransportStatus{Transport: "long_poll"},
		Health: &api.Health{
			Runtimes: map[string]api.RuntimeHealth{"docker": {Available: docker}}, Features: []string{},
		},
	}
}

func wantSameNode(t *testing.T, id string, first *servertest.Fleet, others ...*servertest.Fleet) {
	t.Helper()
	want, err := json.Marshal(first.Node(t, id))
	must(t, err)
	for _, f := range others {
		got, err := json.Marshal(f.Node(t, id))
		must(t, err)
		if string(got) != string(want) {
			t.Errorf("servers disagree:\n%s\n%s", got, want)
		}
	}
}

func wantPresence(t *testing.T, desc, id string, want api.Presence, servers ...*servertest.Fleet) {
	t.Helper()
	for _, f := range servers {
		if got := f.Node(t, id).Presence; got != want {
			t.Errorf("%s: presence = %s, want %s", desc, got, want)
		}
		must(t, f.Store.View(t.Context(), func(tx *store.Tx) error {
			counts, err := f.Nodes.Count(tx)
			if counts.ByPresence[want] == 0 {
				t.Errorf("%s: counts = %v, want a node that is %s", desc, counts.ByPresence, want)
			}
			return err
		}))
	}
}

func wantEvents(t *testing.T, f *servertest.Fleet, kind string, want int) {
	t.Helper()
	if got := f.Count(t, `FROM events WHERE kind = $1`, kind); got != want {
		t.Errorf("got %d %s events, want %d", got, kind, want)
	}
}

func TestServersShowTheSameNode(t *testing.T) {
	a, b := servertest.Pair(t)
	onA := a.Join(t, "web")
	onB, id := onA.WithServer(b), onA.ID
	first := heartbeatWithSeq(1, true)
	first.Hello = &api.Hello{Capabilities: api.Capabilities(), Runtimes: map[string]string{"docker": "29"}}
	onA.Heartbeat(t, first)
	if n := b.Node(t, id); n.Presence != api.Online || n.Hello == nil || n.Health == nil {
		t.Errorf("before a flush: node = %+v, want it online with hello and health", n)
	}
	wantSameNode(t, id, a, b)

	batches := a.Count(t, `FROM node_status_log`)
	for i, agent := range []*servertest.Agent{onB, onA, onB, onA} {
		a.Clock.Advance(time.Second)
		req := heartbeatWithSeq(int64(2+i), true)
		req.Process = &api.ProcessStats{Goroutines: 10 + i}
		if i == 2 {
			req.Metrics = &api.Metrics{Node: &api.NodeMetrics{DiskUsed: new(int64(256 << 30))}}
		}
		if agent.Heartbeat(t, req).HelloRequested {
			t.Errorf("heartbeat %d: a hello was requested", req.Seq)
		}
	}
	if got := a.Count(t, `FROM node_status_log`) - batches; got != 0 {
		t.Errorf("routine heartbeats appended %d batches, want 0", got)
	}
	flush(t, a, b)
	started := a.Restarted()
	wantSameNode(t, id, a, b, started)
	if percent, _ := started.Presence.DiskPercent(id, a.Clock.Now()); percent != 50 {
		t.Errorf("DiskPercent() on a new server = %d, want 50", percent)
	}
	if got := b.Node(t, id).Process.Goroutines; got != 13 {
		t.Errorf("Goroutines = %d, want 13 from the last heartbeat", got)
	}
	wantEvents(t, a, "node_online", 1)

	onB.Heartbeat(t, heartbeatWithSeq(6, false))
	if c := servertest.Condition(t, a.Node(t, id), api.ConditionDocker); c.Status != api.ConditionFalse {
		t.Errorf("before a flush: condition = %+v, want False", c)
	}

	a.UpdateNode(t, api.UpdateNodeRequest{Node: id, Name: "renamed"})
	flush(t, a)
	if !onB.Heartbeat(t, heartbeatWithSeq(7, false)).HelloRequested {
		t.Error("no hello was requested after a rename on the other server")
	}
	first.Seq = 8
	onB.Heartbeat(t, first)
	if onA.Heartbeat(t, heartbeatWithSeq(9, true)).HelloRequested {
		t.Error("a hello was requested after the other server received it")
	}

	a.Presence.RecordProtocolMismatch(auth.Caller{Node: id, Protocol: 99})
	flush(t, a)
	if c := servertest.Condition(t, b.Node(t, id), api.ConditionCompatible); c.Reason != "ProtocolTooNew" {
		t.Errorf("condition = %+v, want ProtocolTooNew", c)
	}
	onB.Heartbeat(t, heartbeatWithSeq(10, true))
	wantSameNode(t, id, a, b)

	must(t, a.Store.Update(t.Context(), presence.DiscardAfterRestore))
	if !onA.WithServer(a.Restarted()).Heartbeat(t, heartbeatWithSeq(11, true)).HelloRequested {
		t.Error("no hello was requested after a restore")
	}
}

func TestDelayedStatusDoesNotOverwriteNewerStatus(t *testing.T) {
	a, b := servertest.Pair(t)
	onA := a.Join(t, "web")
	onB, id := onA.WithServer(b), onA.ID
	onA.Heartbeat(t, heartbeatWithSeq(1, true))
	onB.Heartbeat(t, heartbeatWithSeq(3, true))
	onA.Heartbeat(t, heartbeatWithSeq(2, false)) // delayed, but server a has not seen number 3 yet
	flush(t, b, a)
	for _, f := range []*servertest.Fleet{a, b, a.Restarted()} {
		if !f.Node(t, id).Health.Runtimes["docker"].Available {
			t.Error("a delayed heartbeat replaced the health of a later one")
		}
	}

	onA.Heartbeat(t, heartbeatWithSeq(4, true))
	a.Clock.Advance(time.Second)
	restarted := onB.WithSession("e1", 2, "r2")
	restarted.Heartbeat(t, api.HeartbeatRequest{Seq: 1, Hello: &api.Hello{Kernel: "new"}})
	flush(t, b, a)
	for _, f := range []*servertest.Fleet{a, b, a.Restarted()} {
		if n := f.Node(t, id); n.Hello == nil || !n.LastSeenAt.Equal(a.Clock.Now()) {
			t.Errorf("node = %+v, want the hello and time of the new session", n)
		}
	}
	if a.Count(t, `FROM nodes WHERE seen_at = $1`, a.Clock.Now().UnixMilli()) != 1 {
		t.Error("the stored last-seen time moved backward")
	}
}

func TestEventStreamIsReportedOpenOnlyWhileItsServerRuns(t *testing.T) {
	a, b := servertest.Pair(t)
	agent := a.Join(t, "web")
	agent.Heartbeat(t, api.HeartbeatRequest{})
	open := func(f *servertest.Fleet) (closeStream func()) {
		ctx, cancel := context.WithCancel(t.Context())
		w := &flushSignal{httptest.NewRecorder(), make(chan struct{}, 1)}
		done := make(chan error, 1)
		go func() {
			done <- f.Hub.Streams.Serve(w, httptest.NewRequestWithContext(ctx, "GET", "/", nil), agent.ID, f.Heartbeats)
		}()
		<-w.flushed
		return func() {
			cancel()
			must(t, <-done)
		}
	}
	want := func(desc string, f *servertest.Fleet, reason string) {
		t.Helper()
		if c := servertest.Condition(t, f.Node(t, agent.ID), api.ConditionConnected); c.Reason != reason {
			t.Errorf("%s: condition = %+v, want %s", desc, c, reason)
		}
	}
	closeOnA := open(a)
	flush(t, a)
	want("open on the other server", b, "Open")
	want("on a new server", a.Restarted(), "Open")
	closeOnA()
	flush(t, a)
	want("reconnecting", b, "Open")
	flush(t, a)
	want("closed", b, "NoStream")

	defer open(b)()
	elapse(t, 15*time.Second, a, b)
	want("its server is running", a, "Open")
	elapse(t, 10*time.Second, a)
	want("its server was killed", a, "NoStream")
}

// flushSignal is a ResponseWriter that sends on flushed when the handler flushes it.
type flushSignal struct {
	*httptest.ResponseRecorder
	flushed chan struct{}
}

func (w *flushSignal) Flush() {
	select {
	case w.flushed <- struct{}{}:
	default:
	}
}

func TestHeartbeatsLostWithAServerDoNotMakeANodeOffline(t *testing.T) {
	a, b := servertest.Pair(t)
	alive, dead := a.Join(t, "alive"), a.Join(t, "dead")
	elapse(t, servertest.OfflineAfter, a, b)
	alive.Heartbeat(t, heartbeatWithSeq(1, true))
	dead.Heartbeat(t, heartbeatWithSeq(1, true))
	elapse(t, 10*time.Second, a, b)
	alive.WithServer(b).Heartbeat(t, heartbeatWithSeq(2, true)) // b is killed before it flushes
	elapse(t, 25*time.Second, a)
	wantPresence(t, "25s after its last heartbeat", alive.ID, api.PresenceUnknown, a)
	wantEvents(t, a, "node_offline", 0)
	alive.Heartbeat(t, heartbeatWithSeq(3, true))
	elapse(t, 5*time.Second, a)
	wantPresence(t, "alive", alive.ID, api.Online, a)
	wantPresence(t, "dead", dead.ID, api.Offline, a)
	wantEvents(t, a, "node_offline", 1)
}

// A server sheds (rejects) heartbeats when it is overloaded.
func TestHeartbeatsShedByAnotherServerKeepANodeOnline(t *testing.T) {
	a, b := servertest.Pair(t)
	agent := a.Join(t, "web")
	agent.Heartbeat(t, heartbeatWithSeq(1, true))
	for range 4 {
		elapse(t, 20*time.Second, a, b)
		b.Presence.RecordShed(auth.Caller{Node: agent.ID})
	}
	wantPresence(t, "shed", agent.ID, api.Online, a, b)
	wantEvents(t, a, "node_offline", 0)
	if a.Node(t, agent.ID).Health == nil {
		t.Error("health expired while heartbeats were shed")
	}
}

func offlineFor(t *testing.T, f *servertest.Fleet, id string) time.Duration {
	t.Helper()
	must(t, f.Presence.Sync(t.Context()))
	var nodes []scheduler.Node
	must(t, f.Store.View(t.Context(), func(tx *store.Tx) (err error) {
		nodes, err = f.Nodes.SchedulerNodes(tx, id)
		return err
	}))
	return nodes[0].OfflineFor
}

func TestDatabaseOutageDoesNotMakeNodesOffline(t *testing.T) {
	a, b := servertest.Pair(t)
	alive, dead := a.Join(t, "alive"), a.Join(t, "dead")
	alive.Heartbeat(t, heartbeatWithSeq(1, true))
	dead.Heartbeat(t, heartbeatWithSeq(1, true))
	flush(t, a, b)

	a.Exec(t, `ALTER TABLE node_status_log RENAME TO unavailable`)
	for range 12 {
		a.Clock.Advance(5 * time.Second)
		for _, f := range []*servertest.Fleet{a, b} {
			if f.Presence.Flush(t.Context()) == nil {
				t.Fatal("Flush() succeeded during the outage")
			}
			f.Presence.IdleTime(time.Time{}, a.Clock.Now()) // so that the elapsed time does not look like a clock jump
		}
	}
	a.Exec(t, `ALTER TABLE unavailable RENAME TO node_status_log`)
	must(t, b.Presence.Sweep(t.Context()))
	flush(t, a, b)
	elapse(t, 25*time.Second, a, b)
	wantPresence(t, "after the outage", alive.ID, api.PresenceUnknown, a, b)
	wantEvents(t, a, "node_offline", 0)

	alive.WithServer(b).Heartbeat(t, heartbeatWithSeq(2, true))
	elapse(t, 5*time.Second, b, a)
	must(t, a.Presence.Sweep(t.Context()))
	wantPresence(t, "alive", alive.ID, api.Online, a, b)
	wantPresence(t, "dead", dead.ID, api.Offline, a, b)
	wantEvents(t, a, "node_offline", 1)
	if got := offlineFor(t, b, dead.ID); got != 30*time.Second {
		t.Errorf("OfflineFor = %v, want the 30s since the outage", got)
	}
}

// A server that cannot store heartbeats, but still shares node status with the other
// server, is not in an outage: a node that stops sending heartbeats still goes offline.
func TestBacklogOfHeartbeatsIsNotAnOutage(t *testing.T) {
	a, b := servertest.Pair(t)
	alive, dead := a.Join(t, "alive"), a.Join(t, "dead")
	alive.Heartbeat(t, heartbeatWithSeq(1, true))
	dead.Heartbeat(t, heartbeatWithSeq(1, true))
	flush(t, a, b)

	a.Exec(t, fmt.Sprintf(`ALTER TABLE nodes ADD CHECK (seen_at <= %d)`, a.Clock.Now().UnixMilli()))
	for seq := range int64(8) {
		a.Clock.Advance(5 * time.Second)
		alive.Heartbeat(t, heartbeatWithSeq(2+seq, true))
		if a.Presence.Flush(t.Context()) == nil {
			t.Fatal("Flush() stored the heartbeat")
		}
		must(t, b.Presence.FlushStatus(t.Context()))
		must(t, a.Presence.Sweep(t.Context()))
	}
	wantPresence(t, "alive", alive.ID, api.Online, a, b)
	wantPresence(t, "dead", dead.ID, api.Offline, a, b)
	wantEvents(t, a, "node_offline", 1)
}

func TestStatusLogRetainsOfflineNodesButNotRevokedNodes(t *testing.T) {
	a, b := servertest.Pair(t)
	offline, revoked := a.Join(t, "offline"), a.Join(t, "revoked")
	for _, agent := range []*servertest.Agent{offline, revoked} {
		agent.Heartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{Kernel: "6.1"}})
	}
	_, err := b.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: revoked.ID})
	must(t, err)
	for range 6 {
		a.Clock.Advance(20 * time.Second)
		flush(t, a, b)
	}
	if n := a.Count(t, `FROM node_status_log WHERE data LIKE $1`, "%"+revoked.ID+"%"); n != 0 {
		t.Errorf("%d batches have the revoked node, want 0", n)
	}
	if hello, _ := a.Presence.Hello(revoked.ID); hello != nil {
		t.Error("the revoked node is still in memory")
	}

	started := a.Restarted()
	a.Clock.Advance(2 * time.Second)
	flush(t, a)
	if n := started.Node(t, offline.ID); n.Hello == nil || n.Presence != api.Offline {
		t.Errorf("on a new server: node = %+v, want it offline with its hello", n)
	}
	if got := offlineFor(t, started, offline.ID); got != 122*time.Second {
		t.Errorf("on a new server: OfflineFor = %v, want 2m2s", got)
	}
}

func TestStartWaitsForSlowStatusLog(t *testing.T) {
	testenv.SkipUnlessFull(t)
	a, _ := servertest.Pair(t)
	n := a.Join(t, "web-1")
	n.Heartbeat(t, heartbeatWithSeq(1, true))
	flush(t, a)
	a.Exec(t, `ALTER TABLE node_status_log RENAME TO stored_status`)
	a.Exec(t, `CREATE VIEW node_status_log AS
		WITH delay AS MATERIALIZED (SELECT pg_sleep(16)) SELECT stored_status.* FROM stored_status, delay`)
	started := a.Restarted()
	must(t, started.Presence.Refresh(t.Context()))
}
