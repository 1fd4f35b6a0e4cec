package serverclient

import (
	"context"
	"net/netip"
	"syscall"

	"github.com/beckon-fleet/beckon/api/client"
)

// Server returns the current server URL, https://host:port.
func (c *Client) Server() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cfg.Server
}

// SetServer directs later requests to another server. Open streams end with
// [ErrReconfigured].
func (c *Client) SetServer(server string) {
	c.mu.Lock()
	cancelStreams := c.cancelStreams
	c.cfg.Server = server
	c.client = &client.Client{Base: server, HTTP: c.client.HTTP, Header: c.client.Header}
	c.streamCtx, c.cancelStreams = context.WithCancel(context.Background())
	c.mu.Unlock()
	cancelStreams()
}

// ProxyRoute describes the forward proxy used for the current server, or why there
// is none.
func (c *Client) ProxyRoute() string { return c.cfg.Proxy.Describe(c.Server()) }

// ViaProxy reports whether requests pass through a forward or TLS-intercepting proxy.
func (c *Client) ViaProxy() bool {
	return c.cfg.Proxy.Proxied(c.Server()) || c.InterceptingProxy() != nil
}

// DialedIP returns the IP address of the server or forward proxy in the latest
// connection attempt, even if that failed. It is zero before the first one.
func (c *Client) DialedIP() netip.Addr {
	if ip := c.dialedIP.Load(); ip != nil {
		return *ip
	}
	return netip.Addr{}
}

// recordDial implements [net.Dialer.Control].
func (c *Client) recordDial(_, address string, _ syscall.RawConn) error {
	if target, err := netip.ParseAddrPort(address); err == nil {
		c.dialedIP.Store(new(target.Addr().Unmap()))
	}
	return nil
}
