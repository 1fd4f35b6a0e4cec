// Package faultnet stands in an agent's way to its server, as proxies, captive
// portals and broken networks do: some calls get another answer, or the right
// one late, held back or cut.
package faultnet

import (
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
)

// Handler answers a request instead of the server, to which next leads.
type Handler func(in http.ResponseWriter, r *http.Request, next http.RoundTripper)

// Injector is an agent's way to its server. What is broken on it is answered by a
// real HTTP server in memory, so that it is wrong on the wire.
type Injector struct {
	routes    *http.ServeMux // knows the calls of agents by their patterns
	server    *http.Server
	transport *http.Transport
	serving   sync.WaitGroup

	mu        sync.Mutex
	closed    bool
	handlers  map[string]Handler // by pattern
	requests  map[string][]time.Time
	upstreams []http.RoundTripper
}

// New returns a way on which nothing is broken. Close ends it.
func New() *Injector {
	n := memnet.New()
	in := &Injector{
		routes: http.NewServeMux(), transport: &http.Transport{DialContext: n.Dial},
		handlers: map[string]Handler{}, requests: map[string][]time.Time{},
	}
	for _, c := range api.AgentEndpoints {
		in.routes.Handle(pattern(c), http.NotFoundHandler())
	}
	in.server = &http.Server{Handler: http.HandlerFunc(in.serveFault)}
	go in.server.Serve(n)
	return in
}

// Close ends the answers that are under way.
func (in *Injector) Close() {
	in.server.Close()
	in.mu.Lock()
	in.closed = true
	in.mu.Unlock()
	in.serving.Wait()
	in.transport.CloseIdleConnections()
}

func pattern(c api.AnyEndpoint) string {
	d := c.Describe()
	return d.Method + " " + d.Path
}

// Inject has a call answered otherwise, from now on; nil mends it.
func (in *Injector) Inject(c api.AnyEndpoint, h Handler) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.handlers[pattern(c)] = h
}

// InjectAll has every call answered otherwise.
func (in *Injector) InjectAll(h Handler) {
	for _, c := range api.AgentEndpoints {
		in.Inject(c, h)
	}
}

// Reset takes all of it back.
func (in *Injector) Reset() {
	in.mu.Lock()
	defer in.mu.Unlock()
	clear(in.handlers)
}

// Requests is how often a call was made since a moment.
func (in *Injector) Requests(c api.AnyEndpoint, since time.Time) (n int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, at := range in.requests[pattern(c)] {
		if !at.Before(since) {
			n++
		}
	}
	return n
}

// Wrap fits agent.Config.
func (in *Injector) Wrap(next http.RoundTripper) http.RoundTripper {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.upstreams = append(in.upstreams, next)
	return faultTransport{in, next, strconv.Itoa(len(in.upstreams) - 1)}
}

// faultTransport is one transport of an agent's, number which among those of a way.
type faultTransport struct {
	injector *Injector
	next     http.RoundTripper
	index    string
}

const upstreamHeader = "X-Way"

// RoundTrip goes to the server, or to the far end.
func (t faultTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if t.injector.record(r) == nil {
		return t.next.RoundTrip(r)
	}
	diverted := r.Clone(r.Context())
	diverted.URL.Scheme = "http"
	diverted.Header.Set(upstreamHeader, t.index)
	return t.injector.transport.RoundTrip(diverted)
}

func (in *Injector) record(r *http.Request) Handler {
	_, route := in.routes.Handler(r)
	in.mu.Lock()
	defer in.mu.Unlock()
	in.requests[route] = append(in.requests[route], time.Now())
	return in.handlers[route]
}

func (in *Injector) serveFault(w http.ResponseWriter, r *http.Request) {
	h, next := in.acquire(r)
	if h == nil {
		panic(http.ErrAbortHandler) // closed or mended meanwhile
	}
	defer in.serving.Done()
	req := r.Clone(r.Context())
	req.RequestURI, req.URL.Scheme, req.URL.Host = "", "https", r.Host
	req.Header.Del(upstreamHeader)
	h(w, req, next)
}

// acquire returns the answer to a request, which is then under way, and the way
// that it came by.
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
