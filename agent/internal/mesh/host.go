package mesh

import (
	"errors"
	"fmt"
	"net/netip"
)

const (
	// defaultMTU fits through nearly every network, so transfers work even if ICMP is
	// blocked and a smaller link on the path cannot be discovered.
	defaultMTU = 1280
	minMTU     = 576
	// tunnelOverhead is the size of the IPv6, UDP and WireGuard headers.
	tunnelOverhead = 80
)

var errRangeConflict = errors.New("overlaps")

// hostNetwork describes the node's network, apart from the mesh interface.
type hostNetwork struct {
	routes       []route
	mtu          int        // smallest of the links toward the peers; 0 if unknown
	localAddress netip.Addr // zero if unknown
}

// A route is an IPv4 route in any table. That includes the local table, which has
// an entry for each address of the node.
type route struct {
	destination netip.Prefix
	link        string // empty for a route without an interface, such as a blackhole
}

// checkRange returns an error that names a route that overlaps meshRange. It ignores
// default routes, which VPNs often split in halves.
func checkRange(meshRange netip.Prefix, routes []route) error {
	for _, r := range routes {
		if r.destination.Bits() <= 1 || !r.destination.Overlaps(meshRange) {
			continue
		}
		name := r.destination.String()
		if r.link != "" {
			name += " on interface " + r.link
		}
		return fmt.Errorf("the mesh range %s %w the node's route %s", meshRange, errRangeConflict, name)
	}
	return nil
}

// tunnelMTU returns the MTU of the mesh interface. Either argument may be 0.
func tunnelMTU(configured, outerLink int) int {
	switch {
	case configured != 0:
		return configured
	case outerLink == 0:
		return defaultMTU
	}
	return max(minMTU, min(defaultMTU, outerLink-tunnelOverhead))
}
