package link

import (
	"context"
	"net/netip"
	"syscall"

	"github.com/beckon-fleet/beckon/api/client"
)

// Server returns the current server URL, https://host:port.
func (l *Link) Server() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cfg.Server
}

// SetServer directs later requests to another server. Open streams end with
// [ErrReconfigured].
func (l *Link) SetServer(server string) {
	l.mu.Lock()
	cancelStreams := l.cancelStreams
	l.cfg.Server = server
	l.client = &client.Client{Base: server, HTTP: l.client.HTTP, Header: l.client.Header}
	l.streamCtx, l.cancelStreams = context.WithCancel(context.Background())
	l.mu.Unlock()
	cancelStreams()
}

// ProxyRoute describes the forward proxy used for the current server, or why there
// is none.
func (l *Link) ProxyRoute() string { return l.cfg.Proxy.Describe(l.Server()) }

// ViaProxy reports whether requests pass through a forward or TLS-intercepting proxy.
func (l *Link) ViaProxy() bool {
	return l.cfg.Proxy.Proxied(l.Server()) || l.InterceptingProxy() != nil
}

// DialedIP returns the IP address of the server or forward proxy in the latest
// connection attempt, even if that failed. It is zero before the first one.
func (l *Link) DialedIP() netip.Addr {
	if ip := l.dialedIP.Load(); ip != nil {
		return *ip
	}
	return netip.Addr{}
}

// recordDial implements [net.Dialer.Control].
func (l *Link) recordDial(_, address string, _ syscall.RawConn) error {
	if target, err := netip.ParseAddrPort(address); err == nil {
		l.dialedIP.Store(new(target.Addr().Unmap()))
	}
	return nil
}
