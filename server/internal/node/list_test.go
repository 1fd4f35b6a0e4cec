package node_test

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestWaitingOnDescribesPresence(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a := f.Join(t, "web")
	c := a.SendStop(t)
	check := func(want string) {
		t.Helper()
		if got := f.CommandStatus(t, c.ID).WaitingOn; got != want {
			t.Errorf("WaitingOn = %q, want %q", got, want)
		}
	}
	check("node web, not seen yet")
	a.Heartbeat(t, api.HeartbeatRequest{})
	check("node web, online")
	f.Clock.Advance(servertest.OfflineAfter)
	check("node web, offline, last seen 2026-11-30T12:00:00Z")
	check("node web, offline, last seen " + f.Clock.Now().Add(-servertest.OfflineAfter).Format(time.RFC3339))
}
