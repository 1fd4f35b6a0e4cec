// Package link is the agent's way to its server: one connection where that is
// possible, under the pinned CA, with what every request must say.
package link

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/rand/v2"
	"mime"
	"net"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

const (
	callTimeout = 30 * time.Second // of a call, beside what it asks the server to wait
	dialTimeout = 10 * time.Second
	openTimeout = 10 * time.Second // until the first byte of a stream
)

// Config is what a link is made of.
type Config struct {
	Server        string // https://host:port
	Version       string
	Session       string // "" before there is one
	Clock         func() time.Time
	Dial          func(ctx context.Context, network, address string) (net.Conn, error) // nil is the network's
	WrapTransport func(http.RoundTripper) http.RoundTripper                            // sees every request and answer; nil for nobody
	Proxy         *ProxyConfig                                                         // the proxy to go by; nil for none
	ProxyCAs      *x509.CertPool                                                       // CAs of proxies that may open TLS on the way; nil lets none
	Keys          func() seal.Keys                                                     // that sign answers then; not needed before a join
}

// ErrReconfigured says that a stream ended because the link has another certificate,
// or leads to another server.
var ErrReconfigured = errors.New("the way to the server was changed")

// Link is a way to the server. The zero time offset is the agent's own clock.
type Link struct {
	cfg Config

	old atomic.Bool // calls are made over HTTP/1.1

	mu        sync.Mutex
	client    *client.Client
	transport transports
	conns     *conns     // of transport
	retired   transports // of the certificate before
	pins      []seal.Pin
	pair      *tls.Certificate
	offset    time.Duration   // of the server's clock to ours
	learned   bool            // the offset is known
	proxy     *api.Proxy      // who opens TLS on the way; nil for nobody
	used      context.Context // ends when the transport is another one
	unuse     context.CancelFunc
}

// New returns a link that trusts servers under the pins only. certificate is
// nil before a join.
func New(cfg Config, certificate *tls.Certificate, pins ...seal.Pin) *Link {
	l := &Link{cfg: cfg}
	l.SetCertificate(certificate, pins...)
	return l
}

// SetCertificate has the following calls made with another certificate, on new
// connections: the old ones are the old certificate's.
func (l *Link) SetCertificate(certificate *tls.Certificate, pins ...seal.Pin) {
	config := client.PinnedTLS(l.Now, pins...)
	if certificate != nil {
		config.Certificates = []tls.Certificate{*certificate}
	}
	conns := &conns{dial: l.cfg.Dial, open: map[*conn]struct{}{}}
	if conns.dial == nil {
		conns.dial = (&net.Dialer{Timeout: dialTimeout, KeepAlive: 30 * time.Second}).DialContext
	}
	conns.dial = l.cfg.Proxy.to(conns.dial, l.cfg.ProxyCAs)
	now, all := l.way(conns, config, certificate, pins, false)
	old, older := l.way(conns, config, certificate, pins, true)
	l.mu.Lock()
	unuse := l.unuse
	l.retired, l.transport, l.conns, l.pins, l.pair = l.transport, append(all, older...), conns, pins, certificate
	l.client = client.New(l.cfg.Server, protocols{l, now, old}, l.cfg.header())
	l.used, l.unuse = context.WithCancel(context.Background())
	l.mu.Unlock()
	if unuse != nil {
		unuse()
	}
}

// Reconnect has the following calls made on new connections.
func (l *Link) Reconnect() {
	l.mu.Lock()
	pair, pins := l.pair, l.pins
	l.mu.Unlock()
	l.SetCertificate(pair, pins...)
}

// opened is the way through a proxy that opens TLS: before a join that is sealed,
// and after it each request is signed.
func (l *Link) opened(way http.RoundTripper, certificate *tls.Certificate, pins []seal.Pin) http.RoundTripper {
	if certificate == nil {
		return sealing{way, l, pins[0]}
	}
	return signing{way, l, certificate.PrivateKey.(ed25519.PrivateKey)} // no node has another kind
}

func (l *Link) wrap(way http.RoundTripper) http.RoundTripper {
	if l.cfg.WrapTransport != nil {
		way = l.cfg.WrapTransport(way)
	}
	return socks{way}
}

// transports are those of one certificate.
type transports []*http.Transport

// CloseIdleConnections does that for all of them.
func (all transports) CloseIdleConnections() {
	for _, t := range all {
		t.CloseIdleConnections()
	}
}

func (c Config) transport(conns *conns, config *tls.Config, old bool) *http.Transport {
	var spoken http.Protocols
	spoken.SetHTTP1(true)
	spoken.SetHTTP2(!old)
	return &http.Transport{
		Protocols:              &spoken,
		Proxy:                  c.Proxy.take,
		ProxyConnectHeader:     http.Header{"User-Agent": {"beckon-agent/" + c.Version}},
		OnProxyConnectResponse: connected,
		DialContext:            conns.Dial,
		TLSClientConfig:        config,
		TLSHandshakeTimeout:    dialTimeout,
		ResponseHeaderTimeout:  callTimeout + api.MaxWait.Duration(),
		IdleConnTimeout:        100 * time.Second, // below the server's, so that no request meets a closing connection
		MaxResponseHeaderBytes: 64 << 10,
		HTTP2:                  &http.HTTP2Config{SendPingTimeout: 30 * time.Second, PingTimeout: 15 * time.Second},
	}
}

// header is what every request says.
func (c Config) header() http.Header {
	header := http.Header{}
	header.Set(api.HeaderProtocol, strconv.Itoa(api.Protocol))
	header.Set(api.HeaderAgentVersion, c.Version)
	header.Set("User-Agent", "beckon-agent/"+c.Version)
	if c.Session != "" {
		header.Set(api.HeaderAgentSession, c.Session)
	}
	return header
}

// SetSession has the following calls say another instance.
func (l *Link) SetSession(instance string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cfg.Session = instance
	l.client = &client.Client{Base: l.client.Base, HTTP: l.client.HTTP, Header: l.cfg.header()}
}

// Close ends the connections.
func (l *Link) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unuse()
	l.conns.close()
	l.retired.CloseIdleConnections()
}

// Call makes one call. wait is what it asks the server to wait. After a
// time-out the connections are dropped: they may be dead without knowing it.
func Call[Req, Res any](ctx context.Context, l *Link, e api.Endpoint[Req, Res], req Req, wait time.Duration) (Res, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout+wait)
	defer cancel()
	l.mu.Lock()
	c, conns, retired, began := l.client, l.conns, l.retired, time.Now()
	l.mu.Unlock()
	retired.CloseIdleConnections() // what was busy when it was retired is not for ever
	res, err := client.Call(ctx, c, e, req)
	if untimely(err) && l.askTime(ctx) == nil {
		res, err = client.Call(ctx, c, e, req)
	}
	if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
		conns.drop(began)
	}
	conns.ended(err)
	return res, err
}

// Ceiling bounds the pauses after failures.
const Ceiling = 30 * time.Second

// fastest bounds the first of them.
const fastest = 2 * time.Second

// Backoff is the pause after so many failures in a row: at least one second,
// and below a bound that doubles from two seconds to thirty, with jitter over
// all of it, so that a fleet does not come back as one.
func Backoff(failures int) time.Duration {
	const least = fastest / 2
	most := min(fastest<<min(failures-1, 8), Ceiling)
	return least + rand.N(most-least)
}

// Pause is what an error asks for. Only our own server can slow an agent down;
// weather and the network are retried for ever. A Retry-After is obeyed up to
// five minutes, with jitter on top.
func Pause(err error, failures int) time.Duration {
	var asked time.Duration
	if problem, ok := errors.AsType[*api.Error](err); ok {
		if problem.NextAction() == api.ActionRetrySlowly {
			return api.SlowRetryInterval
		}
		asked = problem.RetryAfter
	}
	if w, ok := errors.AsType[*client.IntermediaryError](err); ok {
		asked = w.RetryAfter
	}
	if asked > 0 {
		return min(asked, api.SlowRetryInterval) + rand.N(fastest)
	}
	return Backoff(failures)
}

// Listen opens the event stream once and returns when it ends; opened says
// whether it ever was one. It shares the connection of the calls, unless old has it
// made over HTTP/1.1, and ends when the certificate is changed: the old connection is
// to go.
func (l *Link) Listen(ctx context.Context, old bool, on func(event string, data []byte)) (opened bool, err error) {
	return l.listen(ctx, old, api.Stream.Path, openTimeout, on)
}

// listen is Listen at any path. open is within what the first byte must come.
func (l *Link) listen(ctx context.Context, old bool, path string, open time.Duration, on func(event string, data []byte)) (opened bool, err error) {
	l.mu.Lock()
	c, used := l.client, l.used
	l.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(used, cancel)()
	listener := Listener{
		URL: c.Base + path, Transport: headed{c.HTTP.Transport.(protocols).over(old), c.Header},
		OpenTimeout: open, IdleTimeout: api.Keepalive*2 + api.Keepalive/2,
	}
	opened, err = listener.Listen(ctx, on)
	if untimely(err) && l.askTime(ctx) == nil {
		opened, err = listener.Listen(ctx, on)
	}
	if used.Err() != nil {
		err = ErrReconfigured
	}
	return opened, err
}

// fileIdle is the silence after which a download is dead.
const fileIdle = time.Minute

// Get asks for a document that is no JSON, and returns the answer that our
// server gave, 200 or 206, with its body still to be read; the caller closes
// that. The error is as of Call. A body that is silent for a minute breaks off.
func (l *Link) Get(ctx context.Context, path string, header http.Header) (*http.Response, error) {
	l.mu.Lock()
	c := l.client
	l.mu.Unlock()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, c.Base+path, nil)
	if err != nil {
		return nil, err
	}
	r.Header = header.Clone()
	r.Header.Set("Accept-Encoding", "identity") // a transport that inflates hides what was sent
	w := &watch{RoundTripper: headed{c.HTTP.Transport, c.Header}, open: fileIdle, idle: fileIdle}
	w.heard.Store(true) // every byte is one of the document
	answer, err := (&http.Client{Transport: w, CheckRedirect: c.HTTP.CheckRedirect}).Do(r)
	if err != nil {
		return nil, err
	}
	if !isContent(answer) {
		return nil, refused(answer)
	}
	return answer, nil
}

// isContent tells what our server sends from a page of somebody else.
func isContent(answer *http.Response) bool {
	kind, _, err := mime.ParseMediaType(answer.Header.Get("Content-Type"))
	return err == nil && (answer.StatusCode == http.StatusOK || answer.StatusCode == http.StatusPartialContent) &&
		kind == "application/octet-stream" && answer.Header.Get("Content-Encoding") == "" && answer.Header.Get(api.HeaderProtocolMax) != ""
}

// headed sets the headers that every request has.
type headed struct {
	http.RoundTripper
	header http.Header
}

func (h headed) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	for name, values := range h.header {
		r.Header[name] = values
	}
	return h.RoundTripper.RoundTrip(r)
}
