package cli

import (
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/cmdline"
)

// applyPortAndRouteFlags applies --port, --publish and --route. A port that a route
// uses is not published on the host by default, so that old and new instances can run at
// the same time during a deploy.
func (inv *invocation) applyPortAndRouteFlags(s *api.Service) error {
	if !inv.IsSet("port") && !inv.IsSet("publish") && !inv.IsSet("route") {
		return nil
	}
	// If an earlier command set --port without publishing it, the port is recorded only
	// in the service's routes.
	if routed := s.RoutedPorts(); len(s.Ports) == 0 && len(routed) > 0 {
		s.Ports = []api.Port{{Target: routed[0], HostIP: loopback}}
	}
	if err := inv.applyPortFlags(s); err != nil {
		return err
	}
	if inv.IsSet("route") {
		s.Routes = nil
		for _, text := range inv.nonemptyItems("route") {
			r, err := parseRoute(text)
			if err != nil {
				return err
			}
			s.Routes = append(s.Routes, r)
		}
	}
	routed := api.Port{Target: inv.firstTCPPort(s.Ports), HostIP: loopback}
	if routed.Target == 0 && s.Build != nil {
		routed.Target = api.DefaultBuildPort
	}
	if routed.Target == 0 && len(s.Routes) > 0 && s.Archive == nil {
		return cmdline.Usagef("--route requires --port, the TCP port that the container listens on")
	}
	for i, r := range s.Routes {
		if r.Redirect == "" {
			s.Routes[i].Port = routed.Target
			s.Ports = slices.DeleteFunc(s.Ports, func(p api.Port) bool { return p == routed })
		}
	}
	return nil
}

// firstTCPPort returns the first TCP port given with --port. If there is none, it returns
// the target of the first TCP entry in ports, or else 0.
func (inv *invocation) firstTCPPort(ports []api.Port) int {
	for _, text := range inv.StringSlice("port") {
		if number, protocol := splitProtocol(text); protocol == "" {
			return parsePort(number)
		}
	}
	for _, p := range ports {
		if !isUDP(p) {
			return p.Target
		}
	}
	return 0
}

// parseRoute parses the value of --route.
func parseRoute(text string) (r api.Route, err error) {
	rest, https := strings.CutPrefix(text, "https://")
	if plain, ok := strings.CutPrefix(text, "http://"); ok {
		rest, r.TLS = plain, api.TLSNone
	}
	r.Host, _, _ = strings.Cut(rest, "/")
	r.Path = rest[len(r.Host):]
	switch normalized := r.Normalize(); {
	case !api.ValidRouteHost(normalized.Host):
		return r, cmdline.Usagef("--route: invalid value %q (examples: shop.example.com, http://example.com/api)", text)
	case https && normalized.TLS == api.TLSNone:
		return r, cmdline.Usagef("--route %s: HTTPS requires a host name", text)
	}
	return r, nil
}
