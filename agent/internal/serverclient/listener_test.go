package serverclient

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
)

// attempt is the outcome of one call to Listen.
type attempt struct {
	events  []string
	opened  bool
	elapsed time.Duration
	err     error
}

// listen calls Listen against handler under synctest, which also detects leaked
// goroutines.
func listen(t *testing.T, handler http.HandlerFunc) (a attempt) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		defer serve(n, handler)()
		transport := &http.Transport{DialContext: n.Dial}
		defer transport.CloseIdleConnections()
		a = listenOnce(t.Context(), transport)
	})
	return a
}

// serve serves handler on n until stop is called.
func serve(n *memnet.Net, handler http.HandlerFunc) (stop func()) {
	s := &http.Server{Handler: handler}
	go s.Serve(n)
	return func() {
		s.Close()
		time.Sleep(time.Minute) // fake time; lets handlers finish
	}
}

func listenOnce(ctx context.Context, transport http.RoundTripper) (a attempt) {
	start := time.Now()
	l := Listener{
		URL: "http://server/", Transport: transport, OpenTimeout: 10 * time.Second, IdleTimeout: 40 * time.Second,
	}
	a.opened, a.err = l.Listen(ctx, func(event string, data []byte) {
		a.events = append(a.events, event+" "+string(data))
	})
	a.elapsed = time.Since(start)
	return a
}

const cursorsEvent = "event: cursors\ndata: {}\n\n"

func stream(w http.ResponseWriter, parts ...string) {
	w.Header().Set("Content-Type", "text/event-stream")
	for _, p := range parts {
		io.WriteString(w, p)
	}
	http.NewResponseController(w).Flush()
}

// writeRepeatedly writes text at every interval until the client disconnects.
func writeRepeatedly(w http.ResponseWriter, r *http.Request, interval time.Duration, text string) {
	for r.Context().Err() == nil {
		io.WriteString(w, text)
		http.NewResponseController(w).Flush()
		select {
		case <-time.After(interval):
		case <-r.Context().Done():
		}
	}
}

// endlessResponse returns a handler that repeats text forever.
func endlessResponse(interval time.Duration, mediaType, text string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", mediaType)
		writeRepeatedly(w, r, interval, text)
	}
}

func TestKeepalivesResetIdleTimeout(t *testing.T) {
	t.Parallel()
	a := listen(t, func(w http.ResponseWriter, r *http.Request) {
		stream(w, cursorsEvent)
		ctx, cancel := context.WithTimeout(r.Context(), 1505*time.Second)
		defer cancel()
		writeRepeatedly(w, r.WithContext(ctx), 15*time.Second, ": keepalive\n\n") // comments reset the idle timer
		<-r.Context().Done()
	})
	if !a.opened || strings.Join(a.events, ", ") != "cursors {}" ||
		a.elapsed != 1540*time.Second || !strings.Contains(a.err.Error(), "silent for 40s") {
		t.Errorf("got %+v, want one event and an idle timeout after 1540s", a)
	}
}

func TestStreamTermination(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		handler http.HandlerFunc
		events  string
		elapsed time.Duration
		message string
	}{
		"clean close": {
			func(w http.ResponseWriter, _ *http.Request) { stream(w, cursorsEvent) }, "cursors {}", 0, "EOF",
		},
		"immediate close": {func(w http.ResponseWriter, _ *http.Request) { stream(w) }, "", 0, "EOF"},
		"aborted": {func(w http.ResponseWriter, _ *http.Request) {
			stream(w, cursorsEvent, "event: cursors\ndata: {\"comm")
			panic(http.ErrAbortHandler)
		}, `cursors {}, cursors {"comm`, 0, "unexpected EOF"},
		"no response": {
			func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
			"", 10 * time.Second, "no data received within 10s",
		},
		"empty body": {
			func(w http.ResponseWriter, r *http.Request) { stream(w); <-r.Context().Done() },
			"", 10 * time.Second, "no data received within 10s",
		},
		"garbage": {
			endlessResponse(5*time.Second, "text/event-stream", "\x1f\x8b\x08\n\n"), "", 40 * time.Second, "silent for 40s",
		},
		"only comments": {
			endlessResponse(15*time.Second, "text/event-stream", ": keepalive\n\n"), "", 40 * time.Second, "silent for 40s",
		},
		"endless line":  {endlessResponse(0, "text/event-stream", "data: x"), "", 0, "token too long"},
		"endless event": {endlessResponse(0, "text/event-stream", "data: x\n"), "", 0, "token too long"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := listen(t, c.handler)
			if strings.Join(a.events, ", ") != c.events || a.elapsed != c.elapsed ||
				a.err == nil || !strings.Contains(a.err.Error(), c.message) {
				t.Errorf("got %+v, want %q after %v and %q", a, c.events, c.elapsed, c.message)
			}
		})
	}
}

// fixedResponse returns a handler that sends a fixed response.
func fixedResponse(status int, mediaType, body string, header ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		for i := 0; i < len(header); i += 2 {
			w.Header().Set(header[i], header[i+1])
		}
		w.Header().Set("Content-Type", mediaType)
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

func TestIntermediaryResponses(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		handler    http.HandlerFunc
		message    string
		retryAfter time.Duration
	}{
		"page": {
			fixedResponse(200, "text/html", "<html>\nsign in"), `status 200, text/html, body starts with "<html> sign in"`, 0,
		},
		"page with event": {fixedResponse(200, "text/html", cursorsEvent), "status 200, text/html", 0},
		"redirect": {
			fixedResponse(302, "text/html", "", "Location", "https://login.example/"), "redirect to https://login.example/", 0,
		},
		"gateway":     {fixedResponse(502, "text/html", "<h1>Bad Gateway</h1>"), "status 502", 0},
		"no content":  {fixedResponse(204, "text/event-stream", ""), "status 204", 0},
		"proxy's 407": {fixedResponse(407, "text/html", "", "Proxy-Authenticate", "Basic"), "status 407", 0},
		"overloaded":  {fixedResponse(503, "text/html", "later", "Retry-After", "7"), "status 503", 7 * time.Second},
		"other type":  {fixedResponse(200, "application/json", `{"commands": 1}`), "status 200, application/json", 0},
		"malformed type": {
			fixedResponse(200, "text/event-stream; charset", cursorsEvent), "status 200, text/event-stream; charset", 0,
		},
		"third-party problem document": {
			fixedResponse(403, "application/problem+json", `{"title": "Forbidden", "status": 403}`), "status 403", 0,
		},
		"problem document with mismatched status": {
			fixedResponse(403, "application/problem+json", `{"code": "node_revoked", "status": 200}`), "status 403", 0,
		},
		"truncated problem document": {fixedResponse(403, "application/problem+json", `{"code": "node_rev`), "status 403", 0},
		"brotli": {
			fixedResponse(200, "text/event-stream", "\x0b\x02\x80", "Content-Encoding", "br"),
			"status 200, text/event-stream", 0,
		},
		"slow page":    {endlessResponse(time.Second, "text/html", "<p>"), "status 200, text/html", 0},
		"endless page": {endlessResponse(0, "text/html", "<p>"), "status 200, text/html", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := listen(t, c.handler)
			proxyErr, ok := errors.AsType[*client.IntermediaryError](a.err)
			if a.opened || !ok || len(a.events) != 0 || proxyErr.RetryAfter != c.retryAfter ||
				!strings.Contains(proxyErr.Error(), c.message) || a.elapsed > time.Minute {
				t.Errorf("got %+v, want an IntermediaryError containing %q", a, c.message)
			}
		})
	}
}

func TestServerErrors(t *testing.T) {
	t.Parallel()
	for _, code := range []api.Code{api.UpgradeRequired, api.NodeRevoked, api.CertificateExpired, api.Unavailable} {
		body := fmt.Sprintf(`{"code": %q, "status": %d, "detail": "no"}`, code, code.Status())
		a := listen(t, fixedResponse(code.Status(), "application/problem+json", body, "Retry-After", "9"))
		problem, ok := errors.AsType[*api.Error](a.err)
		if a.opened || !ok || !errors.Is(a.err, code) || problem.RetryAfter != 9*time.Second {
			t.Errorf("%s: got %+v, want that error with a 9s Retry-After and no open stream", code, a)
		}
	}
}

// A compressing proxy is harmless as long as it flushes each event.
func TestListenReadsGzippedStream(t *testing.T) {
	t.Parallel()
	a := listen(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		gz := gzip.NewWriter(w)
		for i := range 3 {
			var text bytes.Buffer
			fmt.Fprintf(&text, "event: cursors\ndata: {\"commands\": %d}\n\n", i)
			w.Header().Set("Content-Type", "text/event-stream")
			gz.Write(text.Bytes())
			gz.Flush()
			http.NewResponseController(w).Flush()
			time.Sleep(30 * time.Second)
		}
		gz.Close()
	})
	want := `cursors {"commands": 0}, cursors {"commands": 1}, cursors {"commands": 2}`
	if got := strings.Join(a.events, ", "); !a.opened || got != want || a.err != io.EOF || a.elapsed != 90*time.Second {
		t.Errorf("got %+v, want three events and EOF after 90s", a)
	}
}

func TestEndlessEventIsBounded(t *testing.T) {
	before := totalAllocatedBytes()
	a := listen(t, func(w http.ResponseWriter, r *http.Request) {
		chunk := strings.Repeat("x", 64<<10)
		for i := 0; i < 1000 && r.Context().Err() == nil; i++ { // 64 MiB
			stream(w, chunk)
		}
	})
	if grown := totalAllocatedBytes() - before; a.err == nil || grown > 8<<20 {
		t.Errorf("allocated %d bytes, err = %v; want at most 8 MiB and an error", grown, a.err)
	}
}

func totalAllocatedBytes() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.TotalAlloc
}

// Listen returns when its context is done, at any stage of the request.
func TestListenReturnsOnCancel(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		handler http.HandlerFunc
		dial    func(context.Context, string, string) (net.Conn, error) // nil dials the handler
	}{
		"dialing": {dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}},
		"headers":    {handler: func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }},
		"first byte": {handler: func(w http.ResponseWriter, r *http.Request) { stream(w); <-r.Context().Done() }},
		"after an event": {
			handler: func(w http.ResponseWriter, r *http.Request) { stream(w, cursorsEvent); <-r.Context().Done() },
		},
		"within an event": {
			handler: func(w http.ResponseWriter, r *http.Request) {
				stream(w, cursorsEvent, "data: ")
				<-r.Context().Done()
			},
		},
		"error page": {handler: endlessResponse(time.Minute, "text/html", "<p>")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				n := memnet.New()
				defer serve(n, c.handler)()
				transport := &http.Transport{DialContext: n.Dial}
				if c.dial != nil {
					transport.DialContext = c.dial
				}
				defer transport.CloseIdleConnections()
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				if a := listenOnce(ctx, transport); a.err == nil || a.elapsed != 5*time.Second {
					t.Errorf("got %+v, want an error after 5s", a)
				}
			})
		})
	}
}

// Listen leaves no goroutines behind, however the stream ends. This test uses
// real sockets.
func TestListenDoesNotLeakGoroutines(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	handlers := []http.HandlerFunc{
		func(w http.ResponseWriter, _ *http.Request) { stream(w, cursorsEvent) },
		func(w http.ResponseWriter, r *http.Request) { stream(w, cursorsEvent); <-r.Context().Done() },
		fixedResponse(403, "text/html", "<p>"),
		func(w http.ResponseWriter, _ *http.Request) { stream(w, cursorsEvent); panic(http.ErrAbortHandler) },
	}
	next := 0
	s := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handlers[next%len(handlers)](w, r) }),
	}
	go s.Serve(listener)
	defer s.Close()
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	for ; next < 200; next++ {
		ctx, cancel := context.WithCancel(t.Context())
		l := Listener{
			URL:         "http://" + listener.Addr().String(),
			Transport:   transport,
			OpenTimeout: time.Minute,
			IdleTimeout: time.Minute,
		}
		if _, err := l.Listen(ctx, func(string, []byte) { cancel() }); err == nil {
			t.Error("Listen() = nil, want an error")
		}
		cancel()
	}
}
