package node_test

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// window is the silence after which a node is offline.
var window = api.OfflineAfter(api.HeartbeatInterval)

func get(t *testing.T, f *servertest.Fleet, id string) api.Node {
	t.Helper()
	n, err := f.Nodes.Get(t.Context(), api.NodeRequest{Node: id})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// settle does what the server does from time to time.
func settle(t *testing.T, f *servertest.Fleet) {
	t.Helper()
	if err := errors.Join(f.Presence.Flush(t.Context()), f.Presence.Sweep(t.Context()), f.Heartbeats.Sweep(t.Context())); err != nil {
		t.Fatal(err)
	}
}

func TestHeartbeatMembersThatDoNotFit(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	const capacity = `"cpu_cores": 8, "mem_bytes": 1, "disk_bytes": 1`
	for body, want := range map[string][]string{
		`{` + capacity + `, "hello": {"tier": "two", "kernel": 7, "os": "linux"}}`:          {"hello.kernel", "hello.tier"},
		`{` + capacity + `, "hello": {"tier": 9, "runtimes": {"docker": {"deep": [[1]]}}}}`: {"hello.runtimes", "hello.tier"},
		`{` + capacity + `, "hello": "hi", "process": [], "wake": 7, "seq": "one"}`:         {"hello", "process", "seq", "wake"},
		`{` + capacity + `, "process": {"rss_bytes": 1e400}, "seq": 1e99}`:                  {"process", "seq"},
		`{` + capacity + `, "of_a_newer_agent": {"x": 1}, "hello": {"new": true}}`:          nil,
		`{` + capacity + `, "hello": null}`:                                                 nil,
	} {
		var req api.HeartbeatRequest
		if err := json.Unmarshal([]byte(body), &req); err != nil {
			t.Errorf("%s: %v", body, err)
			continue
		}
		res, err := f.Heartbeats.Heartbeat(a.Context(t.Context()), req)
		if err != nil || len(res.Warnings) != len(want) {
			t.Errorf("%s: want warnings of %v, got %q, %v", body, want, res.Warnings, err)
			continue
		}
		for i, name := range want {
			if !strings.HasPrefix(res.Warnings[i], name+" ") {
				t.Errorf("%s: want a warning of %s, got %q", body, name, res.Warnings[i])
			}
		}
	}
	if n := get(t, f, a.ID); n.Hello == nil || n.CPUCores != 8 {
		t.Errorf("what fitted was dropped: %+v", n)
	}
}

func TestHeartbeatWithoutCapacity(t *testing.T) {
	for _, body := range []string{
		`{}`, `null`, `{"cpu_cores": 0, "mem_bytes": 1, "disk_bytes": 1}`, `{"cpu_cores": 8, "mem_bytes": -1, "disk_bytes": 1}`,
		`{"cpu_cores": 8, "mem_bytes": 1}`,
	} {
		var req api.HeartbeatRequest
		if err := json.Unmarshal([]byte(body), &req); err != nil {
			t.Errorf("%s: %v", body, err)
		}
		servertest.WantCode(t, body, req.Validate(), api.Invalid)
	}
	for _, body := range []string{`{"cpu_cores": "8"}`, `{"cpu_cores": 8.5}`, `{"mem_bytes": 1e400}`, `{"disk_bytes": []}`, `[]`, `7`, `"x"`} {
		if json.Unmarshal([]byte(body), new(api.HeartbeatRequest)) == nil {
			t.Errorf("%s was taken", body)
		}
	}
}

func TestLateHeartbeatChangesNothing(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	a.Heartbeat(t, api.HeartbeatRequest{Seq: 7, Wake: &api.WakeStatus{Transport: "long_poll"}, Hello: &api.Hello{Kernel: "new"}})
	f.Clock.Advance(time.Second)
	a.Heartbeat(t, api.HeartbeatRequest{Seq: 6, Wake: &api.WakeStatus{Transport: "interval"}, Hello: &api.Hello{Kernel: "old"}})
	n := get(t, f, a.ID)
	if n.Wake.Transport != "long_poll" || n.Hello.Kernel != "new" {
		t.Errorf("an older heartbeat was believed: %+v %+v", n.Wake, n.Hello)
	}
	if !n.LastSeenAt.Equal(f.Clock.Now()) {
		t.Errorf("but it shows that the node is there: %v", n.LastSeenAt)
	}
	later := a.WithSession("e1", 2, "r2") // counts from 1 again
	later.Heartbeat(t, api.HeartbeatRequest{Seq: 1, Wake: &api.WakeStatus{Transport: "interval"}})
	if n := get(t, f, a.ID); n.Wake.Transport != "interval" {
		t.Errorf("a new instance's first heartbeat was ignored: %+v", n.Wake)
	}
}

// What an agent says of its way is shown, counted and kept for each node: so it has a limit.
func TestWayHasLimits(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	a.Heartbeat(t, api.HeartbeatRequest{Wake: &api.WakeStatus{Transport: "long_poll", Reason: strings.Repeat("x", 1<<20)}})
	if n := get(t, f, a.ID); n.Wake == nil || len(n.Wake.Reason) > 255 {
		t.Errorf("it is woken by %.300v", n.Wake)
	}
	a.Heartbeat(t, api.HeartbeatRequest{Wake: &api.WakeStatus{Transport: "of my own"}})
	if n := get(t, f, a.ID); n.Wake != nil {
		t.Errorf("there is no rung %q", n.Wake.Transport)
	}
}

func TestHelloIsWantedOncePerInstance(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		hello := api.HeartbeatRequest{Hello: &api.Hello{OS: "linux"}}
		wanted := func(what string, a *servertest.Agent, req api.HeartbeatRequest, want bool) {
			t.Helper()
			if got := a.Heartbeat(t, req).HelloRequested; got != want {
				t.Errorf("%s: hello wanted %v", what, got)
			}
		}
		wanted("the first", a, api.HeartbeatRequest{}, true)
		wanted("with a hello", a, hello, false)
		wanted("the next", a, api.HeartbeatRequest{}, false)
		restarted := a.WithSession("e1", 2, "r2")
		wanted("of a new instance", restarted, api.HeartbeatRequest{}, true)
		if n := get(t, f, a.ID); n.Hello != nil {
			t.Errorf("the old instance's hello is shown: %+v", n.Hello)
		}
		wanted("of the new instance with one", restarted, hello, false)
		wanted("after a restart of the server", restarted.WithServer(f.Restarted()), api.HeartbeatRequest{}, true)
	})
}

func TestHeartbeatAnswer(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, other := f.Join(t, "web"), f.Join(t, "other")
		before := a.Heartbeat(t, api.HeartbeatRequest{})
		if before.NextHeartbeatS != 10 || !before.ServerTime.Equal(f.Clock.Now()) || *before.Cursors.Trust != f.Authority.State().Generation ||
			len(before.ResultsRequested) != 0 || len(before.Warnings) != 0 {
			t.Errorf("the first answer: %+v", before)
		}
		first, second, queued := a.SendStop(t), a.SendStop(t), a.SendStop(t)
		other.SendStop(t)
		a.Fetch(t)
		for _, id := range []string{second.ID, first.ID} {
			if err := a.Ack(t, id); err != nil {
				t.Fatal(err)
			}
		}
		after := a.Heartbeat(t, api.HeartbeatRequest{})
		if *after.Cursors.Commands == *before.Cursors.Commands {
			t.Error("the cursor did not move")
		}
		if !slices.Equal(after.ResultsRequested, []string{first.ID, second.ID}) {
			t.Errorf("results wanted %v", after.ResultsRequested)
		}
		if _, err := a.Result(t, first.ID, api.Result{Status: api.OutcomeSucceeded}); err != nil {
			t.Fatal(err)
		}
		if got := a.Heartbeat(t, api.HeartbeatRequest{}).ResultsRequested; !slices.Equal(got, []string{second.ID}) {
			t.Errorf("after a result: %v, and %s is only queued", got, queued.ID)
		}
	})
}

func TestEpochChangeLosesWhatWasAcked(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		a.Heartbeat(t, api.HeartbeatRequest{})
		acked, ended, queued := a.SendStop(t), a.SendStop(t), a.SendStop(t)
		a.Run(t, ended.ID, api.Result{Status: api.OutcomeSucceeded})
		if err := a.Ack(t, acked.ID); err != nil {
			t.Fatal(err)
		}
		a.WithSession("e1", 2, "r2").Heartbeat(t, api.HeartbeatRequest{}) // a restart is no loss
		if s := f.CommandStatus(t, acked.ID); s.State != api.Acked {
			t.Fatalf("after a restart of the agent: %s", s.State)
		}
		fresh := a.LoseJournal(t)
		fresh.Heartbeat(t, api.HeartbeatRequest{})
		if s := f.CommandStatus(t, acked.ID); s.State != api.Lost || s.Reason != "journal_lost" || s.NeverRan {
			t.Errorf("acked: %+v", s)
		}
		if a, b := f.CommandStatus(t, ended.ID), f.CommandStatus(t, queued.ID); a.State != api.Succeeded || b.State != api.Delivered {
			t.Errorf("the others: %s, %s", a.State, b.State)
		}
		if got := f.EventKinds(t, acked.ID); !slices.Equal(got, []string{"command_queued", "command_delivered", "command_acked", "command_lost"}) {
			t.Errorf("events %v", got)
		}
		if err := fresh.Ack(t, queued.ID); err != nil {
			t.Errorf("the new journal acks what is left: %v", err)
		}
	})
}

// An agent may ack before its first heartbeat on a new journal.
func TestAckBeforeTheFirstHeartbeatIsKept(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		c := a.SendStop(t)
		a.Fetch(t)
		if err := a.Ack(t, c.ID); err != nil {
			t.Fatal(err)
		}
		a.Heartbeat(t, api.HeartbeatRequest{})
		if s := f.CommandStatus(t, c.ID); s.State != api.Acked {
			t.Errorf("it is %s", s.State)
		}
	})
}

func TestPresence(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		is := func(when string, want api.Presence) {
			t.Helper()
			settle(t, f)
			if got := get(t, f, a.ID).Presence; got != want {
				t.Errorf("%s: want %s, got %s", when, want, got)
			}
		}
		is("never seen", api.PresenceUnknown)
		f.Clock.Advance(window)
		is("never seen for long", api.PresenceUnknown)
		a.Heartbeat(t, api.HeartbeatRequest{})
		is("after a heartbeat", api.Online)
		f.Clock.Advance(window - time.Millisecond)
		is("just within the window", api.Online)
		f.Clock.Advance(time.Millisecond)
		is("at its end", api.Offline)
		f.Clock.Advance(time.Millisecond)
		is("after it", api.Offline)
		a.Heartbeat(t, api.HeartbeatRequest{})
		is("back", api.Online)
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: a.ID}); err != nil {
			t.Fatal(err)
		}
		is("revoked", api.PresenceUnknown)
		var presence []string
		for _, kind := range f.EventKinds(t, a.ID) {
			if strings.HasPrefix(kind, "node_o") {
				presence = append(presence, kind)
			}
		}
		if want := []string{"node_online", "node_offline", "node_online"}; !slices.Equal(presence, want) {
			t.Errorf("want %v, got %v", want, presence)
		}
	})
}

// A server that was away heard nobody: that is no proof of silence.
func TestJustStartedServerDeclaresNobodyOffline(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		alive, gone, offline := f.Join(t, "alive"), f.Join(t, "gone"), f.Join(t, "offline")
		offline.Heartbeat(t, api.HeartbeatRequest{})
		settle(t, f)
		for range 2 {
			f.Clock.Advance(window)
			settle(t, f)
		}
		alive.Heartbeat(t, api.HeartbeatRequest{})
		gone.Heartbeat(t, api.HeartbeatRequest{})
		settle(t, f)
		f.Clock.Advance(time.Minute)

		f = f.Restarted()
		settle(t, f)
		for a, want := range map[*servertest.Agent]api.Presence{alive: api.PresenceUnknown, gone: api.PresenceUnknown, offline: api.Offline} {
			if got := get(t, f, a.ID).Presence; got != want {
				t.Errorf("%s: want %s, got %s", a.Name, want, got)
			}
		}
		alive.WithServer(f).Heartbeat(t, api.HeartbeatRequest{})
		f.Clock.Advance(window)
		alive.WithServer(f).Heartbeat(t, api.HeartbeatRequest{})
		settle(t, f)
		for a, want := range map[*servertest.Agent]api.Presence{alive: api.Online, gone: api.Offline, offline: api.Offline} {
			if got := get(t, f, a.ID).Presence; got != want {
				t.Errorf("after the window, %s: want %s, got %s", a.Name, want, got)
			}
		}
		if n := f.Count(t, `FROM events WHERE kind = 'node_offline' AND node_id = $1`, alive.ID); n != 0 {
			t.Errorf("who stayed was said to be offline %d times", n)
		}
	})
}

// A clock that was set leaves times behind which prove nothing: neither life,
// where they lie in the future, nor silence, where they are long ago.
func TestClockThatIsSet(t *testing.T) {
	for name, by := range map[string]time.Duration{"back": -24 * time.Hour, "forward": 24 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
				alive, gone := f.Join(t, "alive"), f.Join(t, "gone")
				for range 3 { // the server runs for longer than a window
					f.Clock.Advance(window)
					settle(t, f)
				}
				for _, a := range []*servertest.Agent{alive, gone} {
					a.Heartbeat(t, api.HeartbeatRequest{})
				}
				settle(t, f)
				f.Clock.Advance(by)
				settle(t, f)
				if got := get(t, f, gone.ID).Presence; got != api.PresenceUnknown {
					t.Errorf("right after: want unknown, got %s", got)
				}
				for range 4 {
					f.Clock.Advance(api.HeartbeatInterval)
					alive.Heartbeat(t, api.HeartbeatRequest{})
					settle(t, f)
				}
				if a, b := get(t, f, alive.ID).Presence, get(t, f, gone.ID).Presence; a != api.Online || b != api.Offline {
					t.Errorf("who beats is %s, who does not is %s", a, b)
				}
				if n := f.Count(t, `FROM nodes WHERE online`); n != 1 {
					t.Errorf("%d are kept as online", n)
				}
				if n := f.Count(t, `FROM events WHERE kind = 'node_offline'`); n != 1 {
					t.Errorf("%d were said to be offline", n)
				}
			})
		})
	}
}

func TestFlushWritesOnce(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		a.Heartbeat(t, api.HeartbeatRequest{})
		if n := f.Count(t, `FROM nodes WHERE seen_at > 0`); n != 0 {
			t.Error("a heartbeat wrote")
		}
		settle(t, f)
		stored := func() int {
			return f.Count(t, `FROM nodes WHERE id = $1 AND seen_at = $2 AND cpu_cores = 8 AND mem_bytes > 0 AND disk_bytes > 0 AND agent_version = '1.2.3' AND online`,
				a.ID, f.Clock.Now().UnixMilli())
		}
		if stored() != 1 {
			t.Error("the flush did not")
		}
		f.Exec(t, `UPDATE nodes SET cpu_cores = 9`)
		settle(t, f)
		if stored() != 0 {
			t.Error("an unchanged heartbeat was written again")
		}
		a.Heartbeat(t, api.HeartbeatRequest{})
		settle(t, f)
		if stored() != 1 {
			t.Error("the next one was not written")
		}
		if n := f.Count(t, `FROM events WHERE kind = 'node_online'`); n != 1 {
			t.Errorf("it came online %d times", n)
		}
	})
}

// A heartbeat that comes as its node is revoked brings it not back.
func TestFlushOfARevokedNode(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: a.ID}); err != nil {
			t.Fatal(err)
		}
		a.Heartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{}})
		settle(t, f)
		if n := get(t, f, a.ID); n.Status != api.StatusRevoked || n.Presence != api.PresenceUnknown || n.Hello != nil {
			t.Errorf("it is %+v", n)
		}
		if n := f.Count(t, `FROM events WHERE kind = 'node_online'`); n != 0 {
			t.Error("it was said to be online")
		}
	})
}

func TestWaitingOnNamesTheNode(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	c := a.SendStop(t)
	is := func(want string) {
		t.Helper()
		if got := f.CommandStatus(t, c.ID).WaitingOn; got != want {
			t.Errorf("want %q, got %q", want, got)
		}
	}
	is("node web, not seen yet")
	a.Heartbeat(t, api.HeartbeatRequest{})
	is("node web, online")
	f.Clock.Advance(window)
	is("node web, offline, last seen 2026-11-30T12:00:00Z")
	is("node web, offline, last seen " + f.Clock.Now().Add(-window).Format(time.RFC3339))
}
