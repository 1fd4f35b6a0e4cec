package mesh_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/mesh"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func TestNodeJoinsAndLeavesTheMesh(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		a := f.join("office")
		f.wantEqual("unconfigured", f.getNodeMesh(a), api.NodeMesh{Node: "office", Presence: api.Online, Applied: true})
		f.wantNotified("", "", func() { f.wantEqual("never enabled", a.PutMesh(t, api.MeshSettings{}).Applied, true) })
		f.wantEqual("cursor", a.Heartbeat(t, api.HeartbeatRequest{}).Cursors.Peers, (*int64)(nil))

		f.wantNotified("office", "office vps", func() { a.PutMesh(t, memberSettings) })
		want := api.NodeMesh{Node: "office", Presence: api.Online, Settings: memberSettings, Address: "198.19.0.3"}
		f.wantEqual("unreported", f.getNodeMesh(a), want)
		f.wantEqual("document", a.FetchPeers(t), api.PeersDocument{
			Cursor: *a.Heartbeat(t, api.HeartbeatRequest{}).Cursors.Peers, Settings: memberSettings, Address: "198.19.0.3/20",
			Peers: []api.MeshPeer{{
				NodeID: f.vps.ID, PublicKey: servertest.MeshKey(f.vps.ID), Address: "198.19.0.1",
				Endpoint: "192.0.2.7:51820", Gateway: true, ServesNode: true,
			}},
		})
		f.wantPeers(f.vps, "home")
		f.wantNotified("vps", "", func() {
			a.ReportMesh(t, func(r *api.MeshReport) { r.Driver, r.MTU = "kernel", 1280 })
		})
		f.wantEqual("entry", f.vps.FetchPeers(t).Peers[1],
			api.MeshPeer{NodeID: a.ID, PublicKey: servertest.MeshKey(a.ID), Address: "198.19.0.3"})
		want.PublicKey, want.Applied, want.Driver, want.MTU = servertest.MeshKey(a.ID), true, "kernel", 1280
		want.Health = &api.MeshHealth{Peers: 1, Connected: 1, Ready: true, Reason: api.MeshConfigured}
		f.wantEqual("reported", f.getNodeMesh(a), want)
		f.wantNotified("", "", func() { a.PutMesh(t, memberSettings); a.ReportMesh(t, nil); f.vps.ReportMesh(t, nil) })

		f.wantNotified("office vps", "office vps", func() { a.PutMesh(t, api.MeshSettings{}) })
		f.wantPeers(a, "")
		f.wantPeers(f.vps, "home")
		f.wantServed("vps>home")
		f.wantEqual("disabled", f.getNodeMesh(a), api.NodeMesh{Node: "office", Presence: api.Online})
		wantListed := func(nodes, pending int) {
			t.Helper()
			page, err := f.Mesh.ListNodes(f.ctx, api.ListMeshNodesRequest{})
			f.must(page, err)
			filtered, err := f.Mesh.ListNodes(f.ctx, api.ListMeshNodesRequest{Pending: true})
			f.must(filtered, err)
			f.wantEqual("listed nodes", []int{len(page.Items), len(filtered.Items)}, []int{nodes, pending})
			f.wantEqual("pending nodes", f.summary().PendingNodes, pending)
		}
		wantListed(3, 2)
		failure := &api.MeshHealth{Reason: api.MeshUnavailable, Message: "cannot remove the interface"}
		a.ReportMesh(t, func(r *api.MeshReport) { r.Health = failure })
		f.wantEqual("not removed", f.getNodeMesh(a),
			api.NodeMesh{Node: "office", Presence: api.Online, Health: failure})
		f.wantEqual("events", f.Count(t, `FROM events WHERE kind = 'mesh_failed'`), 1)
		wantListed(3, 2)
		a.ReportMesh(t, nil)
		wantListed(2, 1)
		f.vps.ReportMesh(t, nil)
		wantListed(2, 0)
	})
}

func TestNodeRequirements(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		a := f.join("office")
		f.wantError(f.tryPutMesh(a, gatewaySettings), api.Conflict, "`beckon node set office --ingress`")
		f.wantError(f.tryPutMesh(a, api.MeshSettings{Enabled: true, Endpoint: "198.19.0.9"}), api.Conflict, "inside")
		a.Heartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{Capabilities: []string{api.CapabilityIngress}}})
		f.wantError(f.tryPutMesh(a, memberSettings), api.CapabilityMissing, "upgrade")
		f.Exec(t, `UPDATE nodes SET tier = 2`)
		f.wantError(f.tryPutMesh(a, memberSettings), api.TierTooLow, "tier 3")
		f.home.PutMesh(t, api.MeshSettings{})
		f.revoke(a)
		f.wantError(f.tryPutMesh(a, memberSettings), api.NodeInactive, "revoked")
		unapproved := f.JoinUnapproved(t, api.CreateJoinTokenRequest{Name: "new"}, api.JoinRequest{})
		f.wantError(f.tryPutMesh(unapproved, memberSettings), api.NodeInactive, "awaiting_approval")
	})
}

func TestMeshReadyCondition(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		for want, h := range map[string]*api.MeshHealth{
			"True Configured ":            {Ready: true},
			"False RangeConflict overlap": {Reason: api.MeshRangeConflict, Message: "overlap"},
			"Unknown NotReported the agent has not reported this recently": nil,
		} {
			f.home.Heartbeat(t, api.HeartbeatRequest{Health: &api.Health{Mesh: h}})
			c := servertest.Condition(t, f.Node(t, "home"), api.ConditionMesh)
			f.wantEqual("condition", fmt.Sprint(c.Status, " ", c.Reason, " ", c.Message), want)
		}
		before := f.Node(t, "home")
		f.home.PutMesh(t, api.MeshSettings{})
		after := f.Node(t, "home")
		f.wantEqual("mesh", []bool{before.Mesh, after.Mesh}, []bool{true, false})
		f.wantEqual("conditions without the mesh", len(after.Conditions), len(before.Conditions)-1)
	})
}

func TestPeersFollowLabels(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		berlin := api.MeshSettings{Enabled: true, Gateway: true, GatewayLabels: api.Labels{"site": "berlin"}}
		edge, office := f.addMeshNode("edge", berlin), f.addMeshNode("office", memberSettings)
		f.wantServed("vps>edge, vps>home, vps>office")
		f.wantPeers(f.home, "vps")
		f.wantPeers(edge, "vps")

		f.wantNotified("", "", func() {
			f.label(office, api.Labels{"rack": "1"})
			f.UpdateNode(t, api.UpdateNodeRequest{Node: "office", SetLabels: berlin.GatewayLabels, DryRun: true})
		})
		f.wantNotified("edge office", "edge", func() { f.label(office, berlin.GatewayLabels) })
		f.wantServed("edge>office, vps>edge, vps>home, vps>office")
		f.wantPeers(office, "edge vps")

		// Gateways with the same labels are peers, although neither serves the other.
		// They forward ACME challenges to each other.
		wantChallengePeers := func(a *servertest.Agent, want ...string) {
			t.Helper()
			f.must(nil, f.Store.View(f.ctx, func(tx *store.Tx) error {
				got, err := mesh.ChallengePeers(tx, a.ID)
				f.wantEqual("challenge peers of "+a.Name, got, want)
				return err
			}))
		}
		wantChallengePeers(edge)
		f.wantNotified("edge home vps", "edge vps", func() { f.vps.PutMesh(t, berlin) })
		f.wantServed("edge>office, vps>office")
		f.wantPeers(f.home, "")
		f.wantPeers(edge, "office vps")
		f.wantEqual("gateway serves gateway", edge.FetchPeers(t).Peers[0].ServesNode, false)
		wantChallengePeers(edge, f.vps.ID)
		wantChallengePeers(office)

		f.wantNotified("edge office vps", "edge vps", func() { f.label(office, api.Labels{"site": "paris"}) })
		f.wantServed("")
		f.wantPeers(office, "")
		f.wantNotified("edge vps", "edge vps", func() { f.vps.PutMesh(t, memberSettings) })
		f.wantPeers(edge, "")
	})
}

func TestRemovedNodeIsWithdrawnFromItsPeers(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		second, office := f.addMeshNode("second", gatewaySettings), f.addMeshNode("office", memberSettings)
		f.wantNotified("second vps", "second vps", func() { f.revoke(office) })
		f.wantPeers(f.vps, "home second")
		f.wantEqual("gateway has confirmed", f.getNodeMesh(f.vps).Applied, false)
		f.wantEqual("revoked", f.getNodeMesh(office).Settings, api.MeshSettings{})
		f.wantEqual("revoked node is in the mesh", f.Node(t, office.ID).Mesh, false)

		f.wantNotified("home vps", "vps", func() {
			f.must(f.Enroll.Leave(second.Context(t.Context()), api.LeaveRequest{}))
		})
		f.wantPeers(f.home, "vps")
		f.wantServed("vps>home")
	})
}

func TestGatewayCannotBeAssignedTooManyRoutes(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	f := newFixture(t, servertest.New(t, servertest.SQLite(t)))
	site := api.Labels{"site": "x"}
	f.vps.PutMesh(t, api.MeshSettings{Enabled: true, Gateway: true, GatewayLabels: site})
	for _, letter := range []string{"x", "y", "z"} {
		name := strings.Repeat(letter, 40)
		routes := make([]api.Route, api.MaxAppRoutes)
		for i := range routes {
			routes[i].Host = fmt.Sprintf("%d.%s.%[2]s.%[2]s.%[2]s.example.com", i, name)
		}
		def := servertest.RoutedApp("home", routes...)
		f.must(f.Apps.Deploy(f.ctx, api.DeployAppRequest{App: name, AppDefinition: def}))
	}
	f.wantError(f.tryPutMesh(f.vps, gatewaySettings), api.TooLarge, "3000 routes")
	f.wantError(errorOf(f.Enroll.UpdateNode(f.ctx, api.UpdateNodeRequest{Node: "home", SetLabels: site})),
		api.TooLarge, "3000 routes")
	f.wantServed("")
}

func TestAddressAllocationAndRangeChanges(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.wantNotified("", "", func() { f.must(nil, f.setRange(api.DefaultMeshCIDR)) })
		f.join("outside")
		f.wantNotified("home vps", "", func() { f.must(nil, f.setRange("198.19.0.0/29")) })
		f.wantEqual("address", f.home.FetchPeers(t).Address, "198.19.0.1/29")
		f.wantEqual("health in the old range", f.getNodeMesh(f.home).Health, (*api.MeshHealth)(nil))

		var addresses []string
		for range 5 {
			f.home.PutMesh(t, api.MeshSettings{})
			addresses = append(addresses, strings.TrimPrefix(f.home.PutMesh(t, memberSettings).Address, "198.19.0"))
		}
		f.wantEqual("addresses", addresses, []string{".3", ".4", ".5", ".6", ".1"})
		for i := range 4 {
			f.addMeshNode(fmt.Sprint("n", i), memberSettings)
		}
		extra := f.join("extra")
		f.wantError(f.tryPutMesh(extra, memberSettings), api.Conflict, "all 6 addresses")

		f.must(nil, f.setRange("10.0.0.0/24"))
		extra.PutMesh(t, api.MeshSettings{Enabled: true, Endpoint: "10.1.0.1"})
		f.wantError(f.setRange("10.2.0.0/29"), api.Conflict, "has room for 6 nodes, but the mesh has 7")
		f.wantError(f.setRange("10.1.0.0/24"), api.Conflict, "endpoint 10.1.0.1 of node extra")
		f.wantError(f.setRange("8.8.8.0/24"), api.Invalid, "must be within")
		f.wantEqual("range", f.summary().CIDR, "10.0.0.0/24")
		f.wantEqual("address", f.getNodeMesh(extra).Address, "10.0.0.7")
	})
}

func (f *fixture) simulateRestore() {
	f.must(nil, f.Store.Update(f.ctx, func(tx *store.Tx) error {
		return errors.Join(fleetpause.Set(tx), controller.PauseAfterRestore(tx))
	}))
}

func TestRestoreReportsAddressAndPeerDifferences(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		want := func(edit func(*api.MeshReport), reason string) {
			t.Helper()
			f.home.ReportMesh(t, edit)
			diff, err := f.Controller.ListDifferences(f.ctx, api.ListDifferencesRequest{})
			f.must(diff, err)
			got := ""
			for _, d := range diff.Items {
				got += d.Reason
			}
			f.wantEqual("difference", got, reason)
			f.wantEqual("applied", f.getNodeMesh(f.home).Applied, reason == "")
		}
		f.simulateRestore()
		want(nil, "")
		want(func(r *api.MeshReport) { r.Address = "10.0.0.2/24" },
			"the mesh address is 10.0.0.2/24, but will be 198.19.0.2/20")
		want(func(r *api.MeshReport) { r.Peers = nil }, "the mesh peers will change: 1 added, 0 removed")
		f.vps.PutMesh(t, api.MeshSettings{})
		f.vps.ReportMesh(t, nil)
		want(func(r *api.MeshReport) { r.Peers = []api.MeshPeerStatus{{NodeID: f.vps.ID}} },
			"the mesh peers will change: 0 added, 1 removed")
		f.must(f.Controller.ResumeFleet(f.ctx, api.ResumeFleetRequest{}))
		want(nil, "")
	})
}

func TestRestorePausesMeshChanges(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		office, earlier, unrelated := f.join("office"), f.join("earlier"), f.join("unrelated")
		f.join("outside")
		f.revoke(earlier)
		f.Clock.Advance(time.Second)
		before := f.home.FetchPeers(t).Cursor
		f.simulateRestore()
		f.wantEqual("restored", f.summary(),
			api.Mesh{CIDR: api.DefaultMeshCIDR, Nodes: 2, Gateways: 1, Tunnels: 1, PendingNodes: 2, Paused: true})
		for a, before := range map[*servertest.Agent]int64{f.home: before, office: 0} {
			if d := a.FetchPeers(t); !d.Paused || d.Cursor <= before || len(d.RevokedNodes) > 0 {
				t.Errorf("document of %s = %+v, want it paused with a cursor after %d", a.Name, d, before)
			}
		}
		joinedMesh := func(r *api.MeshReport) { r.Settings = memberSettings } // after the backup
		f.wantNotified("office", "", func() { office.ReportMesh(t, joinedMesh) })
		f.wantNotified("", "", func() { office.ReportMesh(t, joinedMesh) })
		f.wantNotified("home office vps", "", func() { f.revoke(unrelated) })
		office.ReportIngress(t, api.IngressReport{Settings: api.IngressSettings{Enabled: true}})
		first, err := f.Controller.ListDifferences(f.ctx,
			api.ListDifferencesRequest{PageRequest: api.PageRequest{Limit: 1}})
		f.must(first, err)
		diff, err := f.Controller.ListDifferences(f.ctx,
			api.ListDifferencesRequest{PageRequest: api.PageRequest{After: first.Next}})
		f.must(diff, err)
		f.wantEqual("differences after the ingress difference", diff.Items, []api.Difference{{
			NodeID: office.ID, Node: "office", Mesh: true,
			NodeApp: api.NodeApp{Action: api.PlacementUpdate, Reason: "the mesh is enabled, but will be disabled"},
		}})

		// The server has no record that office is a peer of the gateway.
		f.wantNotified("home vps", "", func() { f.revoke(office) })
		f.wantEqual("revoked nodes", f.vps.FetchPeers(t).RevokedNodes, []string{office.ID, unrelated.ID})
		f.wantNotified("home outside vps", "home outside vps", func() {
			f.must(f.Controller.ResumeFleet(f.ctx, api.ResumeFleetRequest{}))
		})
		if d := f.vps.FetchPeers(t); d.Paused || d.RevokedNodes != nil {
			t.Errorf("document after resuming = %+v, want it not paused", d)
		}
	})
}

// PostgreSQL runs transactions concurrently, each on its own snapshot.
func TestConcurrentChangesSeeEachOther(t *testing.T) {
	first, second := servertest.Pair(t)
	f := newFixture(t, first)
	f.vps.PutMesh(t, memberSettings)
	office, site := f.addMeshNode("office", memberSettings), api.Labels{"site": "x"}
	// overlap runs fn in a transaction on the first server. After the transaction has
	// taken its snapshot, the second server commits new mesh settings for vps.
	overlap := func(settings api.MeshSettings, fn func(*store.Tx) error) {
		commit := sync.OnceFunc(func() { f.vps.WithServer(second).PutMesh(t, settings) })
		f.must(nil, f.Store.Update(f.ctx, func(tx *store.Tx) error {
			if _, err := node.Find(tx, "vps"); err != nil {
				return err
			}
			commit()
			return fn(tx)
		}))
	}

	overlap(api.MeshSettings{Enabled: true, Gateway: true, GatewayLabels: site}, func(tx *store.Tx) error {
		if _, err := tx.Exec(`UPDATE nodes SET labels = $2 WHERE id = $1`, office.ID, store.JSON(site)); err != nil {
			return err
		}
		return f.Mesh.NodeRelabeled(tx, node.Row{ID: office.ID}, node.Row{ID: office.ID, Labels: site})
	})
	f.wantServed("vps>office")

	// A change to a node's routes must see a gateway that has no key yet.
	f.vps.PutMesh(t, api.MeshSettings{})
	f.vps.ReportMesh(t, nil)
	var gateways int
	overlap(gatewaySettings, func(tx *store.Tx) error {
		if _, err := tx.Exec(`UPDATE nodes SET mesh_routes_digest = 'x' WHERE id = $1`, f.home.ID); err != nil {
			return err
		}
		return tx.QueryRow(`SELECT COUNT(*) FROM gateway_nodes WHERE node_id = $1`, f.home.ID).Scan(&gateways)
	})
	f.wantEqual("gateways of home", gateways, 1)
}
