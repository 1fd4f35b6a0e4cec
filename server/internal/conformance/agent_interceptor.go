package conformance

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// exchange records one request from the agent and the response to it.
type exchange struct {
	route                   string // for example "POST /agent/v1/commands/{id}/ack"
	path                    string
	query                   string
	header                  http.Header
	body                    []byte
	node                    string // common name of the client certificate, if any
	serial                  string // serial number of the client certificate
	receivedAt, respondedAt time.Time
	status                  int
	contentType             string // of the response
}

// is reports whether x is a request to endpoint e. Unless id is empty, the path
// must also contain id.
func (x exchange) is(e api.AnyEndpoint, id string) bool {
	return x.route == routeOf(e) && (id == "" || strings.Contains(x.path, "/"+id+"/"))
}

func routeOf(e api.AnyEndpoint) string {
	d := e.Describe()
	return d.Method + " " + d.Path
}

// A stub handles a request in place of the server. It may call next, the real
// handler.
type stub func(w http.ResponseWriter, r *http.Request, next http.Handler)

// interceptor sits between the agent and the server. It records every request
// and applies the stubs installed by the conformance rule that is being checked.
type interceptor struct {
	clock  func() time.Time
	routes *http.ServeMux            // maps a request to its route
	isLive func(address string) bool // false for connections from a killed agent

	mu      sync.Mutex
	stubs   map[string]stub // by route
	log     []*exchange
	changed chan struct{} // closed and replaced whenever a request finishes
}

func newInterceptor(clock func() time.Time, isLive func(address string) bool) *interceptor {
	ic := &interceptor{
		clock: clock, isLive: isLive,
		routes: http.NewServeMux(), stubs: map[string]stub{}, changed: make(chan struct{}),
	}
	for _, e := range api.AgentEndpoints {
		ic.routes.Handle(routeOf(e), http.NotFoundHandler())
	}
	return ic
}

// middleware is the server's AgentMiddleware.
func (ic *interceptor) middleware(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(io.LimitReader(r.Body, api.MaxBody+1))
		if err != nil {
			panic(http.ErrAbortHandler) // the agent disconnected
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		x := ic.begin(r, body)
		defer ic.end(x)
		w.Header().Set("Date", ic.clock().UTC().Format(http.TimeFormat))
		recorder := &recordingWriter{ResponseWriter: w, exchange: x, interceptor: ic}
		if handle := ic.stubFor(x.route); handle != nil {
			handle(recorder, r, next)
			return
		}
		next.ServeHTTP(recorder, r)
	})
}

func (ic *interceptor) begin(r *http.Request, body []byte) *exchange {
	_, route := ic.routes.Handler(r)
	x := &exchange{
		route:      route,
		path:       r.URL.Path,
		query:      r.URL.RawQuery,
		header:     r.Header.Clone(),
		body:       body,
		receivedAt: time.Now(),
	}
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		cert := r.TLS.PeerCertificates[0]
		x.node, x.serial = cert.Subject.CommonName, cert.SerialNumber.String()
	}
	ic.mu.Lock()
	defer ic.mu.Unlock()
	// Checked under the lock, so that a killed agent's request is never logged
	// after a later call to [interceptor.mark].
	if !ic.isLive(r.RemoteAddr) {
		panic(http.ErrAbortHandler)
	}
	ic.log = append(ic.log, x)
	return x
}

func (ic *interceptor) end(x *exchange) {
	ic.mu.Lock()
	defer ic.mu.Unlock()
	if x.respondedAt.IsZero() {
		x.respondedAt = time.Now()
	}
	close(ic.changed)
	ic.changed = make(chan struct{})
}

func (ic *interceptor) stubFor(route string) stub {
	ic.mu.Lock()
	defer ic.mu.Unlock()
	return ic.stubs[route]
}

// setStub installs a stub for e until the current rule finishes.
func (ic *interceptor) setStub(e api.AnyEndpoint, s stub) {
	ic.mu.Lock()
	defer ic.mu.Unlock()
	ic.stubs[routeOf(e)] = s
}

func (ic *interceptor) clearStubs() {
	ic.mu.Lock()
	defer ic.mu.Unlock()
	clear(ic.stubs)
}

// mark returns the current position in the request log, for requestsSince and
// waitFor.
func (ic *interceptor) mark() int {
	ic.mu.Lock()
	defer ic.mu.Unlock()
	return len(ic.log)
}

// requestsSince returns the matching requests logged since mark.
func (ic *interceptor) requestsSince(mark int, match func(exchange) bool) (found []exchange) {
	ic.mu.Lock()
	defer ic.mu.Unlock()
	for _, x := range ic.log[mark:] {
		if match(*x) {
			found = append(found, *x)
		}
	}
	return found
}

// waitFor returns the first matching request since mark that has received a
// response, waiting for one if necessary.
func (ic *interceptor) waitFor(
	ctx context.Context, what string, mark int, match func(exchange) bool,
) (exchange, error) {
	for {
		ic.mu.Lock()
		changed := ic.changed
		index := slices.IndexFunc(ic.log[mark:], func(x *exchange) bool { return !x.respondedAt.IsZero() && match(*x) })
		var found exchange
		if index >= 0 {
			found = *ic.log[mark+index]
		}
		ic.mu.Unlock()
		if index >= 0 {
			return found, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return found, expected(what, "a timeout")
		}
	}
}

// recordingWriter records a response's status and time before sending it. Any
// request that the agent sends in reaction therefore has a later timestamp,
// even on a loaded machine.
type recordingWriter struct {
	http.ResponseWriter
	exchange    *exchange
	interceptor *interceptor
}

func (w *recordingWriter) WriteHeader(status int) {
	w.interceptor.mu.Lock()
	w.exchange.status = status
	w.exchange.contentType = w.Header().Get("Content-Type")
	w.exchange.respondedAt = time.Now()
	w.interceptor.mu.Unlock()
	w.ResponseWriter.WriteHeader(status)
}

func (w *recordingWriter) Write(body []byte) (int, error) {
	if w.exchange.status == 0 { // only this goroutine writes status
		w.WriteHeader(http.StatusOK)
	}
	return w.ResponseWriter.Write(body)
}

// Unwrap supports [http.ResponseController].
func (w *recordingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// bufferedResponse captures a response without sending it.
type bufferedResponse struct {
	header http.Header
	status int
	bytes.Buffer
}

func (b *bufferedResponse) Header() http.Header    { return b.header }
func (b *bufferedResponse) WriteHeader(status int) { b.status = status }

// rewriteBody returns a stub that modifies the body of successful responses.
func rewriteBody(modify func(body []byte) []byte) stub {
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		resp := &bufferedResponse{header: w.Header(), status: http.StatusOK}
		next.ServeHTTP(resp, r)
		body := resp.Bytes()
		if resp.status < 300 {
			body = modify(body)
		}
		w.Header().Del("Content-Length")
		w.WriteHeader(resp.status)
		w.Write(body) // fails only if the agent disconnected
	}
}

// fixedResponse returns a stub that responds without reaching the server, as a
// captive portal or load balancer would.
func fixedResponse(status int, contentType, body string) stub {
	return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		w.Header().Set("Content-Type", contentType)
		if status/100 == 3 {
			w.Header().Set("Location", redirectPath)
		}
		w.WriteHeader(status)
		io.WriteString(w, body) // fails only if the agent disconnected
	}
}

// redirectPath is the Location of the redirects that fixedResponse sends.
const redirectPath = "/agent/v1/portal"

// dropResponse lets the server process the request, but returns 502 to the
// agent.
func dropResponse(w http.ResponseWriter, r *http.Request, next http.Handler) {
	next.ServeHTTP(&bufferedResponse{header: http.Header{}}, r)
	fixedResponse(http.StatusBadGateway, "text/html", "<h1>Bad Gateway</h1>")(w, r, next)
}

// problemResponse returns a stub that sends an API error. The code may be one
// that this version does not define.
func problemResponse(status int, code api.Code, action api.Action) stub {
	return fixedResponse(status, "application/problem+json", fmt.Sprintf(
		`{"type": "/problems/%s", "title": "%s", "status": %d, "detail": "conformance", "code": %q, "action": %q}`,
		code, http.StatusText(status), status, code, action))
}

func errorResponse(code api.Code) stub { return problemResponse(code.Status(), code, code.Action()) }

// passThrough forwards the request to the server.
func passThrough(w http.ResponseWriter, r *http.Request, next http.Handler) { next.ServeHTTP(w, r) }

// sequence uses each stub for one request, then passes requests through.
func sequence(stubs ...stub) stub {
	var mu sync.Mutex
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		mu.Lock()
		handle := stub(passThrough)
		if len(stubs) > 0 {
			handle, stubs = stubs[0], stubs[1:]
		}
		mu.Unlock()
		handle(w, r, next)
	}
}

// onlyFor applies s to requests whose path contains id and passes others
// through.
func onlyFor(id string, s stub) stub {
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if strings.Contains(r.URL.Path, "/"+id+"/") {
			s(w, r, next)
			return
		}
		passThrough(w, r, next)
	}
}
