package mesh_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// insertNodes adds n mesh nodes directly to the database, with IDs, keys and
// addresses that are at least as long as real ones. It adds no rows to the
// gateway_nodes table.
func (f *fixture) insertNodes(n int, settings api.MeshSettings) {
	first := 100000 + f.Count(f.t, `FROM nodes`)
	f.Exec(f.t, fmt.Sprintf(`WITH RECURSIVE n (i) AS (SELECT %d UNION ALL SELECT i + 1 FROM n WHERE i < %d)
		INSERT INTO nodes (id, name, status, labels, created_at, mesh)
		SELECT 'node_%s' || i, 'bulk-' || i, 'active', '{}', 0, TRUE FROM n`,
		first, first+n-1, strings.Repeat("f", 30)))
	f.Exec(f.t, `INSERT INTO node_mesh (node_id, settings, gateway, address, public_key)
		SELECT id, $1, $2, 'addr' || name, 'key' || id FROM nodes
		WHERE mesh AND id NOT IN (SELECT node_id FROM node_mesh)`, store.JSON(settings), settings.Gateway)
}

func TestAddingANodeUpdatesOnlyItsPeers(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.addMeshNode("edge", api.MeshSettings{Enabled: true, Gateway: true, GatewayLabels: api.Labels{"site": "x"}})
		f.insertNodes(997, memberSettings)
		a := f.join("new")
		f.wantEqual("nodes", f.summary().Nodes, 1000)
		f.Exec(t, `UPDATE nodes SET peers_cursor = 0, routes_cursor = 0`)
		a.PutMesh(t, memberSettings)
		a.ReportMesh(t, nil)
		f.wantEqual("updated nodes",
			f.queryJoined(`SELECT name FROM nodes WHERE peers_cursor + routes_cursor > 0`), "new, vps")
		f.wantPeers(a, "vps")
		f.wantEqual("peers of the gateway", len(f.vps.FetchPeers(t).Peers), 1000)
	})
}

func TestMeshAtMaximumSize(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	f := newFixture(t, servertest.New(t, servertest.SQLite(t)))
	label := strings.Repeat("a", 60) + "."
	large := api.MeshSettings{Enabled: true, Endpoint: (label + label + "example")[:api.MaxMeshEndpoint]}
	f.must(nil, large.Validate())
	f.insertNodes(api.MaxMeshNodes-2-(api.MaxMeshGateways-1), large)
	large.Gateway, large.GatewayLabels = true, api.Labels{"site": "x"}
	f.insertNodes(api.MaxMeshGateways-1, large)
	f.wantError(f.tryPutMesh(f.join("extra"), memberSettings), api.Conflict, "maximum of 2500 nodes")
	f.home.PutIngress(t, api.IngressSettings{Enabled: true})
	f.wantError(f.tryPutMesh(f.home, gatewaySettings), api.Conflict, "maximum of 32 gateways")

	wantFits := func(name string, v any) {
		t.Helper()
		if data, err := json.Marshal(v); err != nil || len(data) > api.MaxBody {
			t.Errorf("the %s has %d bytes (%v), want it to fit api.MaxBody", name, len(data), err)
		}
	}
	e, err := f.Mesh.Fetch(f.vps.Context(t.Context()), api.DocumentRequest{})
	f.must(e, err)
	wantFits("document", e)
	f.vps.ReportMesh(t, func(r *api.MeshReport) {
		unreachable(api.PeerNoPublicEndpoint)(r)
		for i := range r.Peers {
			r.Peers[i].Message = strings.Repeat("x", api.MaxPeerMessage)
			r.Peers[i].Endpoint = "[" + strings.Repeat("ffff:", 7) + "ffff]:65535"
		}
		wantFits("report", r)
	})
	f.wantEqual("unreachable tunnels", f.summary().UnreachableTunnels, api.MaxMeshNodes-1)
	f.wantEqual("events", f.Count(t, `FROM events WHERE kind = 'mesh_peers_unreachable'`), 1)
}
