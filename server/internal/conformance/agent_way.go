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

// A call is what an agent asked, and when it was answered.
type call struct {
	name     string // as "POST /agent/v1/commands/{id}/ack"
	path     string
	query    string
	header   http.Header
	body     []byte
	node     string // by its certificate; "" for none
	serial   string // of that
	at, done time.Time
	status   int
	kind     string // the content type of the answer
}

// about reports whether c is the call e, for id where one is given.
func (c call) about(e api.AnyEndpoint, id string) bool {
	return c.name == pattern(e) && (id == "" || strings.Contains(c.path, "/"+id+"/"))
}

func pattern(e api.AnyEndpoint) string {
	d := e.Describe()
	return d.Method + " " + d.Path
}

// A lie is told in the server's place, to which next leads.
type lie func(w http.ResponseWriter, r *http.Request, next http.Handler)

// way stands between an agent and our server: it writes down all that is asked, and
// answers what a rule has told it to.
type way struct {
	clock func() time.Time
	known *http.ServeMux            // finds the name of a call
	there func(address string) bool // whether who asks has not ended

	mu    sync.Mutex
	lies  map[string]lie // by name
	calls []*call
	heard chan struct{} // closed when a call was answered, and made anew
}

func newWay(clock func() time.Time) *way {
	w := &way{clock: clock, known: http.NewServeMux(), lies: map[string]lie{}, heard: make(chan struct{})}
	for _, e := range api.AgentEndpoints {
		w.known.Handle(pattern(e), http.NotFoundHandler())
	}
	return w
}

// before fits server.Config.
func (w *way) before(next http.Handler) http.Handler {
	return http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(io.LimitReader(r.Body, api.MaxBody+1))
		if err != nil || !w.there(r.RemoteAddr) {
			panic(http.ErrAbortHandler) // who asked has gone
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		c := w.begin(r, body)
		defer w.end(c)
		out.Header().Set("Date", w.clock().UTC().Format(http.TimeFormat))
		seen := &witness{ResponseWriter: out, call: c, way: w}
		if answer := w.lie(c.name); answer != nil {
			answer(seen, r, next)
			return
		}
		next.ServeHTTP(seen, r)
	})
}

func (w *way) begin(r *http.Request, body []byte) *call {
	_, name := w.known.Handler(r)
	c := &call{name: name, path: r.URL.Path, query: r.URL.RawQuery, header: r.Header.Clone(), body: body, at: time.Now()}
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		c.node, c.serial = r.TLS.PeerCertificates[0].Subject.CommonName, r.TLS.PeerCertificates[0].SerialNumber.String()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls = append(w.calls, c)
	return c
}

func (w *way) end(c *call) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.done.IsZero() {
		c.done = time.Now()
	}
	close(w.heard)
	w.heard = make(chan struct{})
}

func (w *way) lie(name string) lie {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lies[name]
}

// answers has a call answered otherwise, until the rule has ended.
func (w *way) answers(e api.AnyEndpoint, with lie) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lies[pattern(e)] = with
}

func (w *way) honest() {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.lies)
}

// now is a place in the record, for since.
func (w *way) now() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.calls)
}

// since is what was asked from a place on, and passes.
func (w *way) since(mark int, passes func(call) bool) (found []call) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.calls[mark:] {
		if passes(*c) {
			found = append(found, *c)
		}
	}
	return found
}

// until waits for a call that passes and was answered.
func (w *way) until(ctx context.Context, what string, mark int, passes func(call) bool) (call, error) {
	for {
		w.mu.Lock()
		heard := w.heard
		at := slices.IndexFunc(w.calls[mark:], func(c *call) bool { return !c.done.IsZero() && passes(*c) })
		var found call
		if at >= 0 {
			found = *w.calls[mark+at]
		}
		w.mu.Unlock()
		if at >= 0 {
			return found, nil
		}
		select {
		case <-heard:
		case <-ctx.Done():
			return found, expected(what, "nothing of the kind in time")
		}
	}
}

// witness notes the status of an answer, and when it was begun: what comes after it in
// the agent, comes later here, however busy the machine is.
type witness struct {
	http.ResponseWriter
	call *call
	way  *way
}

func (w *witness) WriteHeader(status int) {
	w.way.mu.Lock()
	w.call.status, w.call.kind, w.call.done = status, w.Header().Get("Content-Type"), time.Now()
	w.way.mu.Unlock()
	w.ResponseWriter.WriteHeader(status)
}

func (w *witness) Write(body []byte) (int, error) {
	if w.call.status == 0 { // of this goroutine alone
		w.WriteHeader(http.StatusOK)
	}
	return w.ResponseWriter.Write(body)
}

// Unwrap lets an http.ResponseController through.
func (w *witness) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// draft is an answer that is not sent yet.
type draft struct {
	header http.Header
	status int
	bytes.Buffer
}

func (d *draft) Header() http.Header    { return d.header }
func (d *draft) WriteHeader(status int) { d.status = status }

// changed is the server's answer with another body. A refusal stays as it is.
func changed(change func(body []byte) []byte) lie {
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		d := &draft{header: w.Header(), status: http.StatusOK}
		next.ServeHTTP(d, r)
		body := d.Bytes()
		if d.status < 300 {
			body = change(body)
		}
		w.Header().Del("Content-Length")
		w.WriteHeader(d.status)
		w.Write(body) // who has gone needs none
	}
}

// page is an answer of somebody else: a portal, a load balancer.
func page(status int, kind, body string) lie {
	return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		w.Header().Set("Content-Type", kind)
		if status/100 == 3 {
			w.Header().Set("Location", elsewhere)
		}
		w.WriteHeader(status)
		io.WriteString(w, body) // who has gone needs none
	}
}

// elsewhere is where a portal sends whoever asks.
const elsewhere = "/agent/v1/portal"

// lost has the server do what was asked, and its answer never come.
func lost(w http.ResponseWriter, r *http.Request, next http.Handler) {
	next.ServeHTTP(&draft{header: http.Header{}}, r)
	page(http.StatusBadGateway, "text/html", "<h1>Bad Gateway</h1>")(w, r, next)
}

// says is what the server says with a code, or would with one that it does not have yet.
func says(status int, code api.Code, then api.Action) lie {
	return page(status, "application/problem+json", fmt.Sprintf(
		`{"type": "/problems/%s", "title": "%s", "status": %d, "detail": "conformance", "code": %q, "action": %q}`, code, http.StatusText(status), status, code, then))
}

func refuses(code api.Code) lie { return says(code.Status(), code, code.Action()) }

// truth is what our server says.
func truth(w http.ResponseWriter, r *http.Request, next http.Handler) { next.ServeHTTP(w, r) }

// first tells lies one after the other, and from then on the truth.
func first(lies ...lie) lie {
	var mu sync.Mutex
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		mu.Lock()
		answer := lie(truth)
		if len(lies) > 0 {
			answer, lies = lies[0], lies[1:]
		}
		mu.Unlock()
		answer(w, r, next)
	}
}

// only tells a lie about one thing, by its id, and the truth about all else.
func only(id string, l lie) lie {
	return func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if strings.Contains(r.URL.Path, "/"+id+"/") {
			l(w, r, next)
			return
		}
		truth(w, r, next)
	}
}
