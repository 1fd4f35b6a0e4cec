package ingress_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestListRoutesShowsTheWorstStatus(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		check := func(nodeName, want string) api.RouteSummary {
			t.Helper()
			r := f.listRoutes(api.ListRoutesRequest{Node: nodeName})[0]
			f.wantContains("status", fmt.Sprintf("%s %d/%d: %s.", r.State, r.ActiveNodes, r.Nodes, r.Message), want)
			return r
		}
		f.deployAndSucceed("shop", "", rootRoute)
		f.wantEqual("URL", check("", "pending 0/1: waiting for node a").URL, "https://"+host)
		check("b", "pending 0/0: ingress is not enabled")
		f.b.PutIngress(t, api.IngressSettings{Enabled: true, HTTPSAddress: ":8443"})
		f.wantEqual("URL", check("b", "pending 0/1").URL, "https://"+host+":8443")

		validFor := func(d time.Duration) api.CertificateStatus {
			return api.CertificateStatus{Host: host, State: api.CertValid, ExpiresAt: new(f.Clock.Now().Add(d))}
		}
		f.a.ReportIngress(t, reportOf(api.RouteActive, "", validFor(time.Hour)))
		f.b.ReportIngress(t, reportOf(api.RouteUnavailable, "no instance", validFor(time.Second)))
		r := check("", "unavailable 1/2: b: no instance")
		f.wantEqual("certificate", *r.CertificateStatus, validFor(time.Second))
		check("a", "active 1/1: .")

		f.b.ReportIngress(t, reportOf(api.RouteActive, "", validFor(time.Second)))
		check("", "active 2/2: .")
		f.setOfflineExcept(f.a)
		r = check("", "unavailable 1/2: node b is offline")
		f.wantEqual("certificate state", r.CertificateStatus.State, api.CertExpired)
	})
}

func TestNodeReportsAreSanitized(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deployAndSucceed("shop", "a", rootRoute)
		f.b.PutIngress(t, ingressOn)
		f.deployAndSucceed("blog", "b", api.Route{Host: "blog.example.com"})
		list := func() api.RouteSummary { return f.listRoutes(api.ListRoutesRequest{App: "shop"})[0] }
		before, hostile := list(), "\x1b[2Ja\x00\r\nb"+strings.Repeat("x", 5000)
		report := reportOf(api.RouteFailed, hostile, api.CertificateStatus{
			Host: host, State: api.CertFailed, Error: hostile,
			ExpiresAt: new(time.Date(9999, 12, 31, 23, 0, 0, 0, time.FixedZone("", -7200))),
		})
		report.InternalCA = hostile
		f.b.ReportIngress(t, report)
		f.a.ReportIngress(t, reportOf("invented", "", api.CertificateStatus{Host: host, State: "invented"}))
		f.wantEqual("route", list(), before)
		f.wantEqual("reports with the host", f.Count(t, `FROM node_ingress WHERE report LIKE '%shop%'`), 0)

		f.a.ReportIngress(t, report)
		want := api.Truncate("a b"+strings.Repeat("x", 5000), api.MaxRouteMessage)
		f.wantEqual("message", list().Message, "a: "+want)
		f.wantEqual("certificate", *list().CertificateStatus,
			api.CertificateStatus{Host: host, State: api.CertFailed, Error: want})
		f.wantEqual("invalid CA", f.getIngress(f.a).InternalCA, "")

		ca := servertest.Certificate(t, f.Clock.Now()).Certificate
		report.InternalCA = ca + hostile
		f.a.ReportIngress(t, report)
		f.wantEqual("CA", f.getIngress(f.a).InternalCA, ca)
	})
}

func TestOnlyFailuresAndIssuedCertificatesRecordEvents(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		hosts := []string{host, "www.example.com", "shop.localhost"}
		f.deployAndSucceed("shop", "a", rootRoute, api.Route{Host: hosts[1]}, api.Route{Host: hosts[2]})
		f.Exec(t, `DELETE FROM events`)
		for _, c := range []api.CertificateStatus{
			{State: api.CertPending},
			{State: api.CertFailed, Error: "no DNS record"},
			{State: api.CertFailed, Error: "rate limited"},
			{State: api.CertValid, ExpiresAt: new(f.Clock.Now().AddDate(0, 0, 1))},
		} {
			var all []api.CertificateStatus
			for _, c.Host = range hosts {
				all = append(all, c)
			}
			f.a.ReportIngress(t, reportOf(api.RouteUnavailable, "", all...))
			f.a.ReportIngress(t, reportOf(api.RouteActive, "", all...))
		}
		f.a.ReportIngress(t, reportOf(api.RouteFailed, "rejected"))
		f.a.ReportIngress(t, reportOf(api.RouteFailed, "rejected again"))
		page, err := f.Events.List(f.ctx, api.ListEventsRequest{App: "shop"})
		f.must(page, err)
		var got []string
		for _, e := range page.Items {
			got = append(got, e.Kind+" "+e.Message)
		}
		f.wantEqual("events", got, []string{
			"certificate_failed shop.example.com: no DNS record (and 2 more)",
			"certificate_issued shop.example.com: valid until 2026-12-01 (and 1 more)",
			"route_failed shop.example.com/: rejected",
		})
	})
}

func TestListRoutesShowsAppliedNotDesiredState(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		list := func() api.RouteSummary { return f.listRoutes(api.ListRoutesRequest{})[0] }
		f.deployAndSucceed("shop", "a", api.Route{Host: host, Port: 81})
		change := f.deploy("shop", "a", api.Route{Host: host, Port: 82})
		f.wantEqual("port during the deploy", list().Port, 81)
		f.finishDeploy(change, api.OutcomeSucceeded)
		f.wantEqual("port after the deploy", list().Port, 82)

		for state, want := range map[api.CertificateState]api.RouteState{
			api.CertValid: api.RouteActive, api.CertPending: api.RoutePending,
			api.CertFailed: api.RouteUnavailable, api.CertExpired: api.RouteUnavailable,
		} {
			f.a.ReportIngress(t, reportOf(api.RouteActive, "", api.CertificateStatus{Host: host, State: state}))
			f.wantEqual("state with certificate "+string(state), list().State, want)
		}

		r := reportOf(api.RouteActive, "", api.CertificateStatus{Host: host, State: api.CertValid})
		f.a.ReportIngress(t, r)
		f.setOfflineExcept()
		f.wantEqual("state while offline", list().State, api.RouteActive)
		f.setOfflineExcept(f.a)
		r.Settings = f.a.PutIngress(t, api.IngressSettings{Enabled: true, HTTPSAddress: ":8443"}).Settings
		f.wantEqual("URL before the node reports", list().URL, "https://"+host)
		r.Health = &api.IngressHealth{Reason: api.IngressPortInUse, Message: "port in use"}
		f.a.ReportIngress(t, r)
		f.wantContains("route", list(), "failed a: port in use")
	})
}
