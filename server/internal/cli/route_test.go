package cli

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

func TestListRoutes(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.ListRoutes, api.Page[api.RouteSummary]{Items: []api.RouteSummary{{
		AppRoute: api.AppRoute{App: "shop", Service: "web", Route: api.Route{Port: 80, TLS: api.TLSACME}},
		URL:      "https://a", State: api.RouteFailed, Message: "rejected", Nodes: 2, ActiveNodes: 1, Gateways: 1,
		CertificateStatus: &api.CertificateStatus{State: api.CertValid, ExpiresAt: ago(-time.Hour), Error: "no DNS"},
	}}})
	code, out, errOut := f.run("route list --app shop --node web-1")
	checkOutput(t, "route list", code, out, errOut, 0, lines(
		"URL        APP   TARGET  STATE   NODES            CERTIFICATE   EXPIRES  MESSAGE",
		"https://a  shop  web:80  failed  1/2 (1 gateway)  valid (acme)  in 1h    rejected; no DNS",
	), "")
	checkContains(t, f.lastRequest(), "app=shop", "node=web-1")
}

func TestPrintInternalCA(t *testing.T) {
	f, root := newFakeServer(t), lines("-----BEGIN CERTIFICATE-----", "AAAA", "-----END CERTIFICATE-----")
	stub(f, api.GetNodeIngress, api.NodeIngress{InternalCA: root})
	code, out, errOut := f.run("route ca web-1")
	checkOutput(t, "route ca", code, out, errOut, 0, root, "")
}

func TestSyncRoutesWarnsAboutRejectedRoutes(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.Endpoint[api.SendCommandRequest, map[string]any](api.SendCommand), map[string]any{
		"node": "a", "state": api.Succeeded,
		"result": map[string]any{"output": api.SyncRoutesResult{Routes: 2, Failed: 1}},
	})
	code, out, errOut := f.run("route sync a")
	checkOutput(t, "route sync", code, out, errOut, 0, "node a has loaded 2 routes\n",
		"warning: 1 route rejected; see: beckon route list --node a\n")
	checkContains(t, f.lastRequest(), `"kind":"`+api.SyncRoutes.Name()+`"`)
}

func TestRouteFlag(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.ExportApp, api.Errorf(api.NotFound, "app not found"))
	stub(f, api.PutApp, api.PutAppResponse{})
	for flags, want := range map[string]string{
		"--port 80 --route http://a/b": `"image":"i","routes":[{"host":"a","path":"/b","port":80,"tls":"none"}]`,
		"--publish 81:80 --route a":    `"published":81}],"routes":[{"host":"a","port":80}]`,

		"--port 53/udp --port 80 --publish 90:90 --route https://a": `"routes":[{"host":"a","port":80}]`,

		"--route a":                          "--route requires --port",
		"--port 80 --route a:8080":           "--route: invalid value",
		"--port 80 --route https://10.0.0.1": "HTTPS requires a host name",
	} {
		_, _, errOut := f.run("app put web --node n --image i " + flags)
		if len(f.requests) > 0 {
			errOut, f.requests = errOut+f.lastRequest(), nil
		}
		checkContains(t, errOut, want)
	}
}

func TestDeployMarksOnlyFailedRoutes(t *testing.T) {
	route := api.AppRoute{Service: "web", Route: api.Route{Port: 80}}
	for state, want := range map[api.RouteState]string{
		api.RoutePending: "web:80", api.RouteUnavailable: "web:80", api.RouteFailed: "web:80 (failed: reason)",
	} {
		if got := routeTargetWithError(api.RouteSummary{AppRoute: route, State: state, Message: "reason"}); got != want {
			t.Errorf("routeTargetWithError(%s) = %q, want %q", state, got, want)
		}
	}
}
