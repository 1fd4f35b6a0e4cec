//go:build !linux

package gateway

import "net/netip"

// ResetConnections does nothing, because the mesh requires Linux.
func (*HostNetwork) ResetConnections(map[netip.AddrPort]bool) error { return nil }
