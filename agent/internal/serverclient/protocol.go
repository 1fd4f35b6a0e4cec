package serverclient

import (
	"crypto/tls"
	"net/http"

	"github.com/beckon-fleet/beckon/api/seal"
)

// protocolSwitch selects between a transport that negotiates the HTTP version
// and one restricted to HTTP/1.1.
type protocolSwitch struct {
	client            *Client
	negotiated, http1 http.RoundTripper
}

// RoundTrip uses the transport selected by [Client.ForceHTTP1].
func (p protocolSwitch) RoundTrip(r *http.Request) (*http.Response, error) {
	return p.pick(p.client.http1.Load()).RoundTrip(r)
}

func (p protocolSwitch) pick(http1 bool) http.RoundTripper {
	if http1 {
		return p.http1
	}
	return p.negotiated
}

// ForceHTTP1 sets whether later requests are restricted to HTTP/1.1. Some
// intermediaries break HTTP/2.
func (c *Client) ForceHTTP1(http1 bool) { c.http1.Store(http1) }

// HTTP1Forced reports whether requests are restricted to HTTP/1.1.
func (c *Client) HTTP1Forced() bool { return c.http1.Load() }

// newRoundTripper builds the transport stack for one certificate and HTTP
// version. It also returns the underlying transports.
func (c *Client) newRoundTripper(
	conns *connTracker, config *tls.Config, certificate *tls.Certificate, pins []seal.Pin, http1 bool,
) (http.RoundTripper, transports) {
	transport := c.cfg.transport(conns, config.Clone(), http1) // net/http modifies the config
	rt := c.wrap(transport)
	if c.cfg.ProxyCAs == nil {
		return rt, transports{transport}
	}
	proxyConfig := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: c.cfg.ProxyCAs, Time: c.Now}
	intercepted := c.cfg.transport(conns, proxyConfig, http1)
	viaProxy := peerRecorder{RoundTripper: c.wrap(newNoResendTransport(intercepted)), client: c, intercepted: true}
	return &modeSelector{
		client: c,
		direct: peerRecorder{RoundTripper: rt, client: c},
		signed: c.signedModeTransport(viaProxy, certificate, pins),
	}, transports{transport, intercepted}
}
