package presence_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/presence"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

func TestIntervalFor(t *testing.T) {
	for nodes, wantS := range map[int]float64{0: 10, 5000: 10, 5001: 20, 10_000: 20, 10_001: 30, 1_000_000: 30} {
		if got := presence.IntervalFor(nodes); got.Seconds() != wantS {
			t.Errorf("IntervalFor(%d) = %v, want %vs", nodes, got, wantS)
		}
	}
}

// runJobs advances the clock by d, running the background jobs every five seconds.
func runJobs(t *testing.T, f *servertest.Fleet, d time.Duration) {
	t.Helper()
	for ; ; d -= 5 * time.Second {
		if err := f.Presence.UpdateInterval(t.Context()); err != nil {
			t.Fatal(err)
		}
		f.FlushAndSweep(t)
		if d <= 0 {
			return
		}
		f.Clock.Advance(5 * time.Second)
	}
}

func restartWithInterval(t *testing.T, f *servertest.Fleet, interval time.Duration) {
	t.Helper()
	f.FlushAndSweep(t)
	f.Reconfigure(func(c *wiring.Config) { c.HeartbeatInterval = interval })
	runJobs(t, f, 0)
}

// wantAlive checks that the agent's node has never been offline, and that the agent's
// session is still active, so that a second agent with the same identity is rejected.
func wantAlive(t *testing.T, f *servertest.Fleet, a *servertest.Agent) {
	t.Helper()
	got := f.Node(t, a.ID).Presence
	if events := f.EventKinds(t, a.ID); got == api.Offline || slices.Contains(events, "node_offline") {
		t.Errorf("presence = %s with events %v, want a node that was never offline", got, events)
	}
	_, err := a.WithSession("copy", 1, "r").TryHeartbeat(t, api.HeartbeatRequest{})
	if !errors.Is(err, api.Unavailable) && !errors.Is(err, api.DuplicateIdentity) {
		t.Errorf("heartbeat of a second agent: error = %v, want a rejection", err)
	}
}

func wantInterval(t *testing.T, a *servertest.Agent, wantS int) {
	t.Helper()
	if got := a.Heartbeat(t, api.HeartbeatRequest{Health: &api.Health{}}).NextHeartbeatS; got != wantS {
		t.Errorf("next_heartbeat_s = %d, want %d", got, wantS)
	}
}

func TestIntervalFollowsFleetSize(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		exec := func(query string) {
			t.Helper()
			err := f.Store.Update(t.Context(), func(tx *store.Tx) error {
				tx.InvalidateCache()
				_, err := tx.Exec(query)
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		restartWithInterval(t, f, 0)
		a := f.Join(t, "web")
		wantInterval(t, a, 10)
		exec(`
			WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 5000)
			INSERT INTO nodes (id, name, status, labels, created_at) SELECT 'n' || i, 'n' || i, 'active', '{}', 1 FROM n`)
		runJobs(t, f, 0)
		wantInterval(t, a, 20)

		exec(`UPDATE nodes SET status = 'revoked' WHERE id = 'n1'`)
		runJobs(t, f, 55*time.Second) // two heartbeats at the old interval are lost
		wantAlive(t, f, a)
		wantInterval(t, a, 10)
		runJobs(t, f, 30*time.Second)
		if got := f.Node(t, a.ID).Presence; got != api.Offline {
			t.Errorf("presence after three of the shorter intervals = %s, want offline", got)
		}

		exec(`UPDATE nodes SET status = 'awaiting_approval' WHERE id = 'n1'`)
		runJobs(t, f, 0)
		wantInterval(t, a, 20)
		restartWithInterval(t, f, 10*time.Second)
		wantInterval(t, a, 10)
	})
}

func TestLargeFleetHasLongerToReconnect(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		wantInterval(t, a, 10)
		f.Exec(t, `
			WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 5000)
			INSERT INTO nodes (id, name, status, labels, created_at) SELECT 'n' || i, 'n' || i, 'active', '{}', 1 FROM n`)
		restartWithInterval(t, f, 10*time.Second)
		runJobs(t, f, 45*time.Second)
		if got := f.Node(t, a.ID).Presence; got != api.PresenceUnknown {
			t.Errorf("presence 45s after a restart = %s, want unknown", got)
		}
		runJobs(t, f, 10*time.Second)
		if got := f.Node(t, a.ID).Presence; got != api.Offline {
			t.Errorf("presence 55s after a restart = %s, want offline", got)
		}
	})
}

func TestRestartWithShorterInterval(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		restartWithInterval(t, f, time.Minute)
		a := f.Join(t, "web")
		wantInterval(t, a, 60)
		runJobs(t, f, 70*time.Second)
		if f.Node(t, a.ID).Health == nil {
			t.Error("health expired after one long interval")
		}
		for range 2 { // a second restart must not lose the old interval either
			restartWithInterval(t, f, 0)
			runJobs(t, f, time.Minute)
			wantAlive(t, f, a)
		}
		wantInterval(t, a, 10)
		runJobs(t, f, 2*time.Minute)
		restartWithInterval(t, f, 0)
		if got := f.Presence.OfflineAfter(); got != servertest.OfflineAfter {
			t.Errorf("OfflineAfter() = %v, want %v again", got, servertest.OfflineAfter)
		}
	})
}

// A node stays online while the overloaded server rejects (sheds) its heartbeats.
func TestShedHeartbeatsKeepNodeOnline(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, dead := f.Join(t, "web"), f.Join(t, "dead")
		wantInterval(t, a, 10)
		wantInterval(t, dead, 10)
		lastSeen := f.Clock.Now()
		for range 8 {
			f.Presence.RecordShed(auth.Caller{Node: a.ID, Session: a.Session, ActiveSession: a.Session.String()})
			runJobs(t, f, 10*time.Second)
		}
		wantAlive(t, f, a)
		if n := f.Node(t, a.ID); n.Presence != api.Online || n.Health == nil || !n.LastSeenAt.Equal(lastSeen) {
			t.Errorf("node is %s with health %v, last seen %v; want online with health, last seen %v",
				n.Presence, n.Health, n.LastSeenAt, lastSeen)
		}
		if got := f.Node(t, dead.ID).Presence; got != api.Offline {
			t.Errorf("presence of a silent node = %s, want offline", got)
		}
		runJobs(t, f, 20*time.Second)
		if !slices.Contains(f.EventKinds(t, a.ID), "node_offline") {
			t.Error("the node did not go offline after its last shed heartbeat")
		}
	})
}
