package ingress

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/caddy"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
)

func appRoute(app string, r api.Route) api.AppRoute {
	return api.AppRoute{App: app, Service: "web", Route: r.Normalize()}
}

func TestInvalidRouteDoesNotAffectOthers(t *testing.T) {
	good := appRoute("shop", api.Route{Host: "xn--bcher-kva.test", Port: 80})
	bad := []api.Route{
		{Host: "xn--bcher-kva.test", Port: 80},
		{Host: "a.test"},
		{Host: "a.test", Port: 80, Certificate: "missing"},
		{Host: "a.test", Port: 80, Certificate: "corrupt"},
		{Host: "a.test", Redirect: "https://b.test/{file./etc/passwd}"},
	}
	for _, host := range []string{
		"_", "bücher.test", "*", strings.Repeat("a.", 150), "a.test:80", "a\r\nb", "xn--0.test", "*.xn---shop.test",
	} {
		bad = append(bad, api.Route{Host: host, Port: 80})
	}
	for _, r := range bad {
		got := buildTable(state.Routes{
			Routes: []api.AppRoute{good}, Certificates: []api.KeyPair{{Name: "corrupt"}},
		}, map[string][]api.AppRoute{"shop": {good}, "other": {appRoute("other", r)}})
		if !slices.Equal(got.routes, []api.AppRoute{good}) || len(got.rejected) != 1 || got.rejected[0].App != "other" {
			t.Errorf("table with %+v: routes = %v, rejected = %v", r, got.routes, got.rejected)
		}
	}
}

// In the case names, "commit" is when a deploy succeeds and its routes become
// the local routes of the app.
func TestTablePrecedence(t *testing.T) {
	type routes = []api.AppRoute
	current := appRoute("shop", api.Route{Host: "a.test", Port: 80})
	conflicting := appRoute("orphan", current.Route)
	newPort := appRoute("shop", api.Route{Host: "a.test", Port: 81})
	newPath := appRoute("api", api.Route{Host: "a.test", Path: "/api", Port: 80})
	newHost := appRoute("shop", api.Route{Host: "b.test", Port: 80})
	for name, c := range map[string]struct{ serverTable, local, want routes }{
		"unlisted route is served":  {nil, routes{current}, routes{current}},
		"server decides conflict":   {routes{current}, routes{conflicting, current}, routes{current}},
		"new port waits for commit": {routes{newPort}, routes{current}, routes{current}},
		"new path waits for commit": {routes{current, newPath}, routes{current}, routes{current}},
		"new host waits for commit": {routes{current, newHost}, routes{current}, routes{current}},
		"first host is added early": {routes{current}, nil, routes{current}},
	} {
		local := map[string]routes{}
		for _, r := range c.local {
			local[r.App] = append(local[r.App], r)
		}
		if got := buildTable(state.Routes{Routes: c.serverTable}, local).routes; !slices.Equal(got, c.want) {
			t.Errorf("%s: routes = %v, want %v", name, got, c.want)
		}
	}
}

func TestGatewayTableHasTheRoutesOfOtherNodes(t *testing.T) {
	type routes = []api.AppRoute
	shop := appRoute("shop", api.Route{Host: "a.test", Port: 80})
	newPort := appRoute("shop", api.Route{Host: "a.test", Port: 81})
	redirect := appRoute("shop", api.Route{Host: "b.test", Redirect: "https://a.test"})
	sameHost := appRoute("api", api.Route{Host: "a.test", Path: "/api", Port: 80})
	orphan := appRoute("orphan", shop.Route)
	for name, c := range map[string]struct{ serverTable, local, want routes }{
		"remote app":                {routes{shop, redirect}, nil, routes{shop, redirect}},
		"host shared with local":    {routes{shop, sameHost}, routes{sameHost}, routes{sameHost, shop}},
		"new path waits for commit": {routes{shop, sameHost}, nil, routes{shop}},
		"local revision wins":       {routes{shop}, routes{newPort}, routes{newPort}},
		"server decides conflict":   {routes{shop}, routes{orphan}, routes{shop}},
	} {
		local := map[string]routes{}
		for _, r := range c.local {
			local[r.App] = append(local[r.App], r)
		}
		serverTable := state.Routes{
			Settings: api.IngressSettings{Enabled: true}, Routes: c.serverTable,
			Mesh: &api.MeshRoutes{Gateway: true, Apps: map[string][]string{"home": {"shop"}}},
		}
		if got := buildTable(serverTable, local).routes; !slices.Equal(got, c.want) {
			t.Errorf("%s: routes = %v, want %v", name, got, c.want)
		}
	}
}

func TestTrafficListsBusiestHostsOnce(t *testing.T) {
	c := trafficCounter{
		log:   caddy.RuntimeDir(t.TempDir()).AccessLog(),
		hosts: map[string]api.Route{}, counts: map[string]api.HostTraffic{},
	}
	for i := range 205 {
		c.hosts[fmt.Sprint(i)] = api.Route{}
		c.add(caddy.AccessEntry{Host: fmt.Sprint(i), Status: 200, DurationS: 0.5})
	}
	c.add(caddy.AccessEntry{Host: "99", Status: 503, DurationS: 2})
	c.add(caddy.AccessEntry{Host: "99", Status: 101, DurationS: 600})
	c.add(caddy.AccessEntry{Host: "unrouted", Status: 404})
	want := api.HostTraffic{Host: "99", Requests: 3, Status2xx: 1, Status5xx: 1, DurationSumMS: 2500, Slow: 1}
	if hosts, omitted := c.take(); len(hosts) != 200 || omitted != 5 || hosts[0] != want {
		t.Errorf("take() = %d hosts starting with %+v, %d omitted; want 200, %+v, 5",
			len(hosts), hosts[0], omitted, want)
	}
	if hosts, _ := c.take(); hosts == nil || len(hosts) > 0 {
		t.Errorf("second take() = %#v, want an empty list", hosts)
	}
}

func TestLargeReportKeepsEveryRoute(t *testing.T) {
	status := api.RouteStatus{Host: "a.test", Message: strings.Repeat("x", api.MaxRouteMessage)}
	r := limitSize(api.IngressReport{Routes: slices.Repeat([]api.RouteStatus{status}, 3000)})
	if data, _ := json.Marshal(r); len(data) > api.MaxBody || len(r.Routes) != 3000 {
		t.Errorf("report has %d bytes and %d routes, want at most %d and 3000", len(data), len(r.Routes), api.MaxBody)
	}
}
