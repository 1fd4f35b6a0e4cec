package gateway

import (
	"errors"
	"net"
	"net/netip"
	"syscall"

	"github.com/vishvananda/netlink"
)

// ResetConnections implements [Network]. It needs CAP_NET_ADMIN and a kernel that was
// built with CONFIG_INET_DIAG_DESTROY.
func (*HostNetwork) ResetConnections(remotes map[netip.AddrPort]bool) error {
	sockets, err := netlink.SocketDiagTCP(syscall.AF_INET)
	for _, s := range sockets { // the list may be partial rather than empty if err is set
		local := &net.TCPAddr{IP: s.ID.Source, Port: int(s.ID.SourcePort)}
		remote := &net.TCPAddr{IP: s.ID.Destination.To4(), Port: int(s.ID.DestinationPort)}
		if s.State != netlink.TCP_ESTABLISHED || !remotes[remote.AddrPort()] {
			continue
		}
		destroyErr := netlink.SocketDestroy(local, remote)
		if destroyErr != nil && !errors.Is(destroyErr, syscall.ENOENT) { // ENOENT: the socket is already closed
			err = destroyErr
		}
	}
	return err
}
