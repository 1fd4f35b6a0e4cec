package node_test

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/scheduler"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func TestSchedulerNodes(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		list := func(ids ...string) (nodes []scheduler.Node) {
			t.Helper()
			err := f.Store.View(t.Context(), func(tx *store.Tx) (err error) {
				nodes, err = f.Nodes.SchedulerNodes(tx, ids...)
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
			return nodes
		}
		a, keyless := f.Join(t, "web"), f.Join(t, "db")
		f.Token(t, api.CreateJoinTokenRequest{Name: "pending"})
		f.Exec(t, `UPDATE node_keys SET encryption_key = '' WHERE node_id = $1`, keyless.ID)
		if got := list(); len(got) != 2 || got[0].Name != "db" || got[0].Online || got[0].HasEncryptionKey {
			t.Errorf("nodes = %+v, want db (not online, no key) and web", got)
		}

		a.Heartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{}, Health: &api.Health{}})
		if n := list(a.ID)[0]; !n.Online || n.Health == nil || n.Hello == nil || n.MemBytes == 0 || !n.HasEncryptionKey {
			t.Errorf("after a heartbeat: node = %+v, want its live state", n)
		}
		f.FlushAndSweep(t)
		f.Clock.Advance(time.Hour)
		if n := list(a.ID)[0]; n.Health != nil {
			t.Errorf("expired health = %+v, want nil", n.Health)
		}

		// Server downtime does not count toward the node's time offline.
		f = f.Restarted()
		if n := list(a.ID)[0]; !n.Online || n.OfflineFor != 0 {
			t.Errorf("after a restart: node = %+v, want it online", n)
		}
		f.Clock.Advance(servertest.OfflineAfter)
		if n := list(a.ID)[0]; n.Online || n.OfflineFor != servertest.OfflineAfter {
			t.Errorf("after the grace period: node = %+v, want it offline since the restart", n)
		}
	})
}
