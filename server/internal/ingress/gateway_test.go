package ingress_test

import (
	"database/sql"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/ingress"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

var (
	memberSettings  = api.MeshSettings{Enabled: true}
	gatewaySettings = api.MeshSettings{Enabled: true, Gateway: true}
	// A gateway with these settings serves node b, which has the label site=x, but not
	// node c.
	siteGateway = api.MeshSettings{Enabled: true, Gateway: true, GatewayLabels: api.Labels{"site": "x"}}
	plainRoute  = api.Route{Host: host, TLS: api.TLSNone}
)

// eachMesh is like forEachBackend, but a is a gateway that serves the mesh nodes b and c.
// Node c has no labels.
func eachMesh(t *testing.T, test func(*testing.T, *fixture)) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.c = f.Join(t, "c")
		f.c.Heartbeat(t, api.HeartbeatRequest{})
		f.FlushAndSweep(t)
		f.a.PutMesh(t, gatewaySettings)
		f.b.PutMesh(t, memberSettings)
		f.c.PutMesh(t, memberSettings)
		test(t, f)
	})
}

// wantForwardedApps checks the apps for which gateway a may forward requests to nodes
// b and c. Each argument is a space-separated list of app names.
func (f *fixture) wantForwardedApps(b, c string) {
	f.t.Helper()
	want := map[string][]string{}
	for id, apps := range map[string]string{f.b.ID: b, f.c.ID: c} {
		if apps != "" {
			want[id] = strings.Fields(apps)
		}
	}
	d, _ := f.fetchRoutes(f.a)
	f.wantEqual("apps", fmt.Sprint(d.Mesh.Apps), fmt.Sprint(want))
}

// converge runs the controller and completes queued commands until none remain. After
// each command, it checks that the routes of gateway a equal want, and that the cursor
// of the gateway's routes document changes whenever the document does.
func (f *fixture) converge(want []api.AppRoute) {
	f.t.Helper()
	for previous, _ := f.fetchRoutes(f.a); ; {
		f.must(nil, f.Controller.Reconcile(f.ctx))
		d, _ := f.fetchRoutes(f.a)
		f.wantEqual("routes", d.Routes, want)
		if d.Cursor == previous.Cursor && !reflect.DeepEqual(d, previous) {
			f.t.Errorf("document changed from %+v to %+v without a new cursor", previous.Mesh, d.Mesh)
		}
		previous = d
		var nodeName, id string
		err := f.Store.QueryRow(f.ctx, `
			SELECT n.name, c.id FROM commands c JOIN nodes n ON n.id = c.node_id
			WHERE c.state = 'queued' ORDER BY c.id LIMIT 1`).Scan(&nodeName, &id)
		if errors.Is(err, sql.ErrNoRows) {
			return
		}
		f.must(nil, err)
		f.runCommand(nodeName, id, api.OutcomeSucceeded)
	}
}

func TestGatewayGetsTheRoutesOfItsNodes(t *testing.T) {
	eachMesh(t, func(t *testing.T, f *fixture) {
		f.must(f.uploadCertificate(host))
		before := f.cursor(f.b)
		f.wantNudge(f.a, func() { f.wantEqual("warnings", len(f.deploy("shop", "b", customCertRoute).Warnings), 0) })
		f.wantEqual("warnings", len(f.deployAndSucceed("wiki", "a", api.Route{Host: "wiki.localhost"})), 0)
		f.deployAndSucceed("blog", "c", api.Route{Host: "blog.localhost"})
		f.deployAndSucceed("worker", "c")
		f.wantRoutes("blog blog.localhost/ internal", "shop shop.example.com/ custom", "wiki wiki.localhost/ internal")
		f.wantForwardedApps("shop", "blog")

		f.wantNudge(f.a, func() { f.must(f.uploadCertificate(host)) })
		_, pairs := f.fetchRoutes(f.a)
		f.wantEqual("number of certificates", len(pairs), 1)
		d, _ := f.fetchRoutes(f.b)
		f.wantEqual("document without ingress", d,
			api.RoutesDocument{Cursor: before, Routes: []api.AppRoute{}, Mesh: &api.MeshRoutes{}})

		f.wantNudge(f.a, func() { f.a.PutMesh(t, siteGateway) })
		f.wantRoutes("shop shop.example.com/ custom", "wiki wiki.localhost/ internal")
		f.wantForwardedApps("shop", "")
		f.must(nil, f.Store.View(f.ctx, func(tx *store.Tx) error {
			counted, err := ingress.AppsByHost(tx, f.a.ID)
			f.wantEqual("hosts of the gateway", counted,
				map[string][]string{host: {"shop"}, "wiki.localhost": {"wiki"}})
			uncounted, otherErr := ingress.AppsByHost(tx, f.b.ID)
			f.wantEqual("hosts of the node", len(uncounted), 0)
			return errors.Join(err, otherErr)
		}))
		before = f.cursor(f.a)
		f.wantContains("warnings", f.deployAndSucceed("news", "c", api.Route{Host: "news.localhost"}),
			"no gateway serves c")
		f.wantEqual("cursor after a deploy at another site", f.cursor(f.a), before)

		f.wantNudge(f.a, func() { f.must(f.Enroll.Revoke(f.ctx, api.RevokeNodeRequest{Node: "b"})) })
		f.wantRoutes("wiki wiki.localhost/ internal")
		f.wantForwardedApps("", "")
	})
}

func TestMeshSettingsChangeRoutesDocument(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		mesh := func(a *servertest.Agent) *api.MeshRoutes { d, _ := f.fetchRoutes(a); return d.Mesh }
		f.wantNudge(f.b, func() { f.b.PutMesh(t, memberSettings) })
		f.wantEqual("mesh node", mesh(f.b), &api.MeshRoutes{})
		f.wantEqual("other node", mesh(f.a), (*api.MeshRoutes)(nil))
		f.wantContains("warnings", f.deployAndSucceed("shop", "b", rootRoute), "no gateway serves b")
		f.wantRoutes()
		f.wantNudge(f.a, func() { f.a.PutMesh(t, gatewaySettings) })
		f.wantRoutes("shop shop.example.com/ acme")
		f.wantError(errorOf(f.Ingress.Put(f.ctx, api.PutNodeIngressRequest{Node: "a"})), api.Conflict, "gateway")

		// The node's routes change while it is outside the mesh, and change back.
		f.wantNudge(f.b, func() { f.b.PutMesh(t, api.MeshSettings{}) })
		f.wantEqual("disabled", mesh(f.b), (*api.MeshRoutes)(nil))
		f.wantRoutes()
		f.deployAndSucceed("blog", "b", api.Route{Host: "blog.localhost"})
		f.wantNudge(f.a, func() { f.b.PutMesh(t, memberSettings) })
		f.wantNudge(f.a, func() { f.deployAndSucceed("blog", "b") })
		f.wantRoutes("shop shop.example.com/ acme")

		f.b.PutIngress(t, ingressOn)
		f.wantNudge(f.a, func() { f.b.PutMesh(t, gatewaySettings) })
		f.wantEqual("challenge peers", mesh(f.a).ChallengePeers, []string{f.b.ID})
		f.wantNudge(f.a, func() { f.b.PutMesh(t, siteGateway) })
		f.wantEqual("challenge peers with other labels", mesh(f.a).ChallengePeers, []string(nil))
	})
}

func TestGatewayRoutesAreStable(t *testing.T) {
	eachMesh(t, func(_ *testing.T, f *fixture) {
		// The apps disagree about the host's TLS mode, so their order matters.
		blog := api.Route{Host: host, Path: "/blog", TLS: api.TLSInternal}
		f.deployAndSucceed("blog", "b", api.Route{Host: host, Path: "/blog"})
		f.deployAndSucceed("shop", "b", rootRoute)
		f.deployAndSucceed("blog", "b", blog)
		f.wantRoutes("shop shop.example.com/ internal", "blog shop.example.com/blog internal")
		d, _ := f.fetchRoutes(f.a)

		f.deployAndSucceed("shop", "b", rootRoute)
		f.wantEqual("cursor after a rollout", f.cursor(f.a), d.Cursor)
		for _, nodeName := range []string{"c", "a", "", "c"} {
			f.deploy("shop", nodeName, rootRoute)
			f.converge(d.Routes)
			f.deploy("blog", nodeName, blog)
			f.converge(d.Routes)
		}
		f.wantForwardedApps("", "blog shop")
	})
}

func TestGatewayUsesChangedRoutesAfterDeploySucceeds(t *testing.T) {
	eachMesh(t, func(_ *testing.T, f *fixture) {
		port := func() int { d, _ := f.fetchRoutes(f.a); return d.Routes[0].Port }
		f.deployAndSucceed("shop", "", api.Route{Host: host, Port: 81})
		failing := f.deploy("shop", "", api.Route{Host: host, Port: 82}, api.Route{Host: "www." + host})
		f.wantRoutes("shop shop.example.com/ acme", "shop www.shop.example.com/ acme")
		f.wantEqual("port during the deploy", port(), 81)
		f.wantNudge(f.a, func() { f.finishDeploy(failing, api.OutcomeFailed) })
		f.wantRoutes("shop shop.example.com/ acme")

		for _, want := range []int{83, 81} {
			res := f.deploy("shop", "", api.Route{Host: host, Port: want})
			for _, d := range res.Items {
				f.wantNudge(f.a, func() { f.runCommand(d.Node, d.CommandID, api.OutcomeSucceeded) })
				f.wantEqual("port after node "+d.Node, port(), want)
			}
			f.must(nil, f.Controller.Reconcile(f.ctx))
		}
	})
}

func TestListRoutesShowsGatewayStatus(t *testing.T) {
	eachMesh(t, func(t *testing.T, f *fixture) {
		check := func(nodeName, want string) api.RouteSummary {
			t.Helper()
			r := f.listRoutes(api.ListRoutesRequest{Node: nodeName})[0]
			got := fmt.Sprintf("%s %d/%d, %d gateways: %s.", r.State, r.ActiveNodes, r.Nodes, r.Gateways, r.Message)
			f.wantContains("status", got, want)
			return r
		}
		report := func(upstreams int, message string) {
			r := reportOf(api.RouteActive, message)
			r.Routes[0].Upstreams = upstreams
			f.a.ReportIngress(t, r)
		}
		f.deployAndSucceed("shop", "a", plainRoute)
		report(1, "")
		check("", "active 1/1, 0 gateways: .")
		f.deployAndSucceed("shop", "", plainRoute)
		report(1, "node "+f.b.ID+" is unreachable")
		check("", "active 1/1, 1 gateways: a: node b is unreachable.")
		report(2, "")
		check("", "active 1/1, 1 gateways: .")
		check("b", "active 1/1, 1 gateways: .")
		report(0, "")
		check("b", "unavailable 0/1, 1 gateways: a: no node is ready and reachable")

		// The URL is that of the gateway, although another node sorts first.
		report(1, "")
		f.a.PutMesh(t, memberSettings)
		f.wantContains("message", check("b", "pending 0/0").Message, "no gateway serves")
		f.b.PutIngress(t, api.IngressSettings{Enabled: true, HTTPAddress: ":8080"})
		f.b.PutMesh(t, gatewaySettings)
		f.wantEqual("URL", check("", "pending 1/2, 1 gateways: waiting for node b").URL, "http://"+host+":8080")
	})
}

func TestGatewayDropsRoutesThatOnlyAnOfflineNodeHas(t *testing.T) {
	eachMesh(t, func(_ *testing.T, f *fixture) {
		sweep := func() { f.must(nil, f.Ingress.SweepGateways(f.ctx)) }
		f.deployAndSucceed("shop", "b", rootRoute, api.Route{Host: "admin.example.com"})
		sweep()
		before := f.cursor(f.a)
		sweep()
		f.wantEqual("cursor after a sweep without changes", f.cursor(f.a), before)

		// The app moves and releases a route, but b never confirms the removal.
		f.deployAndSucceed("shop", "c", rootRoute)
		sweep()
		f.wantRoutes("shop admin.example.com/ acme", "shop shop.example.com/ acme")
		f.setOfflineExcept(f.a, f.c)
		f.wantNudge(f.a, sweep)
		f.wantRoutes("shop shop.example.com/ acme")
		f.wantForwardedApps("shop", "shop")
	})
}

// reportAsRunning makes a node report an ended deployment as running.
func (f *fixture) reportAsRunning(a *servertest.Agent, d api.Deployment) {
	f.t.Helper()
	f.must(f.Apps.Report(a.Context(f.t.Context()), api.Report{UnexpectedDeployments: []api.UnexpectedDeployment{{
		App: d.App, DeploymentReport: api.DeploymentReport{DeploymentID: d.ID, State: api.DeploymentRunning},
	}}}))
	f.wantEqual("running deployments with the ID",
		f.Count(f.t, `FROM deployments WHERE id = $1 AND state = 'running'`, d.ID), 1)
}

func TestNodeCannotTakeBackAReleasedHost(t *testing.T) {
	eachMesh(t, func(t *testing.T, f *fixture) {
		login := api.Route{Host: "login.example.com", TLS: api.TLSNone}
		first := f.deploy("blog", "b", login)
		f.finishDeploy(first, api.OutcomeSucceeded)
		f.deployAndSucceed("blog", "b")
		f.deployAndSucceed("shop", "c", api.Route{Host: "*.example.com", TLS: api.TLSNone})

		f.reportAsRunning(f.b, first.Items[0])
		f.wantRoutes("shop *.example.com/ none")
		f.must(f.plan("shop", "c", login))
		f.ctx = servertest.Operator(t, api.ScopeDeploy, "blog")
		f.wantError(errorOf(f.plan("blog", "b", login)), api.RouteConflict, "access both apps")
	})
}

func TestNodeCannotTakeBackACertificate(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.must(f.uploadCertificate(host))
		first := f.deploy("shop", "a", customCertRoute)
		f.finishDeploy(first, api.OutcomeSucceeded)
		f.deployAndSucceed("shop", "a")
		f.reportAsRunning(f.a, first.Items[0])
		_, pairs := f.fetchRoutes(f.a)
		f.wantEqual("private keys", len(pairs), 0)
	})
}

func TestNodeCannotTakeBackAnAppThatMoved(t *testing.T) {
	eachMesh(t, func(t *testing.T, f *fixture) {
		first := f.deploy("shop", "b", rootRoute)
		f.finishDeploy(first, api.OutcomeSucceeded)
		// A node on which the app is still placed may revert to an earlier deployment.
		f.deployAndSucceed("shop", "b", rootRoute)
		f.reportAsRunning(f.b, first.Items[0])
		f.wantForwardedApps("shop", "")

		d, _ := f.fetchRoutes(f.a)
		f.deploy("shop", "c", rootRoute)
		f.converge(d.Routes)
		f.reportAsRunning(f.b, first.Items[0])
		f.wantForwardedApps("", "shop")
		f.deploy("shop", "b", rootRoute)
		f.wantForwardedApps("shop", "shop")
	})
}

func TestGatewaySizeLimit(t *testing.T) {
	t.Parallel()
	f := &fixture{Fleet: servertest.New(t, servertest.SQLite(t)), t: t, ctx: servertest.Admin(t)}
	f.a, f.b, f.c = f.Join(t, "a"), f.Join(t, "b"), f.Join(t, "c")
	f.a.PutIngress(t, ingressOn)
	f.a.PutMesh(t, gatewaySettings)
	f.b.PutMesh(t, memberSettings)
	f.wantError(f.deployLarge("x", "b", api.MaxAppRoutes), api.TooLarge, "for each app")
	for i, letter := range []string{"s", "t", "u", "v"} {
		f.must(nil, f.deployLarge(letter, []string{"a", "b"}[i%2], 680))
	}
	f.wantError(f.deployLarge("z", "b", 685), api.TooLarge, "3405 routes and 0 certificates of node a")
	f.must(nil, f.deployLarge("z", "c", 685))
	_, err := f.Mesh.PutNode(f.ctx, api.PutNodeMeshRequest{Node: "c", MeshSettings: memberSettings})
	f.wantError(err, api.TooLarge, "gateway labels")

	// The controller places apps without checking the size.
	f.Exec(t, `UPDATE deployments SET node_id = $1 WHERE node_id = $2`, f.b.ID, f.c.ID)
	d, _ := f.fetchRoutes(f.a)
	f.wantEqual("number of routes", len(d.Routes), 4*680)
	f.wantEqual("number of apps on b", len(d.Mesh.Apps[f.b.ID]), 2)
	f.wantContains("route of the largest app", f.listRoutes(api.ListRoutesRequest{App: strings.Repeat("z", 40)})[0],
		"failed a: the gateway has too many routes")
}
