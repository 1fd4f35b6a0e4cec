package scheduler

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/beckon-fleet/beckon/api"
)

// FixedPorts returns the host ports that an app reserves on each of its nodes. It
// omits jobs (services that run to completion), and ports that the agent chooses.
func FixedPorts(spec api.AppSpec) (ports []api.Port) {
	for _, name := range spec.ServiceNames() {
		service := spec.Services[name]
		if spec.IsJob(name) || service.ReplicaCount() == 0 {
			continue
		}
		for _, p := range service.Ports {
			if p.Published > 0 && p.PublishedEnd <= p.Published {
				p.Protocol = cmp.Or(p.Protocol, "tcp")
				ports = append(ports, p)
			}
		}
	}
	return ports
}

// checkPorts returns why n cannot publish the app's fixed ports, or "" if it can.
func (f *filter) checkPorts(n *Node) string {
	for _, want := range f.ports {
		conflicts := func(used api.Port) bool {
			return want.Published == used.Published && want.Protocol == used.Protocol &&
				addressesOverlap(want.HostIP, used.HostIP)
		}
		if slices.ContainsFunc(n.ReservedPorts, conflicts) {
			return fmt.Sprintf("another app publishes port %d/%s", want.Published, want.Protocol)
		}
		if slices.ContainsFunc(n.SystemPorts, conflicts) {
			return fmt.Sprintf("ingress or the mesh uses port %d/%s", want.Published, want.Protocol)
		}
	}
	return ""
}

// addressesOverlap reports whether two bind addresses conflict. An empty one
// stands for all interfaces.
func addressesOverlap(a, b string) bool {
	x, errX := netip.ParseAddr(a)
	y, errY := netip.ParseAddr(b)
	return errX != nil || errY != nil || x == y ||
		x.Is4() == y.Is4() && (x.IsUnspecified() || y.IsUnspecified())
}
