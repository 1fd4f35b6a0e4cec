package node_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"pgregory.net/rapid"
)

// A machine whose agent is restarted at any moment, and whose earlier processes'
// last requests come late, is never kept out and never looks like two, whichever
// of two servers is asked and whenever one of them is restarted.
func TestRestartIsNoFork(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		rapid.Check(t, func(rt *rapid.T) {
			servers := []*servertest.Fleet{f.Restarted(), f.Restarted()}
			a := f.JoinWith(t, api.CreateJoinTokenRequest{}, api.JoinRequest{})
			ended := map[*servertest.Agent]time.Time{}
			ask := func(rt *rapid.T, a *servertest.Agent) error {
				_, err := a.WithServer(rapid.SampledFrom(servers).Draw(rt, "server")).TryHeartbeat(t, api.HeartbeatRequest{})
				return err
			}
			beat := func(rt *rapid.T) {
				if err := ask(rt, a); err != nil {
					rt.Fatalf("%s: %v", a.Session, err)
				}
			}
			rt.Repeat(map[string]func(*rapid.T){
				"": func(rt *rapid.T) {
					f.Clock.Advance(time.Duration(rapid.IntRange(0, 10_000).Draw(rt, "ms")) * time.Millisecond)
				},
				"settle": func(rt *rapid.T) { settle(t, rapid.SampledFrom(servers).Draw(rt, "settles")) },
				"beat":   beat, "beat ": beat,
				"restart": func(rt *rapid.T) {
					ended[a] = f.Clock.Now()
					a = a.WithSession("e1", a.Session.Starts+1, fmt.Sprint("r", len(ended)))
				},
				"late": func(rt *rapid.T) {
					for old, at := range ended {
						if f.Clock.Now().Sub(at) < window/2 {
							_ = ask(rt, old) // its answer reaches nobody
						}
					}
				},
				"server": func(rt *rapid.T) {
					servers[rapid.IntRange(0, 1).Draw(rt, "which")] = f.Restarted()
				},
			})
			beat(rt)
			if n := get(t, f, a.ID); n.DuplicateAgent != nil || slices.Contains(f.EventKinds(t, a.ID), "duplicate_identity") {
				rt.Fatalf("it looks like two: %+v", n.DuplicateAgent)
			}
		})
	})
}

// copies are the ways to come to two processes of one identity: the second one
// begins after the first, (e1, 5), has spoken.
var copies = map[string]struct {
	second api.AgentSession
	holds  string // who does while both speak
	gone   string // who goes in the end
}{
	"a copy of a folder at rest":   {api.AgentSession{Epoch: "e1", Starts: 5, Random: "b"}, "first", "first"},
	"a copy of a folder in use":    {api.AgentSession{Epoch: "e1", Starts: 6, Random: "b"}, "second", "first"},
	"a copy of an old backup":      {api.AgentSession{Epoch: "e1", Starts: 2, Random: "b"}, "first", "second"},
	"a copy of the identity alone": {api.AgentSession{Epoch: "e2", Starts: 1, Random: "b"}, "first", "first"},
}

// speaker is a process that calls, and waits as long as it is told.
type speaker struct {
	*servertest.Agent
	next  time.Time
	heard int // how often it was let in
	last  error
}

// live has the speakers call for a while.
func live(t *testing.T, f *servertest.Fleet, during time.Duration, all ...*speaker) {
	t.Helper()
	for end := f.Clock.Now().Add(during); f.Clock.Now().Before(end); f.Clock.Advance(10 * time.Second) {
		for _, s := range all {
			if f.Clock.Now().Before(s.next) {
				continue
			}
			_, s.last = s.WithServer(f).TryHeartbeat(t, api.HeartbeatRequest{})
			pause := api.HeartbeatInterval
			switch problem, _ := errors.AsType[*api.Error](s.last); {
			case problem == nil:
				s.heard++
			case problem.NextAction() == api.ActionRetrySlowly:
				pause = api.SlowRetryInterval
			default:
				pause = problem.RetryAfter
			}
			s.next = f.Clock.Now().Add(pause)
		}
		settle(t, f)
	}
}

func TestForks(t *testing.T) {
	for name, c := range copies {
		t.Run(name, func(t *testing.T) {
			servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
				node := f.Join(t, "web")
				all := map[string]*speaker{"first": {Agent: node.WithSession("e1", 5, "a")}, "second": {Agent: node.WithSession(c.second.Epoch, c.second.Starts, c.second.Random)}}
				live(t, f, time.Minute, all["first"])
				live(t, f, 2*time.Minute, all["first"], all["second"])
				holder, other := all[c.holds], all["second"]
				if holder == other {
					other = all["first"]
				}
				if holder.last != nil || !errors.Is(other.last, api.DuplicateIdentity) {
					t.Errorf("the %s is to hold the node, and got %v; the other got %v", c.holds, holder.last, other.last)
				}
				f = f.Restarted()
				heard := other.heard
				live(t, f, 2*api.SlowRetryInterval, all["first"], all["second"])
				if holder.last != nil || other.heard != heard {
					t.Errorf("later the holder got %v, and the other was let in %d times", holder.last, other.heard-heard)
				}
				n := get(t, f, node.ID)
				if n.DuplicateAgent == nil || n.DuplicateAgent.Address != "192.0.2.7" || f.Clock.Now().Sub(n.DuplicateAgent.LastSeenAt) > api.SlowRetryInterval+10*time.Second {
					t.Errorf("operators see %+v", n.DuplicateAgent)
				}
				if c := condition(t, n, api.ConditionDuplicateIdentity); c.Status != api.ConditionTrue || !c.Since.Equal(n.DuplicateAgent.Since) || !strings.Contains(c.Message, "192.0.2.7") {
					t.Errorf("and the condition %+v", c)
				}
				left := all["first"]
				if c.gone == "first" {
					left = all["second"]
				}
				live(t, f, api.DuplicateIdentityTTL+api.SlowRetryInterval+time.Minute, left)
				if n := get(t, f, node.ID); n.DuplicateAgent != nil || condition(t, n, api.ConditionDuplicateIdentity).Status != api.ConditionFalse || left.last != nil || n.Presence != api.Online {
					t.Errorf("with one gone, the one that is left got %v, the node is %s, and operators see %+v", left.last, n.Presence, n.DuplicateAgent)
				}
				told := slices.DeleteFunc(f.EventKinds(t, node.ID), func(kind string) bool { return !strings.HasPrefix(kind, "identity_") })
				if !slices.Equal(told, []string{"duplicate_identity", "duplicate_identity_resolved"}) {
					t.Errorf("events %v", told)
				}
			})
		})
	}
}

// While two are known to speak, a restart of the one that is kept out takes the
// node from nobody, and a restart of the holder costs it a moment.
func TestRestartsOfTwo(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		node := f.Join(t, "web")
		holder, other := &speaker{Agent: node.WithSession("e1", 5, "a")}, &speaker{Agent: node.WithSession("e1", 5, "b")}
		live(t, f, time.Minute, holder)
		live(t, f, 2*time.Minute, holder, other)
		for i := range int64(3) {
			other = &speaker{Agent: node.WithSession("e1", 6+i, "b")}
			live(t, f, 10*time.Minute, holder, other)
			if holder.last != nil || other.heard != 0 {
				t.Fatalf("restart %d of the other one: the holder got %v, the other %v", i+1, holder.last, other.last)
			}
		}
		holder = &speaker{Agent: node.WithSession("e1", 6, "a2")}
		live(t, f, time.Minute, holder, other)
		live(t, f, 20*time.Minute, holder, other)
		if holder.last != nil || other.heard != 0 || get(t, f, node.ID).DuplicateAgent == nil {
			t.Errorf("the holder was restarted and got %v; the other was let in %d times", holder.last, other.heard)
		}
	})
}

// Two machines made from one that ran say the same of themselves, and count
// their heartbeats on: one is told to take another name.
func TestTwins(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	a.Heartbeat(t, api.HeartbeatRequest{Seq: 1})
	told := map[string]int{}
	for n := range int64(6) {
		for _, twin := range []string{"first", "second"} {
			f.Clock.Advance(5 * time.Second)
			if a.Heartbeat(t, api.HeartbeatRequest{Seq: n + 2}).NewSessionRequested {
				told[twin]++
			}
		}
	}
	if told["first"] != 0 || told["second"] == 0 {
		t.Errorf("told to take another name: %v", told)
	}
}

// A machine that was set back while it ran goes on counting where it was: its
// words count again once those from before are old.
func TestCountThatWentBack(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	a.Heartbeat(t, api.HeartbeatRequest{Seq: 500, Wake: &api.WakeStatus{Transport: "stream"}})
	for n := range int64(5) {
		f.Clock.Advance(10 * time.Second)
		if a.Heartbeat(t, api.HeartbeatRequest{Seq: 101 + n, Wake: &api.WakeStatus{Transport: "interval"}}).NewSessionRequested {
			t.Errorf("heartbeat %d: one process is taken for two", 101+n)
		}
	}
	if rung := get(t, f, a.ID).Wake.Transport; rung != "interval" {
		t.Errorf("after 50 s it is still %s", rung)
	}
}

// What a node acked, and knows nothing of any more, is lost, and an event says
// why; what its journal has goes on.
func TestNodeThatWasSetBack(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		a.Heartbeat(t, api.HeartbeatRequest{})
		known, forgotten := a.SendStop(t), a.SendStop(t)
		a.Fetch(t)
		for _, id := range []string{known.ID, forgotten.ID} {
			if err := a.Ack(t, id); err != nil {
				t.Fatal(err)
			}
		}
		a.Heartbeat(t, api.HeartbeatRequest{Applied: &api.Applied{Commands: forgotten.Seq}})
		settle(t, f)
		restored := a.WithServer(f.Restarted()).WithSession("e1", 2, "r2") // which looks like any restart
		overtakes := a.SendStop(t)
		if err := restored.Ack(t, overtakes.ID); err != nil { // before its first heartbeat arrives
			t.Fatal(err)
		}
		defer func() {
			if s := f.CommandStatus(t, overtakes.ID).State; s != api.Acked {
				t.Errorf("what it has just acked is %s", s)
			}
		}()
		for range 2 {
			restored.Heartbeat(t, api.HeartbeatRequest{Applied: &api.Applied{Commands: known.Seq}})
		}
		if s := f.CommandStatus(t, forgotten.ID); s.State != api.Lost || s.Reason != "node_state_reverted" || f.CommandStatus(t, known.ID).State != api.Acked {
			t.Errorf("forgotten: %s, %s; known: %s", s.State, s.Reason, f.CommandStatus(t, known.ID).State)
		}
		if n := f.Count(t, `FROM events WHERE kind = 'node_state_reverted' AND node_id = $1`, a.ID); n != 1 {
			t.Errorf("%d events say why", n)
		}
	})
}

// A process that goes on from an earlier start takes over once the later one is
// silent; what that one had acked is lost.
func TestSnapshotOfAnEarlierStart(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web").WithSession("e1", 7, "r7")
		a.Heartbeat(t, api.HeartbeatRequest{})
		c := a.SendStop(t)
		a.Fetch(t)
		if err := a.Ack(t, c.ID); err != nil {
			t.Fatal(err)
		}
		restored := a.WithSession("e1", 6, "x")
		_, err := restored.TryHeartbeat(t, api.HeartbeatRequest{})
		servertest.WantCode(t, "at once", err, api.Unavailable)
		f.Clock.Advance(api.AsError(err).RetryAfter)
		restored.Heartbeat(t, api.HeartbeatRequest{})
		if s := f.CommandStatus(t, c.ID); s.State != api.Lost || s.Reason != "node_state_reverted" {
			t.Errorf("what was acked is %s, %s", s.State, s.Reason)
		}
		if got := f.EventKinds(t, a.ID); !slices.Contains(got, "node_state_reverted") || slices.Contains(got, "duplicate_identity") {
			t.Errorf("events %v", got)
		}
	})
}

// Who leaves while another speaks as the same node would take that one out too.
func TestLeaveOfTwo(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	node := f.Join(t, "web")
	first, second := &speaker{Agent: node.WithSession("e1", 5, "a")}, &speaker{Agent: node.WithSession("e1", 5, "b")}
	live(t, f, 3*time.Minute, first, second)
	_, err := f.Enroll.Leave(first.Context(t.Context()), api.LeaveRequest{})
	servertest.WantCode(t, "leave", err, api.DuplicateIdentity)
	if _, err := f.Enroll.Leave(first.Context(t.Context()), api.LeaveRequest{Force: true}); err != nil {
		t.Error(err)
	}
}
