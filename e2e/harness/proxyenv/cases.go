package proxyenv

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/connectproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
	"github.com/beckon-fleet/beckon/e2e/harness/mitmproxy"
)

// Expectation describes how an agent should behave behind a proxy.
type Expectation struct {
	// Transport is how the agent should be notified of new work. It is empty if
	// the agent cannot reach the server.
	Transport string
	// Message is a substring of the transport fallback reason or of the error.
	Message string
	// Intermittent means that the fault affects only some connections.
	Intermittent bool
}

// Expectations shared by several proxies.
var (
	// Streaming is expected if the proxy passes the event stream through.
	Streaming = Expectation{Transport: "stream"}
	// Buffered is expected if the proxy buffers whole responses.
	Buffered = Expectation{Transport: "long_poll", Message: "no data received within 10s"}
	// PinMismatch is expected if an untrusted proxy intercepts TLS.
	PinMismatch = Expectation{Message: "server does not match the CA pin"}
)

func (e Expectation) matches(status *api.TransportStatus) bool {
	if status == nil {
		return false
	}
	return status.Transport == e.Transport && strings.Contains(status.Reason, e.Message) ||
		e.Intermittent && status.Transport == "stream"
}

// Quirk is a proxy behavior that must not take a node offline.
type Quirk struct {
	Rules      connectproxy.Rules
	Handler    faultnet.Handler   // if set, the proxy intercepts TLS and applies it to every request
	Configure  func(*http.Server) // optionally configures the intercepting proxy
	MaxLatency time.Duration      // limit on command delivery time (default: 1s)
	Want       Expectation
}

// Quirks is keyed by the row names in docs/proxies.md.
var Quirks = map[string]Quirk{
	"closes connections after 20 s": {
		Rules: connectproxy.Rules{MaxAge: 20 * time.Second}, MaxLatency: 6 * time.Second, Want: Streaming,
	},
	"closes connections after 60 s": {
		Rules: connectproxy.Rules{MaxAge: time.Minute}, MaxLatency: 6 * time.Second, Want: Streaming,
	},
	"closes idle connections after 30 s": {
		Rules: connectproxy.Rules{IdleTimeout: 30 * time.Second}, Want: Streaming,
	},
	"delays the last chunk of a response": {
		Handler: faultnet.DelayLastChunk,
		Want: Expectation{
			Transport: "long_poll", Message: "a proxy may be buffering the stream", Intermittent: true,
		},
	},
	"buffers whole responses":            {Handler: faultnet.BufferResponse, Want: Buffered},
	"compresses every response":          {Handler: faultnet.ForceGzip, Want: Streaming},
	"strips Accept-Encoding":             {Handler: faultnet.StripAcceptEncoding, Want: Streaming},
	"serves error pages with status 200": {Handler: faultnet.MaskErrors, Want: Streaming},
	"drops requests over 100 KB":         {Handler: faultnet.LimitRequestSize(100_000), Want: Streaming},
	"supports only HTTP/1.1": {
		Handler: faultnet.StripAcceptEncoding, Configure: http1Only, Want: Streaming,
	},
}

func http1Only(s *http.Server) {
	s.Protocols = new(http.Protocols)
	s.Protocols.SetHTTP1(true)
}

// Outage is a proxy failure that takes a node offline until it is fixed.
type Outage struct {
	Rules connectproxy.Rules
	Want  Expectation
}

// Outages is keyed by the row names in docs/proxies.md.
var Outages = map[string]Outage{
	"rejects the password": {
		connectproxy.Rules{Credentials: "node:new"},
		Expectation{Message: "407 Proxy Authentication Required"},
	},
	"requires NTLM": {
		connectproxy.Rules{NTLM: true},
		Expectation{Message: "the proxy requires NTLM, which is not supported"},
	},
	"denies the address": {connectproxy.Rules{Deny: true}, Expectation{Message: "403 Forbidden"}},
	"does not respond":   {connectproxy.Rules{BlackholeAfter: -1}, Expectation{Message: "deadline exceeded"}},
	"stalls during the TLS handshake": {
		connectproxy.Rules{BlackholeAfter: 100}, Expectation{Message: "handshake timeout"},
	},
	"stalls after the first responses": {
		connectproxy.Rules{BlackholeAfter: 4000}, Expectation{Intermittent: true},
	},
	"starts intercepting TLS": {connectproxy.Rules{Intercept: true}, PinMismatch},
}

// NewProxy returns a proxy that has the quirk and reaches the server with dial.
// If it intercepts TLS, caFile is the path of its CA certificate.
func (q Quirk) NewProxy(t testing.TB, dial connectproxy.DialFunc) (proxy *connectproxy.Proxy, caFile string) {
	proxy = &connectproxy.Proxy{Dial: dial}
	proxy.SetRules(q.Rules)
	if q.Handler != nil {
		listener := memnet.New()
		mitm := mitmproxy.New(t, listener, dial, q.Configure)
		mitm.Faults.InjectAll(q.Handler)
		proxy.Dial, caFile = listener.Dial, mitm.CA
	}
	return proxy, caFile
}

// UntrustedInterceptor returns a dialer that connects through a
// TLS-intercepting proxy whose CA no agent trusts.
func UntrustedInterceptor(t testing.TB, dial connectproxy.DialFunc) connectproxy.DialFunc {
	listener := memnet.New()
	mitmproxy.New(t, listener, dial)
	return listener.Dial
}
