package presence_test

import (
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestPresence(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		check := func(desc string, want api.Presence) {
			t.Helper()
			f.FlushAndSweep(t)
			if got := f.Node(t, a.ID).Presence; got != want {
				t.Errorf("%s: presence = %s, want %s", desc, got, want)
			}
		}
		check("never seen", api.PresenceUnknown)
		f.Clock.Advance(servertest.OfflineAfter)
		check("never seen, after the timeout", api.PresenceUnknown)
		a.Heartbeat(t, api.HeartbeatRequest{})
		check("after a heartbeat", api.Online)
		f.Clock.Advance(servertest.OfflineAfter - time.Millisecond)
		check("just before the timeout", api.Online)
		f.Clock.Advance(time.Millisecond)
		check("at the timeout", api.Offline)
		f.Clock.Advance(time.Millisecond)
		check("after the timeout", api.Offline)
		a.Heartbeat(t, api.HeartbeatRequest{})
		check("reconnected", api.Online)
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: a.ID}); err != nil {
			t.Fatal(err)
		}
		check("revoked", api.PresenceUnknown)
		var presence []string
		for _, kind := range f.EventKinds(t, a.ID) {
			if kind == "node_online" || kind == "node_offline" {
				presence = append(presence, kind)
			}
		}
		if want := []string{"node_online", "node_offline", "node_online"}; !slices.Equal(presence, want) {
			t.Errorf("events = %v, want %v", presence, want)
		}
	})
}

// Heartbeats missed while the server was down do not make a node offline.
func TestGracePeriodAfterServerStart(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		alive, dead, offline := f.Join(t, "alive"), f.Join(t, "dead"), f.Join(t, "offline")
		offline.Heartbeat(t, api.HeartbeatRequest{})
		f.FlushAndSweep(t)
		for range 2 {
			f.Clock.Advance(servertest.OfflineAfter)
			f.FlushAndSweep(t)
		}
		alive.Heartbeat(t, api.HeartbeatRequest{})
		dead.Heartbeat(t, api.HeartbeatRequest{})
		f.FlushAndSweep(t)
		f.Clock.Advance(time.Minute)

		f = f.Restarted()
		f.FlushAndSweep(t)
		for a, want := range map[*servertest.Agent]api.Presence{
			alive: api.PresenceUnknown, dead: api.PresenceUnknown, offline: api.Offline,
		} {
			if got := f.Node(t, a.ID).Presence; got != want {
				t.Errorf("%s: presence = %s, want %s", a.Name, got, want)
			}
		}
		alive.WithServer(f).Heartbeat(t, api.HeartbeatRequest{})
		f.Clock.Advance(servertest.OfflineAfter)
		alive.WithServer(f).Heartbeat(t, api.HeartbeatRequest{})
		f.FlushAndSweep(t)
		for a, want := range map[*servertest.Agent]api.Presence{
			alive: api.Online, dead: api.Offline, offline: api.Offline,
		} {
			if got := f.Node(t, a.ID).Presence; got != want {
				t.Errorf("%s after the grace period: presence = %s, want %s", a.Name, got, want)
			}
		}
		if n := f.Count(t, `FROM events WHERE kind = 'node_offline' AND node_id = $1`, alive.ID); n != 0 {
			t.Errorf("got %d node_offline events for a live node, want 0", n)
		}
	})
}

// After a clock jump, old timestamps show neither that a node is online nor
// that it is offline.
func TestGracePeriodAfterClockJump(t *testing.T) {
	for name, offset := range map[string]time.Duration{"back": -24 * time.Hour, "forward": 24 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
				alive, dead := f.Join(t, "alive"), f.Join(t, "dead")
				for range 3 { // get past the startup grace period
					f.Clock.Advance(servertest.OfflineAfter)
					f.FlushAndSweep(t)
				}
				for _, a := range []*servertest.Agent{alive, dead} {
					a.Heartbeat(t, api.HeartbeatRequest{})
				}
				f.FlushAndSweep(t)
				f.Clock.Advance(offset)
				f.FlushAndSweep(t)
				if got := f.Node(t, dead.ID).Presence; got != api.PresenceUnknown {
					t.Errorf("presence after the jump = %s, want unknown", got)
				}
				for range 4 {
					f.Clock.Advance(api.HeartbeatInterval)
					alive.Heartbeat(t, api.HeartbeatRequest{})
					f.FlushAndSweep(t)
				}
				a, b := f.Node(t, alive.ID).Presence, f.Node(t, dead.ID).Presence
				if a != api.Online || b != api.Offline {
					t.Errorf("presence = %s with heartbeats, %s without; want online, offline", a, b)
				}
				if n := f.Count(t, `FROM nodes WHERE online`); n != 1 {
					t.Errorf("%d nodes are stored as online, want 1", n)
				}
				if n := f.Count(t, `FROM events WHERE kind = 'node_offline'`); n != 1 {
					t.Errorf("got %d node_offline events, want 1", n)
				}
			})
		})
	}
}

func TestFlushStoresEachHeartbeatOnce(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		a.Heartbeat(t, api.HeartbeatRequest{})
		if n := f.Count(t, `FROM nodes WHERE seen_at > 0`); n != 0 {
			t.Error("heartbeat was stored before Flush")
		}
		f.FlushAndSweep(t)
		stored := func() int {
			return f.Count(t, `FROM nodes WHERE id = $1 AND seen_at = $2 AND cpu_cores = 8
				AND mem_bytes > 0 AND disk_bytes > 0 AND agent_version = '1.2.3' AND online`,
				a.ID, f.Clock.Now().UnixMilli())
		}
		if stored() != 1 {
			t.Error("Flush did not store the heartbeat")
		}
		f.Exec(t, `UPDATE nodes SET cpu_cores = 9`)
		f.FlushAndSweep(t)
		if stored() != 0 {
			t.Error("Flush stored the same heartbeat twice")
		}
		a.Heartbeat(t, api.HeartbeatRequest{})
		f.FlushAndSweep(t)
		if stored() != 1 {
			t.Error("Flush did not store the second heartbeat")
		}
		if n := f.Count(t, `FROM events WHERE kind = 'node_online'`); n != 1 {
			t.Errorf("got %d node_online events, want 1", n)
		}
	})
}

// A heartbeat that races with revocation must not bring the node online.
func TestFlushDoesNotMarkRevokedNodeOnline(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		if _, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: a.ID}); err != nil {
			t.Fatal(err)
		}
		_, err := a.TryHeartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{}})
		servertest.WantCode(t, "Heartbeat", err, api.NodeRevoked)
		f.FlushAndSweep(t)
		if n := f.Node(t, a.ID); n.Status != api.StatusRevoked || n.Presence != api.PresenceUnknown || n.Hello != nil {
			t.Errorf("node = %+v, want revoked with unknown presence and no hello", n)
		}
		if n := f.Count(t, `FROM events WHERE kind = 'node_online'`); n != 0 {
			t.Error("recorded node_online for a revoked node")
		}
	})
}
