package plan

import (
	"cmp"
	"slices"

	"github.com/beckon-fleet/beckon/agent/internal/desired"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// Traffic describes where the requests for a service should go.
type Traffic struct {
	Instances []Instance
	Starting  bool   // another instance is expected to become ready
	Message   string // why an instance receives no requests; may contain secrets
}

// RouteTraffic selects the instances of a service that should receive requests.
// Instances of a pending revision are selected only if the current revision has
// none that can serve. A start-first deploy therefore switches traffic only when
// the pending revision becomes the current one.
func RouteTraffic(app desired.App, service string, o Observed) (t Traffic) {
	for _, rev := range app.Revisions() {
		if len(t.Instances) > 0 {
			break
		}
		for _, slot := range rev.Slots {
			if slot.Service != service {
				continue
			}
			inst, _ := o.Find(slot)
			if canServe(app, slot, inst) {
				t.Instances = append(t.Instances, inst)
				continue
			}
			s := Assess(rev, slot, o)
			failing := s.Phase == Failed || s.State == api.InstanceFailed || s.Health == api.Unhealthy
			t.Starting = t.Starting || !failing && s.Phase != Stopped && s.Phase != Completed
			t.Message = slot.Name() + ": " + cmp.Or(s.Message, string(s.State))
		}
	}
	return t
}

func canServe(app desired.App, slot desired.Slot, inst Instance) bool {
	if inst.State != workload.Running || !slot.WasReady || slot.Stopped ||
		cmp.Or(inst.Health, api.Healthy) != api.Healthy {
		return false
	}
	// A probe starts over when the agent restarts or a deploy changes it. Neither
	// should take an instance that has been serving out of rotation.
	return inst.Probe.Health != api.Unhealthy && (inst.Probe.Health != api.HealthStarting || app.Pending != nil)
}

// Aliases returns the port aliases that an app needs once its pending revision is
// current. An alias forwards requests from an old port to its replacement, for
// gateways (nodes that proxy requests to this one) that do not have the new routes yet.
//
// An old port gets an alias if no route uses it anymore, and those of its routes that
// still exist all point to the same new port. No alias is needed if the service has a
// single routed port in both revisions, because gateways then ignore the port number.
func Aliases(app desired.App) (aliases []desired.Alias) {
	if app.Current == nil {
		return nil
	}
	before, after := app.Current.Spec, app.Pending.Spec
	oldRoutes, newRoutes := before.Routes(""), after.Routes("")
	if slices.Equal(oldRoutes, newRoutes) {
		return app.Aliases // removing the existing aliases would reload the proxy
	}
	portOf := func(r api.AppRoute) desired.ServicePort { return desired.ServicePort{Service: r.Service, Port: r.Port} }
	newPortByRoute, routed := map[string]desired.ServicePort{}, map[desired.ServicePort]bool{}
	for _, r := range newRoutes {
		if r.Redirect == "" {
			newPortByRoute[r.Key()], routed[portOf(r)] = portOf(r), true
		}
	}
	counts := map[desired.ServicePort]int{}
	for _, r := range oldRoutes {
		a := desired.Alias{From: portOf(r), To: newPortByRoute[r.Key()]}
		if r.Redirect == "" && !routed[a.From] && routed[a.To] && !slices.Contains(aliases, a) {
			aliases = append(aliases, a)
			counts[a.From]++
		}
	}
	return slices.DeleteFunc(aliases, func(a desired.Alias) bool {
		service := a.From.Service
		return counts[a.From] > 1 || a.To.Service == service &&
			len(before.Services[service].RoutedPorts()) == 1 && len(after.Services[service].RoutedPorts()) == 1
	})
}
