package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
)

// planRoutes adds the effect on routed requests to a service's plan, whose action
// and downtime must already be set.
func planRoutes(p *api.ServicePlan, current []Current, next api.AppSpec) {
	service := next.Services[p.Name]
	p.RequestsWait = p.Downtime && len(service.RoutedPorts()) > 0
	for _, c := range current {
		old := c.Spec.Services[p.Name]
		p.AddedRoutes = append(p.AddedRoutes, routesOnlyIn(service, old)...)
		p.RemovedRoutes = append(p.RemovedRoutes, routesOnlyIn(old, service)...)
		if p.RequestsWait && p.Action == api.ServiceReplace {
			p.StopFirstReason = cmp.Or(p.StopFirstReason, stopFirstReason(c.Spec, next, p.Name))
		}
	}
	slices.Sort(p.AddedRoutes)
	slices.Sort(p.RemovedRoutes)
	p.AddedRoutes, p.RemovedRoutes = slices.Compact(p.AddedRoutes), slices.Compact(p.RemovedRoutes)
}

// routesOnlyIn returns the keys of the routes that a has and b does not.
func routesOnlyIn(a, b api.Service) []string {
	keys := map[string]bool{}
	for _, r := range a.Routes {
		keys[r.Normalize().Key()] = true
	}
	for _, r := range b.Routes {
		delete(keys, r.Normalize().Key())
	}
	return slices.Collect(maps.Keys(keys))
}

// describeRoute formats the settings of a route, other than its host and path.
func describeRoute(r api.Route) string {
	text := fmt.Sprint("port ", r.Port)
	if r.Redirect != "" {
		text = "redirect to " + r.Redirect
	}
	if r.StripPath {
		text += ", strip_path=true"
	}
	if r.Certificate != "" {
		return text + ", certificate=" + r.Certificate
	}
	return text + ", tls=" + string(r.TLS)
}
