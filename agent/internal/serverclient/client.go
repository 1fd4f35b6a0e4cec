// Package serverclient is the agent's HTTP client for the server. It handles CA
// pinning, forward proxies, request signing for TLS-intercepting proxies
// ("signed mode"), event streams and clock skew, and shares a single connection
// when possible.
package serverclient

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"mime"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

const (
	callTimeout = 30 * time.Second // per request, in addition to any long-poll wait
	dialTimeout = 10 * time.Second
	openTimeout = 10 * time.Second // until the first byte of a stream
)

// Config configures a Client.
type Config struct {
	Server        string // https://host:port
	Version       string
	Session       string // agent session ID; empty before joining
	Clock         func() time.Time
	Dial          dialFunc                                  // optional; replaces the default dialer
	WrapTransport func(http.RoundTripper) http.RoundTripper // optional; sees every request and response
	Proxy         *ProxyConfig                              // optional forward proxy
	ProxyCAs      *x509.CertPool                            // CAs of proxies allowed to intercept TLS; nil allows none
	Keys          KeySource                                 // verifies responses in signed mode; unused before joining
}

// KeySource supplies the server's current signing keys.
type KeySource interface {
	SigningKeys() seal.Keys
}

// ErrReconfigured is returned when a stream ends because the client switched to
// another certificate or server.
var ErrReconfigured = errors.New("connection to the server was reconfigured")

// Client sends requests to one server. It is safe for concurrent use.
type Client struct {
	cfg Config

	http1    atomic.Bool
	dialedIP atomic.Pointer[netip.Addr]

	mu            sync.Mutex
	client        *client.Client
	transports    transports
	conns         *connTracker // connections of the current transports
	oldTransports transports   // used with the previous certificate
	pins          []seal.Pin
	certificate   *tls.Certificate
	offset        time.Duration // server clock minus local clock
	offsetKnown   bool
	proxy         *api.Proxy      // TLS-intercepting proxy, if any
	streamCtx     context.Context // canceled when the certificate or server changes
	cancelStreams context.CancelFunc
	nextChunk     time.Time // see ThrottleChunk
}

// New returns a client that trusts only servers whose CA matches one of pins.
// certificate is nil before the node has joined.
func New(cfg Config, certificate *tls.Certificate, pins ...seal.Pin) *Client {
	c := &Client{cfg: cfg}
	c.SetCertificate(certificate, pins...)
	return c
}

// SetCertificate replaces the client certificate and the CA pins. Later
// requests use new connections, and open streams end with [ErrReconfigured].
func (c *Client) SetCertificate(certificate *tls.Certificate, pins ...seal.Pin) {
	config := client.PinnedTLS(c.Now, pins...)
	if certificate != nil {
		config.Certificates = []tls.Certificate{*certificate}
	}
	conns := &connTracker{dial: c.cfg.Dial, open: map[*trackedConn]struct{}{}}
	if conns.dial == nil {
		conns.dial = (&net.Dialer{Timeout: dialTimeout, KeepAlive: 30 * time.Second, Control: c.recordDial}).DialContext
	}
	conns.dial = c.cfg.Proxy.wrapDial(conns.dial, c.cfg.ProxyCAs)
	negotiated, defaultTransports := c.newRoundTripper(conns, config, certificate, pins, false)
	http1, http1Transports := c.newRoundTripper(conns, config, certificate, pins, true)
	c.mu.Lock()
	cancelStreams := c.cancelStreams
	c.oldTransports = c.transports
	c.transports = append(defaultTransports, http1Transports...)
	c.conns, c.pins, c.certificate = conns, pins, certificate
	c.client = client.New(c.cfg.Server, protocolSwitch{c, negotiated, http1}, c.cfg.header())
	c.streamCtx, c.cancelStreams = context.WithCancel(context.Background())
	c.mu.Unlock()
	if cancelStreams != nil {
		cancelStreams()
	}
}

// Reconnect makes later requests use new connections.
func (c *Client) Reconnect() {
	c.mu.Lock()
	certificate, pins := c.certificate, c.pins
	c.mu.Unlock()
	c.SetCertificate(certificate, pins...)
}

// signedModeTransport wraps rt for use through a TLS-intercepting proxy. Without a
// certificate it encrypts the join request; with one it signs every request.
func (c *Client) signedModeTransport(
	rt http.RoundTripper, certificate *tls.Certificate, pins []seal.Pin,
) http.RoundTripper {
	if certificate == nil {
		return sealingTransport{rt, c, pins[0]}
	}
	return signingTransport{rt, c, certificate.PrivateKey.(ed25519.PrivateKey)} // node keys are always Ed25519
}

func (c *Client) wrap(rt http.RoundTripper) http.RoundTripper {
	if c.cfg.WrapTransport != nil {
		rt = c.cfg.WrapTransport(rt)
	}
	return socksErrorTransport{rt}
}

// transports is the set of transports that share a client certificate.
type transports []*http.Transport

// CloseIdleConnections closes the idle connections of every transport.
func (ts transports) CloseIdleConnections() {
	for _, t := range ts {
		t.CloseIdleConnections()
	}
}

func (c Config) transport(conns *connTracker, config *tls.Config, http1 bool) *http.Transport {
	var versions http.Protocols
	versions.SetHTTP1(true)
	versions.SetHTTP2(!http1)
	return &http.Transport{
		Protocols:              &versions,
		Proxy:                  c.Proxy.proxyURL,
		ProxyConnectHeader:     http.Header{"User-Agent": {"beckon-agent/" + c.Version}},
		OnProxyConnectResponse: checkConnectResponse,
		DialContext:            conns.Dial,
		TLSClientConfig:        config,
		TLSHandshakeTimeout:    dialTimeout,
		ResponseHeaderTimeout:  callTimeout + api.MaxWait.Duration(),
		IdleConnTimeout:        100 * time.Second, // shorter than the server's, to avoid reusing a closing connection
		MaxResponseHeaderBytes: 64 << 10,
		HTTP2:                  &http.HTTP2Config{SendPingTimeout: 30 * time.Second, PingTimeout: 15 * time.Second},
	}
}

// header returns the headers sent with every request.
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

// SetSession sets the agent session ID sent with later requests.
func (c *Client) SetSession(session string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cfg.Session = session
	c.client = &client.Client{Base: c.client.Base, HTTP: c.client.HTTP, Header: c.cfg.header()}
}

// Close closes the client's connections.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cancelStreams()
	c.conns.close()
	c.oldTransports.CloseIdleConnections()
}

// Call sends req to endpoint e and returns the response, with the same errors
// as [client.Call]. wait extends the timeout for a long poll. After a timeout,
// connections that received nothing are closed because they may be dead.
func Call[Req, Res any](
	ctx context.Context, c *Client, e api.Endpoint[Req, Res], req Req, wait time.Duration,
) (Res, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout+wait)
	defer cancel()
	if e.Path == api.Heartbeat.Path {
		ctx = context.WithValue(ctx, heartbeatKey{}, true)
	}
	c.mu.Lock()
	apiClient, conns, oldTransports, start := c.client, c.conns, c.oldTransports, time.Now()
	c.mu.Unlock()
	oldTransports.CloseIdleConnections() // some may have been busy when they were retired
	res, err := client.Call(ctx, apiClient, e, req)
	if isCertTimeError(err) && c.fetchServerTime(ctx) == nil {
		res, err = client.Call(ctx, apiClient, e, req)
	}
	if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
		conns.closeSilent(start)
	}
	conns.recordResult(err)
	return res, explainClosedConn(err)
}

// Listen opens the event stream once and returns when it ends. opened reports
// whether the response was an event stream. The stream shares a connection with
// other requests unless http1 is set. It ends with [ErrReconfigured] if the
// certificate or server changes.
func (c *Client) Listen(
	ctx context.Context, http1 bool, onEvent func(event string, data []byte),
) (opened bool, err error) {
	return c.listen(ctx, http1, api.Stream.Path, openTimeout, onEvent)
}

// listen is like Listen for an arbitrary path and first-byte timeout.
func (c *Client) listen(
	ctx context.Context, http1 bool, path string, firstByteTimeout time.Duration,
	onEvent func(event string, data []byte),
) (opened bool, err error) {
	c.mu.Lock()
	apiClient, streamCtx := c.client, c.streamCtx
	c.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(streamCtx, cancel)()
	listener := Listener{
		URL:         apiClient.Base + path,
		Transport:   headerTransport{apiClient.HTTP.Transport.(protocolSwitch).pick(http1), apiClient.Header},
		OpenTimeout: firstByteTimeout, IdleTimeout: api.Keepalive*2 + api.Keepalive/2,
	}
	opened, err = listener.Listen(ctx, onEvent)
	if isCertTimeError(err) && c.fetchServerTime(ctx) == nil {
		opened, err = listener.Listen(ctx, onEvent)
	}
	if streamCtx.Err() != nil {
		err = ErrReconfigured
	}
	return opened, err
}

// Put sends data to endpoint e and returns the response, with the same errors as
// [Call]. params must have the same type as e.Params. The caller sets the timeout.
func Put[Res any](ctx context.Context, c *Client, e api.RawEndpoint, params any, data []byte) (Res, error) {
	c.mu.Lock()
	apiClient := c.client
	c.mu.Unlock()
	res, err := client.Put[Res](ctx, apiClient, e, params, data)
	return res, explainClosedConn(err)
}

// downloadIdleTimeout is how long a download may stall before it is aborted.
const downloadIdleTimeout = time.Minute

// Get downloads a file. It returns the server's 200 or 206 response, whose body
// the caller must close, or the same errors as [Call]. Reading the body fails
// if no data arrives for a minute.
func (c *Client) Get(ctx context.Context, path string, header http.Header) (*http.Response, error) {
	return c.get(ctx, path, header, c.HTTP1Forced())
}

// GetBulk is like [Client.Get] but uses a connection of its own. On a slow network,
// heartbeats would otherwise queue behind the data that is in flight.
func (c *Client) GetBulk(ctx context.Context, path string, header http.Header) (*http.Response, error) {
	return c.get(ctx, path, header, true)
}

func (c *Client) get(ctx context.Context, path string, header http.Header, http1 bool) (*http.Response, error) {
	c.mu.Lock()
	apiClient := c.client
	c.mu.Unlock()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, apiClient.Base+path, nil)
	if err != nil {
		return nil, err
	}
	r.Header = header.Clone()
	r.Header.Set("Accept-Encoding", "identity") // the caller needs the file's exact bytes
	w := &watchdog{
		RoundTripper: headerTransport{apiClient.HTTP.Transport.(protocolSwitch).pick(http1), apiClient.Header},
		openTimeout:  downloadIdleTimeout,
		idleTimeout:  downloadIdleTimeout,
	}
	w.validated.Store(true) // every byte counts as progress
	resp, err := (&http.Client{Transport: w, CheckRedirect: apiClient.HTTP.CheckRedirect}).Do(r)
	if err != nil {
		return nil, err
	}
	if !isFileResponse(resp) {
		return nil, responseError(resp)
	}
	return resp, nil
}

// isFileResponse distinguishes a file sent by the server from an intermediary's
// page.
func isFileResponse(resp *http.Response) bool {
	mediaType, _, err := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	return err == nil && (resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusPartialContent) &&
		mediaType == "application/octet-stream" && resp.Header.Get("Content-Encoding") == "" &&
		resp.Header.Get(api.HeaderProtocolMax) != ""
}

// headerTransport adds fixed headers to every request.
type headerTransport struct {
	http.RoundTripper
	header http.Header
}

func (h headerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	for name, values := range h.header {
		r.Header[name] = values
	}
	return h.RoundTripper.RoundTrip(r)
}
