package gateway

import (
	"context"
	"net"
	"net/netip"
)

// Network connects a gateway to its nodes.
type Network interface {
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
	// ResetConnections aborts the TCP connections to a set of IPv4 addresses,
	// including those of other processes.
	ResetConnections(remotes map[netip.AddrPort]bool) error
}

// HostNetwork is the [Network] of this machine.
type HostNetwork struct{ net.Dialer }
