package heartbeat_test

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestHeartbeatAndNudgeDoNotUseDatabase(t *testing.T) {
	t.Parallel()
	f := servertest.New(t, servertest.SQLite(t))
	f.Store.VerifyCacheHits(false)
	a := f.Join(t, "web")
	caller := auth.Caller{Node: a.ID}
	heartbeat := func() api.HeartbeatResponse {
		t.Helper()
		if _, err := f.Nodes.Authorize(t.Context(), caller); err != nil {
			t.Fatal(err)
		}
		res, err := f.Heartbeats.Heartbeat(auth.WithCaller(t.Context(), caller), api.HeartbeatRequest{})
		if err != nil {
			t.Fatal(err)
		}
		return res
	}
	before := *heartbeat().Cursors.Commands
	a.SendStop(t)
	if err := f.Store.Close(); err != nil {
		t.Fatal(err)
	}
	if got := *heartbeat().Cursors.Commands; got != before+1 {
		t.Errorf("commands cursor = %d, want %d", got, before+1)
	}
	if f.Heartbeats.CursorsJSON(t.Context(), caller.Node) == nil {
		t.Error("CursorsJSON() = nil, want the cursors")
	}
}
