package heartbeat_test

import (
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// These tests run two servers on one database. Only one agent process at a time may act
// as a node; the tests call that process the holder.

func TestDuplicateAgentOnAnotherServerIsDetected(t *testing.T) {
	a, b := servertest.Pair(t)
	holder := a.Join(t, "web")
	duplicate := holder.WithSession("e1", 1, "copy").WithServer(b)
	for _, want := range []api.Code{api.Unavailable, api.Unavailable, api.DuplicateIdentity, api.DuplicateIdentity} {
		holder.Heartbeat(t, api.HeartbeatRequest{})
		a.FlushAndSweep(t)
		b.FlushAndSweep(t)
		_, err := duplicate.TryHeartbeat(t, api.HeartbeatRequest{})
		servertest.WantCode(t, "Heartbeat", err, want)
		a.Clock.Advance(15 * time.Second)
	}
	if n := a.Count(t, `FROM events WHERE kind = 'duplicate_identity'`); n != 1 {
		t.Errorf("got %d duplicate_identity events, want 1", n)
	}
}

// The holder's last heartbeat goes to a server whose clock is ahead. A new agent
// process (the successor) then connects to the other server. That server must not
// treat the heartbeat as expired, or as proof that the holder was still running after
// the successor started.
func TestClockSkewBetweenServersIsNotADuplicate(t *testing.T) {
	a, b := servertest.Pair(t)
	holder := a.Join(t, "web")
	successor := holder.WithSession("e2", 1, "r2").WithServer(b)
	advance := func(d time.Duration) {
		a.Clock.Advance(d)
		a.FlushAndSweep(t)
		b.FlushAndSweep(t)
	}
	advance(20 * time.Second)
	advance(20 * time.Second)
	holder.Heartbeat(t, api.HeartbeatRequest{})
	for _, d := range []time.Duration{-3 * time.Second, 15 * time.Second, 15 * time.Second} {
		advance(d)
		_, err := successor.TryHeartbeat(t, api.HeartbeatRequest{})
		servertest.WantCode(t, "Heartbeat", err, api.Unavailable)
	}
	advance(3 * time.Second)
	successor.Heartbeat(t, api.HeartbeatRequest{})
	if kinds := a.EventKinds(t, holder.ID); slices.Contains(kinds, "duplicate_identity") {
		t.Errorf("events = %v, want no duplicate_identity", kinds)
	}
}

func TestLiveCloneOnAnotherServerIsAskedForNewSession(t *testing.T) {
	a, b := servertest.Pair(t)
	agent := a.Join(t, "web")
	servers := []*servertest.Fleet{a, b}
	var requested [2]bool
	for seq := range 5 {
		for clone := range 2 {
			f := servers[(seq+clone)%2]
			a.Clock.Advance(5 * time.Second)
			res := agent.WithServer(f).Heartbeat(t, api.HeartbeatRequest{Seq: int64(seq + 1)})
			requested[clone] = requested[clone] || res.NewSessionRequested
			f.FlushAndSweep(t)
		}
	}
	if requested != [2]bool{false, true} {
		t.Errorf("new session requested = %v, want it for the second clone only", requested)
	}
}
