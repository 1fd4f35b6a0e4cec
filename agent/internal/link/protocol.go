package link

import (
	"crypto/tls"
	"net/http"

	"github.com/beckon-fleet/beckon/api/seal"
)

// protocolSwitch selects between a transport that negotiates the HTTP version
// and one restricted to HTTP/1.1.
type protocolSwitch struct {
	link              *Link
	negotiated, http1 http.RoundTripper
}

// RoundTrip uses the transport selected by [Link.ForceHTTP1].
func (p protocolSwitch) RoundTrip(r *http.Request) (*http.Response, error) {
	return p.pick(p.link.http1.Load()).RoundTrip(r)
}

func (p protocolSwitch) pick(http1 bool) http.RoundTripper {
	if http1 {
		return p.http1
	}
	return p.negotiated
}

// ForceHTTP1 sets whether later requests are restricted to HTTP/1.1. Some
// intermediaries break HTTP/2.
func (l *Link) ForceHTTP1(http1 bool) { l.http1.Store(http1) }

// HTTP1Forced reports whether requests are restricted to HTTP/1.1.
func (l *Link) HTTP1Forced() bool { return l.http1.Load() }

// newRoundTripper builds the transport stack for one certificate and HTTP
// version. It also returns the underlying transports.
func (l *Link) newRoundTripper(
	conns *connTracker, config *tls.Config, certificate *tls.Certificate, pins []seal.Pin, http1 bool,
) (http.RoundTripper, transports) {
	transport := l.cfg.transport(conns, config.Clone(), http1) // net/http modifies the config
	rt := l.wrap(transport)
	if l.cfg.ProxyCAs == nil {
		return rt, transports{transport}
	}
	proxyConfig := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: l.cfg.ProxyCAs, Time: l.Now}
	intercepted := l.cfg.transport(conns, proxyConfig, http1)
	viaProxy := peerRecorder{RoundTripper: l.wrap(newNoResendTransport(intercepted)), link: l, intercepted: true}
	return &modeSelector{
		link:   l,
		direct: peerRecorder{RoundTripper: rt, link: l},
		signed: l.signedMode(viaProxy, certificate, pins),
	}, transports{transport, intercepted}
}
