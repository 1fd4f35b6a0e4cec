package mesh

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
)

// internetAddress stands for any destination that uses the default route (RFC 5737).
var internetAddress = netip.AddrFrom4([4]byte{192, 0, 2, 1})

// inspectHost reads the node's routes, except those of the mesh interface, and finds
// the links that lead to the internet and to the given endpoints.
func inspectHost(meshInterface string, endpoints []netip.Addr) (host hostNetwork, err error) {
	routes, err := listRoutes()
	if err != nil {
		return host, err
	}
	interfaces, err := net.Interfaces()
	if err != nil {
		return host, err
	}
	links := map[int]net.Interface{}
	for _, link := range interfaces {
		links[link.Index] = link
	}
	for _, r := range routes {
		destination, err := netip.ParsePrefix(r.Dst.String())
		link, known := links[r.LinkIndex]
		if err == nil && link.Name != meshInterface && (known || r.LinkIndex == 0) {
			host.routes = append(host.routes, route{destination, link.Name})
		}
	}
	slices.SortFunc(endpoints, netip.Addr.Compare)
	for _, destination := range append([]netip.Addr{internetAddress}, slices.Compact(endpoints)...) {
		found, err := netlink.RouteGet(destination.AsSlice())
		if err != nil || len(found) == 0 {
			continue // unreachable
		}
		if link, ok := links[found[0].LinkIndex]; ok && link.Name != meshInterface {
			host.mtu = min(cmp.Or(host.mtu, link.MTU), link.MTU)
		}
		if source, ok := netip.AddrFromSlice(found[0].Src); ok && destination == internetAddress {
			host.localAddress = source.Unmap()
		}
	}
	return host, nil
}

// listRoutes returns the IPv4 routes of all tables.
func listRoutes() (routes []netlink.Route, err error) {
	for range 5 {
		routes, err = netlink.RouteListFiltered(netlink.FAMILY_V4, &netlink.Route{}, netlink.RT_FILTER_TABLE)
		if !errors.Is(err, netlink.ErrDumpInterrupted) { // retry if the routes changed during the dump
			break
		}
	}
	return routes, err
}
