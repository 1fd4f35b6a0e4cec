package mesh

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
)

const (
	// defaultMTU fits through nearly every network, so transfers work even if ICMP is
	// blocked and a smaller link on the path cannot be discovered.
	defaultMTU = 1280
	minMTU     = 576
	// tunnelOverhead is the size of the IPv6, UDP and WireGuard headers.
	tunnelOverhead = 80
)

// errRangeConflict reports that the mesh range overlaps the node's network. Its
// text is only a verb because callers wrap it in the middle of a sentence.
var errRangeConflict = errors.New("overlaps")

// hostNetwork describes the node's network, apart from the mesh interface.
type hostNetwork struct {
	routes       []route
	mtu          int        // smallest MTU of the links toward the peers; 0 if unknown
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

// checkServerAndDNS returns an error if meshRange contains the server, its forward
// proxy or a name server. checkRange misses these addresses if they are reached
// through the default route, and a node that is cut off from them could never receive
// a corrected range.
func checkServerAndDNS(meshRange netip.Prefix, server netip.Addr, resolvConf string) error {
	if meshRange.Contains(server) {
		return fmt.Errorf("the mesh range %s %w %s, through which the node reaches the server",
			meshRange, errRangeConflict, server)
	}
	for line := range strings.Lines(resolvConf) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[0] == "nameserver" {
			if address, err := netip.ParseAddr(fields[1]); err == nil && meshRange.Contains(address) {
				return fmt.Errorf("the mesh range %s %w the node's name server %s", meshRange, errRangeConflict, address)
			}
		}
	}
	return nil
}

// readResolvConf returns the node's DNS settings, including the upstream servers of
// systemd-resolved.
func readResolvConf() (text string) {
	for _, path := range []string{"/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"} {
		data, _ := os.ReadFile(path) // both are optional
		text += string(data) + "\n"
	}
	return text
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
