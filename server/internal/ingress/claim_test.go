package ingress_test

import (
	"encoding/json"
	"fmt"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

func TestRouteConflictErrorNamesOwningApp(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.must(f.plan("blog", "b", rootRoute)) // a plan does not reserve the route
		f.deploy("shop", "a", rootRoute)
		sameRoute := api.Route{Host: "SHOP.example.com.", Path: "/"}
		f.wantError(errorOf(f.plan("blog", "b", sameRoute)), api.RouteConflict, "app shop")
		f.wantError(errorOf(f.tryDeploy("blog", "b", sameRoute)), api.RouteConflict, "app shop")
		f.deploy("blog", "b", api.Route{Host: host, Path: "/blog"})

		payload, err := json.Marshal(api.DeployPayload{
			DeploymentID: "dep_1", AppID: "app_1", App: "raw", Revision: 1, Spec: *definition("a", rootRoute).Spec,
		})
		f.must(payload, err)
		_, err = f.Commands.Send(f.ctx, api.SendCommandRequest{Node: "a", Kind: "deploy", Payload: payload})
		f.wantError(err, api.Invalid, "cannot claim routes")

		f.ctx = servertest.Operator(t, api.ScopeDeploy, "blog")
		f.wantError(errorOf(f.plan("blog", "b", sameRoute)), api.RouteConflict, "an app that this token cannot access")
		_, err = f.Ingress.ListRoutes(f.ctx, api.ListRoutesRequest{App: "shop"})
		f.wantError(err, api.InsufficientScope, "shop")
		f.wantEqual("routes of other apps", f.listRoutes(api.ListRoutesRequest{Node: "a"}), []api.RouteSummary{})
	})
}

func TestOnlyOneConcurrentDeployGetsRoute(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		var wg sync.WaitGroup
		for i := range 6 {
			wg.Go(func() {
				if _, err := f.tryDeploy(fmt.Sprint("app-", i), []string{"a", "b"}[i%2], rootRoute); err != nil {
					f.wantError(err, api.RouteConflict, host)
				}
			})
		}
		wg.Wait()
		f.wantEqual("deployments", f.Count(t, `FROM deployments`), 1)
	})
}

func TestAppsCannotUseServerHostnames(t *testing.T) {
	forEachBackend(t, func(_ *testing.T, f *fixture) {
		f.Reconfigure(func(c *wiring.Config) { c.PublicURL, c.AgentURL = "https://UI.test", "https://api.test:8443" })
		f.wantError(errorOf(f.plan("x", "a", api.Route{Host: "ui.test", Path: "/x"})), api.RouteConflict, "server")
		f.wantError(errorOf(f.plan("x", "a", api.Route{Host: "api.test"})), api.RouteConflict, "server")
		f.Reconfigure(func(c *wiring.Config) { c.PublicURL, c.AgentURL = "http://localhost", "https://10.0.0.1:8443" })
		f.must(f.plan("x", "a", api.Route{Host: "localhost"}, api.Route{Host: "10.0.0.1"}))
	})
}

func TestRouteIsReservedWhileRevisionMayRun(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.finishDeploy(f.deploy("broken", "a", rootRoute), api.OutcomeFailed)
		f.deployAndSucceed("shop", "a", rootRoute)

		withoutRoute := f.deploy("shop", "a")
		f.wantError(errorOf(f.plan("blog", "a", rootRoute)), api.RouteConflict, "app shop")
		f.finishDeploy(withoutRoute, api.OutcomeFailed)
		f.wantError(errorOf(f.plan("blog", "a", rootRoute)), api.RouteConflict, "app shop")
		f.deployAndSucceed("shop", "a")
		f.deployAndSucceed("blog", "a", rootRoute)

		removal, err := f.Apps.Delete(f.ctx, api.DeleteAppRequest{App: "blog"})
		f.must(removal, err)
		rollback := api.RollbackAppRequest{App: "shop", Revision: 1}
		f.wantError(errorOf(f.Apps.Rollback(f.ctx, rollback)), api.RouteConflict, "app blog")
		f.wantNudge(f.a, func() { f.a.Run(t, removal.Items[0].ID, api.Result{Status: api.OutcomeSucceeded}) })
		f.must(f.Apps.Rollback(f.ctx, rollback))
	})
}

func TestOfflineNodeDoesNotReserveRemovedRoute(t *testing.T) {
	forEachBackend(t, func(_ *testing.T, f *fixture) {
		f.deployAndSucceed("shop", "", rootRoute)
		f.setOfflineExcept()
		f.wantError(errorOf(f.plan("blog", "b", rootRoute)), api.RouteConflict, "app shop")
		f.setOfflineExcept(f.b)
		f.deployAndSucceed("shop", "")
		f.deployAndSucceed("blog", "b", rootRoute)

		// Node a returns with the old revision, which does not regain the route.
		f.setOfflineExcept(f.a, f.b)
		f.wantEqual("routes of shop", f.listRoutes(api.ListRoutesRequest{App: "shop"}), []api.RouteSummary{})
		f.wantError(errorOf(f.plan("shop", "a", rootRoute)), api.RouteConflict, "app blog")
		f.deployAndSucceed("blog", "", rootRoute)
		f.wantRoutes("blog shop.example.com/ acme")

		f.setOfflineExcept()
		f.must(f.Apps.Delete(f.ctx, api.DeleteAppRequest{App: "blog"}))
		f.must(f.plan("wiki", "a", rootRoute))
	})
}

func TestChangingTLSOfASharedHost(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		plainRoot := api.Route{Host: host, TLS: api.TLSNone}
		plainBlog := api.Route{Host: host, Path: "/blog", TLS: api.TLSNone}
		admin, deployer := f.ctx, servertest.Operator(t, api.ScopeDeploy)
		f.deployAndSucceed("shop", "a", rootRoute)
		f.wantError(errorOf(f.plan("blog", "a", plainBlog)), api.RouteConflict, "app shop serves")
		f.ctx = deployer
		f.must(f.plan("shop", "a", plainRoot)) // the host is not shared yet
		f.deployAndSucceed("blog", "a", api.Route{Host: host, Path: "/blog"})
		f.wantError(errorOf(f.plan("shop", "a", plainRoot)), api.RouteConflict, "admin token")

		f.ctx = admin
		change := f.deploy("shop", "a", plainRoot)
		f.wantContains("warnings", change.Warnings, "different TLS settings")
		f.wantRoutes("blog shop.example.com/blog acme", "shop shop.example.com/ acme")
		f.finishDeploy(change, api.OutcomeSucceeded)
		f.wantRoutes("shop shop.example.com/ none", "blog shop.example.com/blog none")
		f.ctx = deployer
		f.wantEqual("warnings", f.deployAndSucceed("blog", "a", plainBlog), []string(nil))
	})
}

func TestAdoptingOrphanedDeploymentReservesRoutes(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.must(f.uploadCertificate(host))
		d := f.deploy("shop", "a", customCertRoute).Items[0]
		data := f.a.AckSecrets(t, d.CommandID).RecoveryData
		for _, table := range []string{"rollout_nodes", "rollouts", "deployments", "revisions", "apps"} {
			f.Exec(t, `DELETE FROM `+table)
		}
		f.must(f.Ingress.DeleteCertificate(f.ctx, api.DeleteCertificateRequest{Name: "site"}))
		f.must(f.Apps.Report(f.a.Context(t.Context()), api.Report{UnexpectedDeployments: []api.UnexpectedDeployment{{
			DeploymentReport: api.DeploymentReport{DeploymentID: d.ID, State: api.DeploymentRunning},
			App:              "shop", RecoveryData: data,
		}}}))

		conflicting := f.deploy("blog", "b", rootRoute)
		f.wantError(errorOf(f.Apps.Adopt(f.ctx, api.AdoptOrphanRequest{ID: d.ID})), api.RouteConflict, "app blog")
		f.finishDeploy(conflicting, api.OutcomeFailed)
		f.wantNudge(f.a, func() {
			adopted, err := f.Apps.Adopt(f.ctx, api.AdoptOrphanRequest{ID: d.ID})
			f.must(adopted, err)
			f.wantContains("warnings", adopted.Warnings, "certificate site")
		})
		f.wantRoutes("shop shop.example.com/ custom")
		f.setOfflineExcept(f.b)
		f.wantError(errorOf(f.plan("blog", "b", rootRoute)), api.RouteConflict, "app shop")
	})
}

func TestNewRouteRequiresAccessToTheAppsOfItsHost(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deployAndSucceed("shop", "a", rootRoute, api.Route{Host: "*.example.com", TLS: api.TLSNone})
		limited := servertest.Operator(t, api.ScopeDeploy, "blog")
		for _, r := range []api.Route{{Host: "login.example.com"}, {Host: host, Path: "/login"}} {
			f.ctx = limited
			f.wantError(errorOf(f.tryDeploy("blog", "a", r)), api.RouteConflict, "access both apps")
			f.ctx = servertest.Operator(t, api.ScopeDeploy, "blog", "shop")
			f.deployAndSucceed("blog", "a", r)
			f.ctx = limited
			f.deployAndSucceed("blog", "a", r, api.Route{Host: "example.com"})
		}
	})
}
