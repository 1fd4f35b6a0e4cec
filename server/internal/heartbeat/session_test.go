package heartbeat_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// A session identifies an agent process. In WithSession("e1", 5, "a"), e1 is the
// epoch (the ID of the agent's command journal), 5 is the number of times that
// the agent has started, and "a" is a random value that the process chose.
//
// The server accepts heartbeats from only one session of a node at a time. That
// session holds the node's lease, and these tests call it the holder.

// A restarted agent is never rejected or reported as a duplicate, even with
// delayed requests from its earlier processes, two servers and server restarts.
func TestRestartIsNotADuplicate(t *testing.T) {
	testenv.SkipIfShort(t)
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		rapid.Check(t, func(rt *rapid.T) {
			f.Exec(t, `DELETE FROM node_status_log`) // so that the servers do not load earlier runs' nodes
			servers := []*servertest.Fleet{f.Restarted(), f.Restarted()}
			a := f.JoinWith(t, api.CreateJoinTokenRequest{}, api.JoinRequest{})
			exitedAt := map[*servertest.Agent]time.Time{}
			send := func(rt *rapid.T, a *servertest.Agent) error {
				server := rapid.SampledFrom(servers).Draw(rt, "server")
				_, err := a.WithServer(server).TryHeartbeat(t, api.HeartbeatRequest{})
				return err
			}
			heartbeat := func(rt *rapid.T) {
				if err := send(rt, a); err != nil {
					rt.Fatalf("%s: %v", a.Session, err)
				}
			}
			rt.Repeat(map[string]func(*rapid.T){
				"": func(rt *rapid.T) {
					f.Clock.Advance(time.Duration(rapid.IntRange(0, 10_000).Draw(rt, "ms")) * time.Millisecond)
				},
				"sweep":     func(rt *rapid.T) { rapid.SampledFrom(servers).Draw(rt, "server").FlushAndSweep(t) },
				"heartbeat": heartbeat, "heartbeat 2": heartbeat, // listed twice to double its weight
				"restart": func(rt *rapid.T) {
					exitedAt[a] = f.Clock.Now()
					a = a.WithSession("e1", a.Session.Starts+1, fmt.Sprint("r", len(exitedAt)))
				},
				"delayed request": func(rt *rapid.T) {
					for old, at := range exitedAt {
						if f.Clock.Now().Sub(at) < servertest.OfflineAfter/2 {
							_ = send(rt, old) // the process has exited and never sees the response
						}
					}
				},
				"restart server": func(rt *rapid.T) {
					servers[rapid.IntRange(0, 1).Draw(rt, "which")] = f.Restarted()
				},
			})
			heartbeat(rt)
			n := f.Node(t, a.ID)
			if n.DuplicateAgent != nil || slices.Contains(f.EventKinds(t, a.ID), "duplicate_identity") {
				rt.Fatalf("restart was reported as a duplicate: %+v", n.DuplicateAgent)
			}
		})
	})
}

// duplicateScenarios lists the ways to get two processes with one identity. The
// first process has epoch e1 and start count 5, and connects before the second.
var duplicateScenarios = map[string]struct {
	second api.AgentSession
	holder string // the process that holds the lease while both run
	exits  string // the process that eventually exits
}{
	"copy of a stopped agent's state": {api.AgentSession{Epoch: "e1", Starts: 5, Random: "b"}, "first", "first"},
	"copy of a running agent's state": {api.AgentSession{Epoch: "e1", Starts: 6, Random: "b"}, "second", "first"},
	"copy of an old backup":           {api.AgentSession{Epoch: "e1", Starts: 2, Random: "b"}, "first", "second"},
	"copy of the identity only":       {api.AgentSession{Epoch: "e2", Starts: 1, Random: "b"}, "first", "first"},
}

// agentProcess simulates an agent that sends heartbeats and honors retry
// delays.
type agentProcess struct {
	*servertest.Agent
	nextAt   time.Time
	accepted int // number of successful heartbeats
	lastErr  error
}

// simulate runs the processes for the given duration of fake time.
func simulate(t *testing.T, f *servertest.Fleet, d time.Duration, processes ...*agentProcess) {
	t.Helper()
	for end := f.Clock.Now().Add(d); f.Clock.Now().Before(end); f.Clock.Advance(10 * time.Second) {
		for _, p := range processes {
			if f.Clock.Now().Before(p.nextAt) {
				continue
			}
			_, p.lastErr = p.WithServer(f).TryHeartbeat(t, api.HeartbeatRequest{})
			delay := api.HeartbeatInterval
			switch apiErr, _ := errors.AsType[*api.Error](p.lastErr); {
			case apiErr == nil:
				p.accepted++
			case apiErr.NextAction() == api.ActionRetrySlowly:
				delay = api.SlowRetryInterval
			default:
				delay = apiErr.RetryAfter
			}
			p.nextAt = f.Clock.Now().Add(delay)
		}
		f.FlushAndSweep(t)
	}
}

func TestDuplicateIdentity(t *testing.T) {
	for name, c := range duplicateScenarios {
		t.Run(name, func(t *testing.T) {
			servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
				node := f.Join(t, "web")
				processes := map[string]*agentProcess{
					"first":  {Agent: node.WithSession("e1", 5, "a")},
					"second": {Agent: node.WithSession(c.second.Epoch, c.second.Starts, c.second.Random)},
				}
				simulate(t, f, time.Minute, processes["first"])
				simulate(t, f, 2*time.Minute, processes["first"], processes["second"])
				holder, other := processes[c.holder], processes["second"]
				if holder == other {
					other = processes["first"]
				}
				if holder.lastErr != nil || !errors.Is(other.lastErr, api.DuplicateIdentity) {
					t.Errorf("%s process got %v, the other got %v; want nil and duplicate_identity",
						c.holder, holder.lastErr, other.lastErr)
				}
				f = f.Restarted()
				accepted := other.accepted
				simulate(t, f, 2*api.SlowRetryInterval, processes["first"], processes["second"])
				if holder.lastErr != nil || other.accepted != accepted {
					t.Errorf("after a server restart: holder got %v, duplicate was accepted %d times; want nil and 0",
						holder.lastErr, other.accepted-accepted)
				}
				n := f.Node(t, node.ID)
				if n.DuplicateAgent == nil || n.DuplicateAgent.Address != "192.0.2.7" ||
					f.Clock.Now().Sub(n.DuplicateAgent.LastSeenAt) > api.SlowRetryInterval+10*time.Second {
					t.Errorf("DuplicateAgent = %+v, want one recently seen at 192.0.2.7", n.DuplicateAgent)
				}
				cond := servertest.Condition(t, n, api.ConditionDuplicateIdentity)
				if cond.Status != api.ConditionTrue || !cond.Since.Equal(n.DuplicateAgent.Since) ||
					!strings.Contains(cond.Message, "192.0.2.7") {
					t.Errorf("condition = %+v, want True with the duplicate's address", cond)
				}
				survivor := processes["first"]
				if c.exits == "first" {
					survivor = processes["second"]
				}
				simulate(t, f, api.DuplicateIdentityTTL+api.SlowRetryInterval+time.Minute, survivor)
				n = f.Node(t, node.ID)
				if n.DuplicateAgent != nil ||
					servertest.Condition(t, n, api.ConditionDuplicateIdentity).Status != api.ConditionFalse ||
					survivor.lastErr != nil || n.Presence != api.Online {
					t.Errorf("surviving process: error = %v, presence = %s, duplicate = %+v; want nil, online, nil",
						survivor.lastErr, n.Presence, n.DuplicateAgent)
				}
				events := slices.DeleteFunc(f.EventKinds(t, node.ID), func(kind string) bool {
					return !strings.HasPrefix(kind, "duplicate_identity")
				})
				if !slices.Equal(events, []string{"duplicate_identity", "duplicate_identity_resolved"}) {
					t.Errorf("events = %v, want the duplicate detected and then resolved", events)
				}
			})
		})
	}
}

// A confirmed duplicate cannot take the lease by restarting. The holder regains
// it after a restart, with a short delay.
func TestDuplicateCannotTakeOverByRestarting(t *testing.T) {
	testenv.SkipIfShort(t)
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		node := f.Join(t, "web")
		holder := &agentProcess{Agent: node.WithSession("e1", 5, "a")}
		other := &agentProcess{Agent: node.WithSession("e1", 5, "b")}
		simulate(t, f, time.Minute, holder)
		simulate(t, f, 2*time.Minute, holder, other)
		for i := range int64(3) {
			other = &agentProcess{Agent: node.WithSession("e1", 6+i, "b")}
			simulate(t, f, 10*time.Minute, holder, other)
			if holder.lastErr != nil || other.accepted != 0 {
				t.Fatalf("duplicate restart %d: holder got %v, duplicate got %v; want only the duplicate rejected",
					i+1, holder.lastErr, other.lastErr)
			}
		}
		holder = &agentProcess{Agent: node.WithSession("e1", 6, "a2")}
		simulate(t, f, time.Minute, holder, other)
		simulate(t, f, 20*time.Minute, holder, other)
		if holder.lastErr != nil || other.accepted != 0 || f.Node(t, node.ID).DuplicateAgent == nil {
			t.Errorf("restarted holder got %v, duplicate was accepted %d times; want nil and 0",
				holder.lastErr, other.accepted)
		}
	})
}

// Acked commands that are missing from a rolled-back journal are marked lost.
// Those still in the journal are unaffected.
func TestJournalRollbackLosesAckedCommands(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		a.Heartbeat(t, api.HeartbeatRequest{})
		journaled, missing := a.SendStop(t), a.SendStop(t)
		a.Fetch(t)
		for _, id := range []string{journaled.ID, missing.ID} {
			if err := a.Ack(t, id); err != nil {
				t.Fatal(err)
			}
		}
		a.Heartbeat(t, api.HeartbeatRequest{Applied: &api.JournalProgress{Commands: missing.Seq}})
		f.FlushAndSweep(t)
		restored := a.WithServer(f.Restarted()).WithSession("e1", 2, "r2") // looks like an ordinary restart
		recent := a.SendStop(t)
		if err := restored.Ack(t, recent.ID); err != nil { // before its first heartbeat arrives
			t.Fatal(err)
		}
		defer func() {
			if s := f.CommandStatus(t, recent.ID).State; s != api.Acked {
				t.Errorf("state of the recently acked command = %s, want acked", s)
			}
		}()
		for range 2 {
			restored.Heartbeat(t, api.HeartbeatRequest{Applied: &api.JournalProgress{Commands: journaled.Seq}})
		}
		s := f.CommandStatus(t, missing.ID)
		if s.State != api.Lost ||
			s.Reason != "node_state_reverted" || f.CommandStatus(t, journaled.ID).State != api.Acked {
			t.Errorf("missing command = %s (%s), journaled command = %s; want lost and acked",
				s.State, s.Reason, f.CommandStatus(t, journaled.ID).State)
		}
		if n := f.Count(t, `FROM events WHERE kind = 'node_state_reverted' AND node_id = $1`, a.ID); n != 1 {
			t.Errorf("got %d node_state_reverted events, want 1", n)
		}
	})
}

func TestFailedJournalCheckIsRepeated(t *testing.T) {
	f, other := servertest.Pair(t)
	a := f.Join(t, "web")
	a.Heartbeat(t, api.HeartbeatRequest{})
	missing := a.SendStop(t)
	a.Fetch(t)
	if err := a.Ack(t, missing.ID); err != nil {
		t.Fatal(err)
	}
	a.Heartbeat(t, api.HeartbeatRequest{Seq: 1, Applied: &api.JournalProgress{Commands: missing.Seq}})
	f.Clock.Advance(time.Second)
	restored := a.WithSession("e1", 2, "r2")
	req := api.HeartbeatRequest{Seq: 1, Applied: &api.JournalProgress{Commands: missing.Seq - 1}}

	f.Exec(t, `ALTER TABLE nodes ADD CONSTRAINT fail CHECK (state_reverted_at = 0)`)
	if _, err := restored.TryHeartbeat(t, req); err == nil {
		t.Fatal("the heartbeat succeeded although the rollback could not be stored")
	}
	f.Exec(t, `ALTER TABLE nodes DROP CONSTRAINT fail`)
	f.FlushAndSweep(t)
	other.Node(t, a.ID) // loads the node status that the first server flushed
	req.Seq++
	restored.WithServer(other).Heartbeat(t, req)
	if s := f.CommandStatus(t, missing.ID); s.State != api.Lost {
		t.Errorf("state of the missing command = %s, want lost", s.State)
	}
}

// A process with a lower start count takes over once the holder is idle. The
// commands that the holder had acked are lost.
func TestRestoredSnapshotTakesOverIdleSession(t *testing.T) {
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
		servertest.WantCode(t, "while the holder is active", err, api.Unavailable)
		f.Clock.Advance(api.AsError(err).RetryAfter)
		restored.Heartbeat(t, api.HeartbeatRequest{})
		if s := f.CommandStatus(t, c.ID); s.State != api.Lost || s.Reason != "node_state_reverted" {
			t.Errorf("acked command = %s (%s), want lost (node_state_reverted)", s.State, s.Reason)
		}
		got := f.EventKinds(t, a.ID)
		if !slices.Contains(got, "node_state_reverted") || slices.Contains(got, "duplicate_identity") {
			t.Errorf("events = %v, want node_state_reverted and no duplicate_identity", got)
		}
	})
}

// Leaving would also remove the other agent with the same identity.
func TestLeaveWithDuplicateRequiresForce(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	node := f.Join(t, "web")
	first := &agentProcess{Agent: node.WithSession("e1", 5, "a")}
	second := &agentProcess{Agent: node.WithSession("e1", 5, "b")}
	simulate(t, f, 3*time.Minute, first, second)
	_, err := f.Enroll.Leave(first.Context(t.Context()), api.LeaveRequest{})
	servertest.WantCode(t, "leave", err, api.DuplicateIdentity)
	if _, err := f.Enroll.Leave(first.Context(t.Context()), api.LeaveRequest{Force: true}); err != nil {
		t.Error(err)
	}
}
