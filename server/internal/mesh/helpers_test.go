package mesh_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

var (
	memberSettings  = api.MeshSettings{Enabled: true}
	gatewaySettings = api.MeshSettings{Enabled: true, Gateway: true}
)

// fixture is a server with the gateway "vps" and the mesh node "home". Both are
// online and have reported a working tunnel.
type fixture struct {
	*servertest.Fleet
	t         *testing.T
	ctx       context.Context
	vps, home *servertest.Agent
	agents    []*servertest.Agent
}

func forEachBackend(t *testing.T, test func(*testing.T, *fixture)) {
	servertest.EachDB(t, func(t *testing.T, fleet *servertest.Fleet) { test(t, newFixture(t, fleet)) })
}

func newFixture(t *testing.T, fleet *servertest.Fleet) *fixture {
	f := &fixture{Fleet: fleet, t: t, ctx: servertest.Admin(t)}
	f.vps, f.home = f.addMeshNode("vps", gatewaySettings), f.addMeshNode("home", memberSettings)
	f.vps.ReportMesh(t, nil)
	return f
}

// join adds an online node that is not in the mesh.
func (f *fixture) join(name string) *servertest.Agent {
	a := f.Join(f.t, name)
	a.Heartbeat(f.t, api.HeartbeatRequest{})
	f.agents = append(f.agents, a)
	return a
}

// addMeshNode adds a node that has applied the given settings.
func (f *fixture) addMeshNode(name string, settings api.MeshSettings) *servertest.Agent {
	a := f.join(name)
	if settings.Gateway {
		a.PutIngress(f.t, api.IngressSettings{Enabled: true})
	}
	a.PutMesh(f.t, settings)
	a.ReportMesh(f.t, nil)
	return a
}

func (f *fixture) must(_ any, err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func errorOf(_ any, err error) error { return err }

func (f *fixture) wantError(err error, code api.Code, text string) {
	f.t.Helper()
	if !errors.Is(err, code) || !strings.Contains(err.Error(), text) {
		f.t.Errorf("error = %v, want %s with %q", err, code, text)
	}
}

func (f *fixture) wantEqual(name string, got, want any) {
	f.t.Helper()
	if !reflect.DeepEqual(got, want) {
		f.t.Errorf("%s = %+v, want %+v", name, got, want)
	}
}

func (f *fixture) tryPutMesh(a *servertest.Agent, settings api.MeshSettings) error {
	return errorOf(f.Mesh.PutNode(f.ctx, api.PutNodeMeshRequest{Node: a.ID, MeshSettings: settings}))
}

func (f *fixture) setRange(cidr string) error {
	return errorOf(f.Mesh.Put(f.ctx, api.PutMeshRequest{CIDR: cidr}))
}

func (f *fixture) label(a *servertest.Agent, labels api.Labels) {
	f.UpdateNode(f.t, api.UpdateNodeRequest{Node: a.ID, SetLabels: labels})
}

func (f *fixture) revoke(a *servertest.Agent) {
	f.must(f.Enroll.Revoke(f.ctx, api.RevokeNodeRequest{Node: a.ID}))
}

// setOfflineExcept advances the clock until all nodes but the given ones are offline.
func (f *fixture) setOfflineExcept(agents ...*servertest.Agent) {
	for range 2 {
		f.Clock.Advance(servertest.OfflineAfter - time.Second)
		for _, a := range agents {
			a.Heartbeat(f.t, api.HeartbeatRequest{})
		}
		f.FlushAndSweep(f.t)
	}
}

func (f *fixture) getNodeMesh(a *servertest.Agent) api.NodeMesh {
	f.t.Helper()
	res, err := f.Mesh.GetNode(f.ctx, api.NodeRequest{Node: a.ID})
	f.must(res, err)
	return res
}

func (f *fixture) summary() api.Mesh {
	f.t.Helper()
	res, err := f.Mesh.Get(f.ctx, api.MeshRequest{})
	f.must(res, err)
	return res
}

func (f *fixture) tunnels(req api.ListMeshTunnelsRequest) api.Page[api.MeshTunnel] {
	f.t.Helper()
	page, err := f.Mesh.ListTunnels(f.ctx, req)
	f.must(page, err)
	return page
}

// queryJoined returns the sorted values of a query with one text column, joined by
// commas.
func (f *fixture) queryJoined(query string, args ...any) string {
	f.t.Helper()
	var values []string
	f.must(nil, f.Store.View(f.ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(query, args...)
		if err == nil {
			values, err = store.Collect(rows, store.ScanText)
		}
		return err
	}))
	slices.Sort(values)
	return strings.Join(values, ", ")
}

// wantPeers checks the names of the WireGuard peers that a node fetches from the server.
func (f *fixture) wantPeers(a *servertest.Agent, want string) {
	f.t.Helper()
	var names []string
	for _, p := range a.FetchPeers(f.t).Peers {
		names = append(names, f.Node(f.t, p.NodeID).Name)
	}
	slices.Sort(names)
	f.wantEqual("peers of "+a.Name, strings.Join(names, " "), want)
}

// wantServed checks which nodes' routes each gateway serves, according to the table
// gateway_nodes. want has the form "GATEWAY>NODE, ...".
func (f *fixture) wantServed(want string) {
	f.t.Helper()
	f.wantEqual("served nodes", f.queryJoined(`
		SELECT g.name || '>' || n.name
		FROM gateway_nodes JOIN nodes g ON g.id = gateway_id JOIN nodes n ON n.id = node_id`), want)
}

// wantNotified calls change and checks which active nodes have a new peers cursor or
// routes cursor afterward, and that each of them was nudged.
func (f *fixture) wantNotified(wantPeers, wantRoutes string, change func()) {
	f.t.Helper()
	var peers, routes []string
	var checks []func()
	for _, a := range f.agents {
		before, _ := f.Nodes.StoredCursors(f.ctx, a.ID) // fails for a removed node
		sub := f.Hub.Subscribe(a.ID)
		checks = append(checks, func() {
			defer sub.Unsubscribe()
			after, err := f.Nodes.StoredCursors(f.ctx, a.ID)
			advanced := func(from, to *int64, names *[]string) {
				if err != nil || *cmp.Or(to, new(int64)) <= *cmp.Or(from, new(int64)) {
					return
				}
				*names = append(*names, a.Name)
				if len(sub.C()) == 0 {
					*names = append(*names, fmt.Sprintf("(%s without a nudge)", a.Name))
				}
			}
			advanced(before.Peers, after.Peers, &peers)
			advanced(before.Routes, after.Routes, &routes)
		})
	}
	change()
	for _, check := range checks {
		check()
	}
	slices.Sort(peers)
	slices.Sort(routes)
	f.wantEqual("nodes with new peers", strings.Join(peers, " "), wantPeers)
	f.wantEqual("nodes with new routes", strings.Join(routes, " "), wantRoutes)
}
