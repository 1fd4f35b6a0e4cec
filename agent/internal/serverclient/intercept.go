package serverclient

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

// modeSelector chooses between mutual TLS and signed mode when the agent trusts
// a TLS-intercepting proxy. It uses mutual TLS if the peer presents the
// server's certificate, and signed requests and responses if it presents the
// proxy's. See PROTOCOL.md, "Signed mode".
type modeSelector struct {
	client *Client
	direct http.RoundTripper // accepts only the server's certificate
	signed http.RoundTripper // accepts only the proxy's certificate
}

// RoundTrip tries the mode that worked last. If that mode rejects the peer's
// certificate, the network has changed, so RoundTrip tries the other mode.
func (s *modeSelector) RoundTrip(r *http.Request) (*http.Response, error) {
	first, second := s.direct, s.signed
	if s.client.InterceptingProxy() != nil {
		first, second = second, first
	}
	retryReq := r.Clone(r.Context())
	resp, err := first.RoundTrip(r)
	if !isUntrustedCert(err) {
		return resp, err
	}
	if r.GetBody != nil {
		body, err := r.GetBody()
		if err != nil {
			return nil, err
		}
		retryReq.Body = body
	}
	resp, secondErr := second.RoundTrip(retryReq)
	if !isUntrustedCert(secondErr) {
		return resp, secondErr
	}
	if _, ok := errors.AsType[*client.PinError](err); !ok {
		err, secondErr = secondErr, err
	}
	return nil, fmt.Errorf("%w; it was also not issued by a CA in --proxy-ca: %w", err, secondErr)
}

// isUntrustedCert reports whether the peer's certificate was rejected.
func isUntrustedCert(err error) bool {
	_, pinMismatch := errors.AsType[*client.PinError](err)
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	return pinMismatch || unverified
}

// InterceptingProxy returns the proxy that intercepted TLS for the most recent
// response, or nil if there was none.
func (c *Client) InterceptingProxy() *api.Proxy {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.proxy
}

// peerRecorder records whether responses arrive directly or through a
// TLS-intercepting proxy.
type peerRecorder struct {
	http.RoundTripper
	client      *Client
	intercepted bool
}

func (p peerRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := p.RoundTripper.RoundTrip(r)
	if err != nil || resp.TLS == nil { // TLS is nil if WrapTransport synthesized the response
		return resp, err
	}
	var proxy *api.Proxy
	if p.intercepted {
		leaf := resp.TLS.PeerCertificates[0] // a completed handshake has a certificate
		proxy = &api.Proxy{
			Issuer: api.Truncate(api.Printable(leaf.Issuer.String()), 255),
			SHA256: string(seal.PinOf(leaf)),
		}
	}
	p.client.mu.Lock()
	defer p.client.mu.Unlock()
	p.client.proxy = proxy
	return resp, nil
}
