package link

import (
	"crypto/tls"
	"net/http"

	"github.com/beckon-fleet/beckon/api/seal"
)

// protocols are the ways over the newest HTTP that both sides speak, and over HTTP/1.1.
type protocols struct {
	link     *Link
	now, old http.RoundTripper
}

// RoundTrip goes the way that Old has said.
func (p protocols) RoundTrip(r *http.Request) (*http.Response, error) {
	return p.over(p.link.old.Load()).RoundTrip(r)
}

func (p protocols) over(old bool) http.RoundTripper {
	if old {
		return p.old
	}
	return p.now
}

// ForceHTTP1 has the following calls made over HTTP/1.1 only, or no longer: some who stand on
// the way bear no HTTP/2.
func (l *Link) ForceHTTP1(old bool) { l.old.Store(old) }

// HTTP1Forced reports whether calls are made over HTTP/1.1 only.
func (l *Link) HTTP1Forced() bool { return l.old.Load() }

// way is that of one certificate, over HTTP/1.1 only where old says so.
func (l *Link) way(conns *conns, config *tls.Config, certificate *tls.Certificate, pins []seal.Pin, old bool) (http.RoundTripper, transports) {
	transport := l.cfg.transport(conns, config.Clone(), old) // net/http writes into it
	way := l.wrap(transport)
	if l.cfg.ProxyCAs == nil {
		return way, transports{transport}
	}
	second := l.cfg.transport(conns, &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: l.cfg.ProxyCAs, Time: l.Now}, old)
	return &hop{l, met{way, l, false}, l.opened(met{l.wrap(second), l, true}, certificate, pins)}, transports{transport, second}
}
