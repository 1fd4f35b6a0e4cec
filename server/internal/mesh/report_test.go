package mesh_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func withKey(key string) func(*api.MeshReport) { return func(r *api.MeshReport) { r.PublicKey = key } }

// unreachable makes a report list all of its peers as unreachable.
func unreachable(reason api.PeerReason) func(*api.MeshReport) {
	return func(r *api.MeshReport) {
		for i := range r.Peers {
			r.Peers[i].State, r.Peers[i].Reason, r.Peers[i].Message = api.PeerUnreachable, reason, "details"
		}
	}
}

func TestKeysAreUnique(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		office, key := f.addMeshNode("office", memberSettings), servertest.MeshKey(f.home.ID)
		f.wantNotified("", "", func() {
			f.wantError(office.TryReportMesh(t, withKey(key)), api.Conflict, "generate a new key")
			f.home.ReportMesh(t, withKey(""))
		})
		f.wantEqual("key", f.getNodeMesh(f.home).PublicKey, key)

		// A node outside the mesh cannot reserve a key, or become a peer.
		outside, next := f.join("outside"), servertest.MeshKey("next")
		outside.ReportMesh(t, func(r *api.MeshReport) { r.Settings, r.PublicKey = gatewaySettings, next })
		f.wantNotified("vps", "", func() { office.ReportMesh(t, withKey(next)) })
		f.wantPeers(f.home, "vps")

		// A key is in use until its node has confirmed that it left, or is revoked.
		f.home.PutMesh(t, api.MeshSettings{})
		f.wantError(office.TryReportMesh(t, withKey(key)), api.Conflict, "another node")
		f.home.ReportMesh(t, nil)
		office.ReportMesh(t, withKey(key))
		f.revoke(office)
		f.vps.ReportMesh(t, withKey(key))
	})
}

func TestEndpoints(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		for _, tt := range []struct{ local, client, want string }{
			{"203.0.113.1", "198.51.100.1", "203.0.113.1:51820"},
			{"10.0.0.5", "198.51.100.1", "198.51.100.1:51820"},
			{"100.64.0.5", "2001:db8::1", "[2001:db8::1]:51820"},
			{"10.0.0.5", "192.168.0.1", "10.0.0.5:51820"},
			{"10.0.0.6", "127.0.0.1", "10.0.0.6:51820"},
			{"example.com", "::ffff:198.51.100.2", "198.51.100.2:51820"},
			{"127.0.0.1", "", "198.51.100.2:51820"}, // the last known one
		} {
			ctx := auth.WithCaller(t.Context(), auth.Caller{Node: f.vps.ID, Address: tt.client})
			f.must(f.Mesh.Report(ctx, api.MeshReport{Settings: gatewaySettings, LocalAddress: tt.local}))
			f.wantEqual(fmt.Sprintf("endpoint for %+v", tt), f.home.FetchPeers(t).Peers[0].Endpoint, tt.want)
		}
		f.wantNotified("", "", func() {
			f.home.ReportMesh(t, func(r *api.MeshReport) { r.LocalAddress = "203.0.113.2" })
		})
		for want, settings := range map[string]api.MeshSettings{
			"":                 {Enabled: true, ListenPort: 7},
			"home.test:51820":  {Enabled: true, Endpoint: "home.test"},
			"home.test:7":      {Enabled: true, Endpoint: "home.test", ListenPort: 7},
			"[2001:db8::2]:99": {Enabled: true, Endpoint: "[2001:db8::2]:99", ListenPort: 7},
		} {
			f.wantEqual("endpoint", f.home.PutMesh(t, settings).Endpoint, want)
			f.wantEqual("endpoint of the peer", f.vps.FetchPeers(t).Peers[0].Endpoint, want)
		}
	})
}

func TestKeyAndEndpointChangesAreRateLimited(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.vps.PutMesh(t, gatewaySettings) // resets the limit
		changeKey := func(i int) error { return f.vps.TryReportMesh(t, withKey(servertest.MeshKey(fmt.Sprint(i)))) }
		for i := range 10 {
			f.must(nil, changeKey(i))
		}
		move := func(r *api.MeshReport) { r.PublicKey, r.LocalAddress, r.MTU = "", "203.0.113.1", 1000 }
		f.wantNotified("", "", func() {
			f.wantError(changeKey(10), api.Overloaded, "too often")
			f.vps.ReportMesh(t, move)
		})
		f.wantEqual("the rest of the report", f.getNodeMesh(f.vps).MTU, 1000)
		f.Clock.Advance(5 * time.Minute)
		f.wantNotified("home", "", func() { f.vps.ReportMesh(t, move) })
		f.wantError(changeKey(10), api.Overloaded, "too often")
	})
}

func TestReportsAreSanitized(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		office := f.addMeshNode("office", memberSettings)
		f.vps.ReportMesh(t, nil)
		hostile := "\x1b[31m\x00a\nb" + strings.Repeat("x", 2*api.MaxMessage)
		f.home.ReportMesh(t, func(r *api.MeshReport) {
			r.Health = &api.MeshHealth{Peers: -1, Connected: 9, Reason: api.MeshReason(hostile), Message: hostile}
			r.Driver, r.MTU = hostile, -1
			r.Peers = []api.MeshPeerStatus{
				{NodeID: f.vps.ID, State: api.PeerUnreachable, Message: hostile, Endpoint: "[::1%" + hostile + "]:1"},
				{NodeID: f.vps.ID, State: "hostile"},
				{NodeID: office.ID, State: api.PeerUnreachable},
			}
		})
		clean := func(limit int) string { return api.Truncate("a b"+strings.Repeat("x", limit), limit) }
		got := f.getNodeMesh(f.home)
		f.wantEqual("health", got.Health,
			&api.MeshHealth{Reason: api.MeshReason(clean(40)), Message: clean(api.MaxMessage)})
		f.wantEqual("driver and MTU", []any{got.Driver, got.MTU}, []any{clean(40), 0})
		f.wantEqual("stored status", f.queryJoined(`SELECT peer_status FROM node_mesh WHERE node_id = $1`, f.home.ID),
			fmt.Sprintf(`{%q:{"state":"unreachable","reason":"NoHandshake","message":%q,"since":%d}}`,
				f.vps.ID, clean(api.MaxPeerMessage), f.Clock.Now().UnixMilli()))
		f.wantEqual("other tunnel",
			f.tunnels(api.ListMeshTunnelsRequest{Node: "office"}).Items[0].State, api.PeerConnected)
	})
}

func TestEvents(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.addMeshNode("office", memberSettings)
		wantEvents := func(want string) {
			t.Helper()
			f.wantEqual("events",
				f.queryJoined(`SELECT kind || ': ' || message FROM events WHERE kind LIKE 'mesh%'`), want)
			f.Exec(t, `DELETE FROM events`)
		}
		wantEvents("mesh_configured: enabled, mesh_configured: enabled, mesh_configured: enabled as a gateway")
		failed := func(r *api.MeshReport) { r.Health = &api.MeshHealth{Reason: api.MeshPortInUse, Message: "busy"} }
		for range 2 {
			f.vps.ReportMesh(t, unreachable(api.PeerNoHandshake))
			f.home.ReportMesh(t, func(r *api.MeshReport) { failed(r); unreachable(api.PeerNoHandshake)(r) })
		}
		wantEvents("mesh_failed: busy, mesh_peers_unreachable: home, office")
		f.vps.ReportMesh(t, nil)
		f.home.ReportMesh(t, nil)
		wantEvents("mesh_peers_recovered: home, office")

		// A node that has reached its hourly event limit causes no more events.
		f.Exec(t, `WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1000)
			INSERT INTO events (id, at, kind, node_id, app_id, subject, message, app)
			SELECT 'evt_' || i, $2, 'flood', $1, '', '', '', '' FROM n`, f.vps.ID, f.Clock.Now().UnixMilli())
		f.vps.ReportMesh(t, func(r *api.MeshReport) { failed(r); unreachable(api.PeerNoHandshake)(r) })
		wantEvents("")
	})
}

func TestTunnelStatus(t *testing.T) {
	type edit = func(*api.MeshReport)
	noHandshake := unreachable(api.PeerNoHandshake)
	noPeers := func(r *api.MeshReport) { r.Peers = nil }
	conflict := func(r *api.MeshReport) {
		r.Health = &api.MeshHealth{Reason: api.MeshRangeConflict, Message: "overlap"}
	}
	tests := []struct {
		name, offline string
		vps, home     edit
		want          string // prefix of the state, reason and message
	}{
		{"working", "", nil, nil, "connected  "},
		{"gateway has not reported", "", noPeers, nil, "connecting  "},
		{"probes succeed", "", nil, noHandshake, "connected  "},
		{
			"UDP blocked", "", noHandshake, noHandshake,
			"unreachable NoHandshake no WireGuard handshake; check that firewalls allow UDP from " +
				"home to 192.0.2.7:51820",
		},
		{
			"cause reported by the node", "", noHandshake, unreachable(api.PeerDNSFailed),
			"unreachable DNSFailed home cannot resolve the endpoint 192.0.2.7:51820 of vps (details)",
		},
		{
			"probes fail", "", unreachable(api.PeerProbeFailed), nil,
			"unreachable ProbeFailed requests from vps to home fail (details); " +
				"the network path may have just failed (UDP blocked or node down)",
		},
		{"unknown reason", "", unreachable("New"), nil, "unreachable New vps cannot reach home (details)"},
		{"not ready", "", noHandshake, conflict, "unreachable NotReady the mesh is not ready on home: overlap"},
		{"agent stopped", "home", nil, conflict, "connected  "},
		{"node down", "home", noHandshake, nil, "unreachable NoHandshake home is offline"},
		{"gateway down", "vps", nil, noHandshake, "unreachable NoHandshake vps is offline"},
		{"both offline", "home vps", nil, nil, "connected  both nodes are offline"},
	}
	forEachBackend(t, func(t *testing.T, f *fixture) {
		want := func(name, prefix string) {
			t.Helper()
			item := f.tunnels(api.ListMeshTunnelsRequest{Node: "home"}).Items[0]
			got := fmt.Sprint(item.State, " ", item.Reason, " ", item.Message)
			if !strings.HasPrefix(got, prefix) || strings.HasSuffix(prefix, " ") && got != prefix {
				t.Errorf("%s: tunnel = %q, want %q", name, got, prefix)
			}
		}
		for _, tt := range tests {
			f.vps.ReportMesh(t, tt.vps)
			f.home.ReportMesh(t, tt.home)
			if tt.offline != "" {
				f.setOfflineExcept(map[string][]*servertest.Agent{"home": {f.vps}, "vps": {f.home}}[tt.offline]...)
			}
			want(tt.name, tt.want)
		}

		f.setOfflineExcept(f.vps, f.home)
		ctx := auth.WithCaller(t.Context(), auth.Caller{Node: f.vps.ID, Address: "10.0.0.5"})
		f.must(f.Mesh.Report(ctx, api.MeshReport{Settings: gatewaySettings, LocalAddress: "10.0.0.5"}))
		f.home.ReportMesh(t, noHandshake)
		want("both behind NAT", "unreachable NoPublicEndpoint neither node has a public endpoint")

		f.home.PutMesh(t, api.MeshSettings{})
		f.home.ReportMesh(t, nil)
		f.home.PutMesh(t, memberSettings)
		want("no key", "connecting  waiting for home")
		f.setOfflineExcept(f.vps)
		want("offline without a key", "unreachable NotReady home is offline and has not set up")
	})
}

func TestListTunnels(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.addMeshNode("second", gatewaySettings)
		f.addMeshNode("edge", api.MeshSettings{Enabled: true, Gateway: true, GatewayLabels: api.Labels{"site": "x"}})
		since := f.Clock.Now()
		for range 2 {
			f.vps.ReportMesh(t, func(r *api.MeshReport) { r.Peers[0].Endpoint = "198.51.100.1:4000" })
			f.Clock.Advance(time.Second)
		}
		wantPairs := func(req api.ListMeshTunnelsRequest, want string) {
			t.Helper()
			var got []string
			for req.Limit = 2; len(got) == 0 || req.After != ""; {
				page := f.tunnels(req)
				got, req.After = append(got, "|"), page.Next
				for _, item := range page.Items {
					got = append(got, item.Gateway+">"+item.Node)
				}
			}
			f.wantEqual("tunnels", strings.Join(got[1:], " "), want)
		}
		wantPairs(api.ListMeshTunnelsRequest{}, "second>edge second>home | second>vps vps>edge | vps>home")
		wantPairs(api.ListMeshTunnelsRequest{Node: "home"}, "second>home vps>home")
		wantPairs(api.ListMeshTunnelsRequest{Node: "vps"}, "second>vps vps>edge | vps>home")
		wantPairs(api.ListMeshTunnelsRequest{Node: f.join("outside").ID}, "")
		wantPairs(api.ListMeshTunnelsRequest{State: api.PeerConnecting}, "second>edge")
		f.wantError(errorOf(f.Mesh.ListTunnels(f.ctx, api.ListMeshTunnelsRequest{Node: "x"})), api.NotFound, "x")
		f.wantEqual("tunnel", f.tunnels(api.ListMeshTunnelsRequest{Node: "home"}).Items[1], api.MeshTunnel{
			Gateway: "vps", Node: "home", State: api.PeerConnected, Endpoint: "198.51.100.1:4000", Since: &since,
		})
		f.wantEqual("summary", f.summary(), api.Mesh{
			CIDR: api.DefaultMeshCIDR, Nodes: 4, ReadyNodes: 4, Gateways: 3,
			Tunnels: 5, ConnectedTunnels: 4, PendingNodes: 2,
		})
		page, err := f.Mesh.ListNodes(f.ctx,
			api.ListMeshNodesRequest{PageRequest: api.PageRequest{After: "edge", Limit: 1}})
		f.must(page, err)
		f.wantEqual("page of nodes", page,
			api.Page[api.NodeMesh]{Items: []api.NodeMesh{f.getNodeMesh(f.home)}, Next: "home"})
	})
}
