package link

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// A hop is a way to the server on which a proxy may open TLS that this machine was
// told to trust with that. The certificate shown decides: to the server's
// own the node shows its own; under the proxy's it signs requests, and believes
// answers that are signed (PROTOCOL.md section 3.4).
type hop struct {
	link   *Link
	direct http.RoundTripper // takes the server's certificate only
	opened http.RoundTripper // takes the proxy's only
}

// RoundTrip goes the way that worked last. Where another certificate is shown
// there, the network is another one, and the other way is tried.
func (h *hop) RoundTrip(r *http.Request) (*http.Response, error) {
	first, second := h.direct, h.opened
	if h.link.InterceptingProxy() != nil {
		first, second = second, first
	}
	again := r.Clone(r.Context())
	answer, err := first.RoundTrip(r)
	if !stranger(err) {
		return answer, err
	}
	if r.GetBody != nil {
		body, err := r.GetBody()
		if err != nil {
			return nil, err
		}
		again.Body = body
	}
	answer, otherwise := second.RoundTrip(again)
	if !stranger(otherwise) {
		return answer, otherwise
	}
	if _, ok := errors.AsType[*client.PinError](err); !ok {
		err, otherwise = otherwise, err
	}
	return nil, fmt.Errorf("%w; and no CA that --proxy-ca names has issued it: %w", err, otherwise)
}

// stranger reports whether a certificate was refused.
func stranger(err error) bool {
	_, pinned := errors.AsType[*client.PinError](err)
	_, foreign := errors.AsType[*tls.CertificateVerificationError](err)
	return pinned || foreign
}

// InterceptingProxy is who opens TLS on the way, as the last answer has it; nil for nobody.
func (l *Link) InterceptingProxy() *api.Proxy {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.proxy
}

// met keeps by whose certificate an answer came: a proxy's, or the server's.
type met struct {
	http.RoundTripper
	link  *Link
	proxy bool
}

func (m met) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := m.RoundTripper.RoundTrip(r)
	if err != nil || answer.TLS == nil { // the second where a Wrap has answered
		return answer, err
	}
	var there *api.Proxy
	if m.proxy {
		leaf := answer.TLS.PeerCertificates[0] // without one there is no answer
		there = &api.Proxy{Issuer: api.Truncate(api.Printable(leaf.Issuer.String()), 255), SHA256: string(seal.PinOf(leaf))}
	}
	m.link.mu.Lock()
	defer m.link.mu.Unlock()
	m.link.proxy = there
	return answer, nil
}
