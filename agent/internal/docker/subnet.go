package docker

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
)

// isPoolExhausted reports whether err means that the engine has no free subnet for a
// new network. The message differs between engines.
func isPoolExhausted(err error) bool {
	return slices.ContainsFunc([]string{
		"non-overlapping IPv4 address pool", "address pools have been fully subnetted", "could not find free subnet",
	}, func(pattern string) bool { return strings.Contains(err.Error(), pattern) })
}

// fallbackSubnet picks a subnet when the engine's built-in pools, which hold
// about 30 networks, are exhausted. An administrator who configured the pools
// has decided which addresses are safe, so there is no fallback in that case.
func (d *Driver) fallbackSubnet(ctx context.Context) (netip.Prefix, error) {
	f, err := d.detectFeatures(ctx)
	if err != nil {
		return netip.Prefix{}, err
	}
	networks, err := d.listNetworks(ctx)
	if err != nil {
		return netip.Prefix{}, err
	}
	routes, _ := os.ReadFile("/proc/net/route") // Linux only
	subnet, ok := freeSubnet(append(parseRoutes(string(routes)), subnetsOf(networks...)...))
	if !ok || f.customPools {
		return netip.Prefix{}, errorf(Refused, "the Docker engine has no free subnets: run 'docker network prune' "+
			"on the node, or extend default-address-pools in daemon.json and restart Docker")
	}
	return subnet, nil
}

// freeSubnet returns the first /24 in 10.213.0.0/16 that is not in use.
func freeSubnet(used []netip.Prefix) (netip.Prefix, bool) {
	for i := range 256 {
		subnet := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 213, byte(i), 0}), 24)
		if !slices.ContainsFunc(used, subnet.Overlaps) {
			return subnet, true
		}
	}
	return netip.Prefix{}, false
}

func subnetsOf(networks ...network.Summary) (subnets []netip.Prefix) {
	for _, n := range networks {
		for _, pool := range n.IPAM.Config {
			subnets = append(subnets, pool.Subnet)
		}
	}
	return subnets
}

// parseRoutes returns the destinations in /proc/net/route. It omits default
// routes, including the two /1 routes with which VPNs often replace them.
func parseRoutes(table string) (routes []netip.Prefix) {
	for line := range strings.Lines(table) {
		if fields := strings.Fields(line); len(fields) > 7 {
			if bits, _ := net.IPMask(parseProcAddr(fields[7]).AsSlice()).Size(); bits > 1 {
				routes = append(routes, netip.PrefixFrom(parseProcAddr(fields[1]), bits))
			}
		}
	}
	return routes
}

// parseProcAddr parses an address in /proc/net, which consists of hexadecimal
// 32-bit words in host byte order. It returns the zero value if text is invalid.
func parseProcAddr(text string) netip.Addr {
	raw, err := hex.DecodeString(text)
	if err != nil || len(raw)%4 != 0 {
		return netip.Addr{}
	}
	for word := range slices.Chunk(raw, 4) {
		binary.NativeEndian.PutUint32(word, binary.BigEndian.Uint32(word))
	}
	addr, _ := netip.AddrFromSlice(raw)
	return addr.Unmap()
}
