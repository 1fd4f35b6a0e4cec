// Package faultnet injects faults between an agent and its server. It replaces,
// delays and truncates responses, as proxies, captive portals and unreliable
// networks do.
package faultnet

import (
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
)

// Handler handles a request in place of the server. It can reach the real
// server through next.
type Handler func(w http.ResponseWriter, r *http.Request, next http.RoundTripper)

// Injector diverts requests for selected endpoints to a [Handler]. Handlers run
// in a real in-memory HTTP server, so clients see faults at the wire level.
type Injector struct {
	routes    *http.ServeMux // maps a request to its endpoint's pattern
	server    *http.Server
	transport *http.Transport
	serving   sync.WaitGroup

	mu        sync.Mutex
	closed    bool
	handlers  map[string]Handler     // keyed by route pattern
	requests  map[string][]time.Time // time of each request, keyed by route pattern
	upstreams []http.RoundTripper
}

// New returns an Injector with no faults. The caller must call Close.
func New() *Injector {
	n := memnet.New()
	in := &Injector{
		routes: http.NewServeMux(), transport: &http.Transport{DialContext: n.Dial},
		handlers: map[string]Handler{}, requests: map[string][]time.Time{},
	}
	for _, endpoint := range api.AgentEndpoints {
		in.routes.Handle(pattern(endpoint), http.NotFoundHandler())
	}
	in.server = &http.Server{Handler: http.HandlerFunc(in.serveFault)}
	go in.server.Serve(n)
	return in
}

// Close aborts active handlers and waits for them to return.
func (in *Injector) Close() {
	in.server.Close()
	in.mu.Lock()
	in.closed = true
	in.mu.Unlock()
	in.serving.Wait()
	in.transport.CloseIdleConnections()
}

func pattern(endpoint api.AnyEndpoint) string {
	d := endpoint.Describe()
	return d.Method + " " + d.Path
}

// Inject diverts an endpoint's requests to h. A nil h removes the fault.
func (in *Injector) Inject(endpoint api.AnyEndpoint, h Handler) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.handlers[pattern(endpoint)] = h
}

// InjectAll diverts the requests of every agent endpoint to h.
func (in *Injector) InjectAll(h Handler) {
	for _, endpoint := range api.AgentEndpoints {
		in.Inject(endpoint, h)
	}
}

// Reset removes all faults.
func (in *Injector) Reset() {
	in.mu.Lock()
	defer in.mu.Unlock()
	clear(in.handlers)
}

// Requests returns the number of requests to an endpoint at or after since,
// whether diverted or not.
func (in *Injector) Requests(endpoint api.AnyEndpoint, since time.Time) (n int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, at := range in.requests[pattern(endpoint)] {
		if !at.Before(since) {
			n++
		}
	}
	return n
}

// Wrap returns a transport that applies the faults and otherwise uses next. It
// is suitable for agent.Config.WrapTransport.
func (in *Injector) Wrap(next http.RoundTripper) http.RoundTripper {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.upstreams = append(in.upstreams, next)
	return faultTransport{in, next, strconv.Itoa(len(in.upstreams) - 1)}
}

// faultTransport wraps one of the agent's transports. index is the position of
// next in Injector.upstreams, and is passed to serveFault in upstreamHeader.
type faultTransport struct {
	injector *Injector
	next     http.RoundTripper
	index    string
}

const upstreamHeader = "X-Fault-Upstream"

func (t faultTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if t.injector.recordAndFindHandler(r) == nil {
		return t.next.RoundTrip(r)
	}
	diverted := r.Clone(r.Context())
	diverted.URL.Scheme = "http"
	diverted.Header.Set(upstreamHeader, t.index)
	return t.injector.transport.RoundTrip(diverted)
}

func (in *Injector) recordAndFindHandler(r *http.Request) Handler {
	_, route := in.routes.Handler(r)
	in.mu.Lock()
	defer in.mu.Unlock()
	in.requests[route] = append(in.requests[route], time.Now())
	return in.handlers[route]
}

func (in *Injector) serveFault(w http.ResponseWriter, r *http.Request) {
	h, next := in.acquire(r)
	if h == nil {
		panic(http.ErrAbortHandler) // closed or reset since the request was diverted
	}
	defer in.serving.Done()
	req := r.Clone(r.Context())
	req.RequestURI, req.URL.Scheme, req.URL.Host = "", "https", r.Host
	req.Header.Del(upstreamHeader)
	h(w, req, next)
}

// acquire returns the handler and upstream transport for r. If the handler is
// not nil, the caller must call in.serving.Done.
func (in *Injector) acquire(r *http.Request) (Handler, http.RoundTripper) {
	_, route := in.routes.Handler(r)
	index, err := strconv.Atoi(r.Header.Get(upstreamHeader))
	in.mu.Lock()
	defer in.mu.Unlock()
	h := in.handlers[route]
	if h == nil || err != nil || in.closed {
		return nil, nil
	}
	in.serving.Add(1)
	return h, in.upstreams[index]
}
