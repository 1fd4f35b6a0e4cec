package plan

import (
	"slices"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func routedSnapshot(web api.Service, routes ...api.Route) Snapshot {
	web.Routes = routes
	return Snapshot{Spec: api.AppSpec{Services: map[string]api.Service{"web": web}}}
}

func TestRouteChanges(t *testing.T) {
	web := api.Service{Image: "web"}
	old := Current{Snapshot: routedSnapshot(web, api.Route{Host: "a", Port: 80}, api.Route{Host: "b", Port: 80})}
	next := routedSnapshot(web, api.Route{Host: "c", Path: "/x", Port: 80}, api.Route{Host: "A.", Port: 81})
	p, actions := build(t, next, old, old)
	if s := p.Services[0]; actions != "web:unchanged" ||
		!slices.Equal(s.AddedRoutes, []string{"c/x"}) || !slices.Equal(s.RemovedRoutes, []string{"b/"}) {
		t.Errorf("Build() = %+v, want unchanged, with c/x added and b/ removed", s)
	}
	want := api.Change{
		Path: "services.web.routes.a/", Op: "change", Old: "port 80, tls=internal", New: "port 81, tls=internal",
	}
	if len(p.Changes) != 3 || p.Changes[0] != want {
		t.Errorf("changes = %+v, want three, starting with %+v", p.Changes, want)
	}
}

func TestRoutedServiceStopsFirstOnlyWithReason(t *testing.T) {
	route := api.Route{Host: "a", Port: 80}
	for want, web := range map[string]api.Service{
		"":                 {},
		"a writable mount": {Mounts: []api.Mount{{Type: api.MountVolume, Target: "/data"}}},
		"a published port": {Ports: []api.Port{{Target: 80}}, UpdateOrder: api.StartFirst},
		"its update order": {UpdateOrder: api.StopFirst},
	} {
		old := Current{routedSnapshot(web, route), []api.Instance{{Service: "web", State: api.InstanceRunning}}}
		web.Image = "new"
		p, _ := build(t, routedSnapshot(web, route), old)
		s, stops := p.Services[0], want != ""
		if s.StopFirstReason != want || s.Downtime != stops || s.RequestsWait != stops {
			t.Errorf("Build() = %+v, want the stop-first reason %q", s, want)
		}
	}
}
