package ingress_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func TestNodeRequirements(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		enable := api.PutNodeIngressRequest{Node: "b", IngressSettings: ingressOn}
		f.b.Heartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{Capabilities: []string{api.CapabilityAppServices}}})
		f.wantError(errorOf(f.Ingress.Put(f.ctx, enable)), api.CapabilityMissing, "upgrade")
		f.wantError(errorOf(f.plan("shop", "b", rootRoute)), api.CapabilityMissing, "ingress")
		plan, err := f.plan("shop", "", rootRoute)
		f.must(plan, err)
		f.wantEqual("scheduled nodes", plan.Nodes, []string{"a"})

		f.Exec(t, `UPDATE nodes SET tier = 2`)
		f.wantError(errorOf(f.Ingress.Put(f.ctx, enable)), api.TierTooLow, "tier 3")
		f.a.PutIngress(t, api.IngressSettings{})
		f.must(f.Enroll.Revoke(f.ctx, api.RevokeNodeRequest{Node: "b"}))
		f.wantError(errorOf(f.Ingress.Put(f.ctx, enable)), api.NodeInactive, "revoked")
	})
}

func TestHealthIsReportedOnlyForAppliedSettings(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.wantEqual("unconfigured", f.getIngress(f.b), api.NodeIngress{Node: "b", Applied: true})
		f.wantEqual("unreported", f.getIngress(f.a), api.NodeIngress{Node: "a", Settings: ingressOn})
		busy := &api.IngressHealth{Reason: api.IngressPortInUse, Message: "port 80 is in use"}
		f.a.ReportIngress(t, api.IngressReport{Settings: ingressOn, Health: busy})
		f.a.Heartbeat(t, api.HeartbeatRequest{Health: &api.Health{Ingress: busy}})
		f.wantEqual("failed", f.getIngress(f.a),
			api.NodeIngress{Node: "a", Settings: ingressOn, Applied: true, Health: busy})
		c := servertest.Condition(t, f.Node(t, "a"), api.ConditionIngress)
		f.wantContains("condition", c, "False PortInUse port 80 is in use")
		f.wantEqual("conditions without ingress", len(f.Node(t, "b").Conditions), len(f.Node(t, "a").Conditions)-1)

		fixed := api.IngressSettings{Enabled: true, HTTPAddress: ":8080"}
		f.wantEqual("changed", f.a.PutIngress(t, fixed), api.NodeIngress{Node: "a", Settings: fixed})
		f.a.ReportIngress(t, api.IngressReport{Settings: fixed, Health: servingHealth})
		f.wantEqual("health", f.getIngress(f.a).Health, servingHealth)
		f.setOfflineExcept()
		f.wantEqual("offline", f.getIngress(f.a), api.NodeIngress{Node: "a", Settings: fixed, Applied: true})
	})
}

func TestNodeIsNotifiedWhenRoutesChange(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		var res api.DeployAppResponse
		f.wantNudge(f.a, func() { res = f.deploy("shop", "", rootRoute) })
		f.wantContains("warnings", res.Warnings, "`beckon node set b --ingress`")
		before := f.cursor(f.a)
		f.finishDeploy(res, api.OutcomeSucceeded)
		f.deployAndSucceed("shop", "", rootRoute)
		f.deployAndSucceed("worker", "")
		f.wantEqual("cursor after deploys that change no route", f.cursor(f.a), before)
		f.wantEqual("cursor without ingress", f.b.Heartbeat(t, api.HeartbeatRequest{}).Cursors.Routes, (*int64)(nil))

		f.wantNudge(f.a, func() { res = f.deploy("shop", "a", api.Route{Host: "new.localhost"}) })
		f.wantRoutes("shop shop.example.com/ acme", "shop new.localhost/ internal")
		f.wantNudge(f.a, func() { f.finishDeploy(res, api.OutcomeSucceeded) })
		f.wantRoutes("shop new.localhost/ internal")
		f.wantNudge(f.a, func() { f.a.PutIngress(t, api.IngressSettings{}) })
		f.wantRoutes()
	})
}

// deployLarge deploys an app with n routes of more than 300 bytes each. The app's
// name is letter repeated 40 times.
func (f *fixture) deployLarge(letter, nodeName string, n int) error {
	name := strings.Repeat(letter, 40)
	routes := make([]api.Route, n)
	for i := range routes {
		routes[i].Host = fmt.Sprintf("%d.%s.%[2]s.%[2]s.%[2]s.example.com", i, name)
	}
	return errorOf(f.tryDeploy(name, nodeName, routes...))
}

func TestOversizedRoutingTableIsRejected(t *testing.T) {
	t.Parallel()
	f := &fixture{Fleet: servertest.New(t, servertest.SQLite(t)), t: t, ctx: servertest.Admin(t)}
	f.a = f.Join(t, "a")
	f.a.PutIngress(t, ingressOn)
	deploy := func(letter string) error { return f.deployLarge(letter, "a", api.MaxAppRoutes) }
	f.must(nil, errors.Join(deploy("x"), deploy("y")))
	d, _ := f.fetchRoutes(f.a)
	f.wantEqual("number of routes", len(d.Routes), 2*api.MaxAppRoutes)
	f.wantError(deploy("z"), api.TooLarge, "3000 routes")

	f.a.PutIngress(t, api.IngressSettings{})
	f.must(nil, deploy("z"))
	_, err := f.Ingress.Put(f.ctx, api.PutNodeIngressRequest{Node: "a", IngressSettings: ingressOn})
	f.wantError(err, api.TooLarge, "3000 routes")
}

func TestCertificateLifecycle(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.b.PutIngress(t, ingressOn)
		f.wantError(errorOf(f.plan("shop", "a", customCertRoute)), api.Invalid, "does not exist")
		wildcard := api.Route{Host: "*.example.com", Certificate: "site"}
		f.must(f.uploadCertificate(host))
		f.wantError(errorOf(f.plan("shop", "a", wildcard)), api.Invalid, "does not cover")
		f.must(f.uploadCertificate(wildcard.Host))
		f.deployAndSucceed("shop", "a", customCertRoute, wildcard)

		now := f.Clock.Now()
		renewed, mismatched := servertest.Certificate(t, now, wildcard.Host), servertest.Certificate(t, now, host)
		mismatched.PrivateKey = renewed.PrivateKey
		for want, req := range map[string]api.PutCertificateRequest{
			"matching":        mismatched,
			"no DNS names":    servertest.Certificate(t, now),
			"expired":         servertest.Certificate(t, now.AddDate(-1, 0, 0), host),
			"not valid until": servertest.Certificate(t, now.Add(time.Hour), host),
			"does not cover":  servertest.Certificate(t, now, "example.com"),
		} {
			f.wantError(errorOf(f.Ingress.PutCertificate(f.ctx, req)), api.Invalid, want)
		}
		before := f.cursor(f.b)
		f.wantNudge(f.a, func() { f.must(f.Ingress.PutCertificate(f.ctx, renewed)) })
		_, pairs := f.fetchRoutes(f.a)
		f.wantEqual("certificates", pairs,
			[]api.KeyPair{{Name: "site", Certificate: renewed.Certificate, PrivateKey: renewed.PrivateKey}})
		other, _ := f.fetchRoutes(f.b)
		f.wantEqual("other document", other,
			api.RoutesDocument{Cursor: before, Settings: ingressOn, Routes: []api.AppRoute{}})

		page, err := f.Ingress.ListCertificates(f.ctx, api.ListCertificatesRequest{})
		f.must(page, err)
		f.wantEqual("apps", page.Items[0].Apps, []string{"shop"})
		remove := api.DeleteCertificateRequest{Name: "site"}
		f.wantError(errorOf(f.Ingress.DeleteCertificate(f.ctx, remove)), api.CertificateInUse, "shop")
		f.deployAndSucceed("shop", "a", rootRoute)
		f.must(f.Ingress.DeleteCertificate(f.ctx, remove))
		f.wantEqual("stored keys", f.Count(t, `FROM vault WHERE id LIKE 'certificate/%'`), 0)
		f.wantError(errorOf(f.Apps.Rollback(f.ctx, api.RollbackAppRequest{App: "shop"})), api.Invalid, "does not exist")
	})
}

func TestRestorePausesIngressChanges(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deployAndSucceed("shop", "a", rootRoute)
		f.a.ReportIngress(t, reportOf(api.RouteActive, ""))
		before := f.cursor(f.a)
		f.must(nil, f.Store.Update(f.ctx, func(tx *store.Tx) error {
			return errors.Join(fleetpause.Set(tx), controller.PauseAfterRestore(tx))
		}))
		f.wantEqual("restored", f.getIngress(f.a), api.NodeIngress{Node: "a", Settings: ingressOn, Paused: true})
		f.wantEqual("restored route", f.listRoutes(api.ListRoutesRequest{})[0].State, api.RoutePending)
		for a, before := range map[*servertest.Agent]int64{f.a: before, f.b: 0} {
			if d, _ := f.fetchRoutes(a); !d.Paused || d.Cursor <= before {
				t.Errorf("document of %s = %+v, want it paused with a cursor after %d", a.Name, d, before)
			}
			a.ReportIngress(t, api.IngressReport{Settings: ingressOn}) // b enabled ingress after the backup
		}
		diff, err := f.Controller.ListDifferences(f.ctx, api.ListDifferencesRequest{})
		f.must(diff, err)
		f.wantEqual("differences", diff.Items, []api.Difference{{NodeID: f.b.ID, Node: "b", NodeApp: api.NodeApp{
			Action: api.PlacementUpdate, Reason: "ingress is enabled on :80 and :443, but will be disabled",
		}}})
		if c, err := f.uploadCertificate(host); err != nil || !c.Paused {
			t.Errorf("PutCertificate() = %+v, %v; want it paused", c, err)
		}

		f.wantNudge(f.b, func() { f.must(f.Controller.ResumeFleet(f.ctx, api.ResumeFleetRequest{})) })
		d, _ := f.fetchRoutes(f.b)
		f.wantEqual("paused after resuming", d.Paused, false)
	})
}

func TestCertificateMustWorkWithTLS(t *testing.T) {
	forEachBackend(t, func(_ *testing.T, f *fixture) {
		key, err := ecdsa.GenerateKey(elliptic.P224(), rand.Reader)
		f.must(key, err)
		leaf := &x509.Certificate{DNSNames: []string{host}, NotAfter: f.Clock.Now().Add(time.Hour)}
		cert, err := x509.CreateCertificate(rand.Reader, leaf, leaf, key.Public(), key)
		f.must(cert, err)
		der, err := x509.MarshalPKCS8PrivateKey(key)
		f.must(der, err)
		_, err = f.Ingress.PutCertificate(f.ctx, api.PutCertificateRequest{
			Name:        "site",
			Certificate: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})),
			PrivateKey:  string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})),
		})
		f.wantError(err, api.Invalid, "cannot be used for TLS")
	})
}
