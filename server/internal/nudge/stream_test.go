package nudge_test

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
	"github.com/beckon-fleet/beckon/server/internal/bus"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
)

// fixture serves a hub over HTTP. The request path is the node ID.
type fixture struct {
	*nudge.Hub
	client     *http.Client
	version    atomic.Int64 // served as the cursors; negative simulates a read error
	flushDelay time.Duration
	serving    sync.WaitGroup
	stop       context.CancelFunc
}

// largeNode is a node whose events are so large that a few of them fill all
// buffers if the client does not read.
const largeNode = "/large"

// eachProtocol runs fn over HTTP/1.1 and HTTP/2, which treat deadlines
// differently. It uses synctest, so a leaked goroutine fails the test.
func eachProtocol(t *testing.T, fn func(*testing.T, *fixture)) {
	eachProtocolWithMaxAge(t, 0, fn)
}

func eachProtocolWithMaxAge(t *testing.T, maxAge time.Duration, fn func(*testing.T, *fixture)) {
	for _, name := range []string{"http1", "http2"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var protocols http.Protocols
				protocols.SetHTTP1(name == "http1")
				protocols.SetUnencryptedHTTP2(name == "http2")
				n := memnet.New()
				transport := &http.Transport{DialContext: n.Dial, Protocols: &protocols}
				f := &fixture{Hub: nudge.NewHub(bus.NewLocal(), maxAge), client: &http.Client{Transport: transport}}
				s := &http.Server{Protocols: &protocols, Handler: http.HandlerFunc(f.serve)}
				go s.Serve(n)
				defer time.Sleep(time.Minute) // fake time; lets the remaining goroutines exit
				defer s.Close()
				defer transport.CloseIdleConnections()
				var ctx context.Context
				ctx, f.stop = context.WithCancel(t.Context())
				defer f.stop()
				go f.Streams.Run(ctx)
				fn(t, f)
			})
		})
	}
}

func (f *fixture) serve(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/heartbeat" { // an ordinary request that sends a nudge
		f.Nudge(largeNode)
		return
	}
	f.serving.Add(1)
	defer f.serving.Done()
	w = earlyNudgeWriter{w, func() { f.Nudge(r.URL.Path) }, f.flushDelay}
	if err := f.Streams.Serve(w, r, r.URL.Path, f); err != nil {
		http.Error(w, err.Error(), api.AsError(err).Status)
	}
}

// CursorsJSON implements [nudge.CursorSource].
func (f *fixture) CursorsJSON(_ context.Context, node string) []byte {
	text := strconv.AppendInt(nil, f.version.Load(), 10)
	switch {
	case text[0] == '-':
		return nil
	case node == largeNode:
		text = append(text, bytes.Repeat([]byte{' '}, 200<<10)...)
	}
	return text
}

// earlyNudgeWriter sends a nudge when the sse library sets headers. The client
// is not subscribed yet, so an event published then would be lost. It also
// delays each flush by flushDelay.
type earlyNudgeWriter struct {
	http.ResponseWriter
	nudge      func()
	flushDelay time.Duration
}

func (e earlyNudgeWriter) Header() http.Header {
	e.nudge()
	return e.ResponseWriter.Header()
}

func (e earlyNudgeWriter) FlushError() error {
	time.Sleep(e.flushDelay)
	return http.NewResponseController(e.ResponseWriter).Flush()
}

func (e earlyNudgeWriter) Unwrap() http.ResponseWriter { return e.ResponseWriter }

// open sends a GET request for target.
func (f *fixture) open(t *testing.T, target string, header http.Header) (resp *http.Response, disconnect func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	r, err := http.NewRequestWithContext(ctx, "GET", "http://server"+target, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header = header
	resp, err = f.client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	return resp, cancel
}

// stream opens a stream and returns its events as "name data", omitting the
// "opening" and "open" events. The channel is closed when the stream ends.
func (f *fixture) stream(t *testing.T, target string) (events chan string, disconnect func()) {
	t.Helper()
	resp, disconnect := f.open(t, target, http.Header{})
	return readEvents(resp.Body), disconnect
}

func readEvents(body io.ReadCloser) (events chan string) {
	events = make(chan string, 1000)
	go func() {
		defer close(events)
		defer body.Close()
		name, data := "", ""
		lines := bufio.NewScanner(body)
		lines.Buffer(nil, 1<<20)
		for lines.Scan() {
			if s, ok := strings.CutPrefix(lines.Text(), "event: "); ok {
				name = s
			}
			if s, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
				data = strings.TrimSpace(s)
			}
			if lines.Text() == "" && data != "" {
				if name != api.StreamOpening && name != api.StreamOpen {
					events <- name + " " + data
				}
				name, data = "", ""
			}
		}
	}()
	return events
}

// drain waits until all goroutines are blocked and returns the events received,
// followed by "end" if the stream has closed.
func drain(events chan string) (all []string) {
	synctest.Wait()
	for {
		select {
		case e, ok := <-events:
			if !ok {
				return append(all, "end")
			}
			all = append(all, e)
		default:
			return all
		}
	}
}

// wantEvents drains events and compares them with a comma-separated list.
func wantEvents(t *testing.T, desc string, events chan string, want string) {
	t.Helper()
	if got := strings.Join(drain(events), ", "); got != want {
		t.Errorf("%s: got %q, want %q", desc, got, want)
	}
}

func TestStreamSendsCursorsOnConnect(t *testing.T) {
	eachProtocol(t, func(t *testing.T, f *fixture) {
		for i := range 100 {
			events, disconnect := f.stream(t, "/web-1")
			wantEvents(t, "connect "+strconv.Itoa(i), events, "cursors 0")
			disconnect()
			synctest.Wait()
		}
	})
}

// A stream starts with three events, the first padded, that let the agent
// detect buffering proxies. At its maximum age it asks the agent to reconnect.
func TestStreamOpeningAndMaxAge(t *testing.T) {
	eachProtocolWithMaxAge(t, 5*time.Minute, func(t *testing.T, f *fixture) {
		start := time.Now()
		resp, disconnect := f.open(t, "/web-1", http.Header{})
		defer disconnect()
		defer resp.Body.Close()
		data, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		if elapsed := time.Since(start); elapsed < 3*time.Minute+45*time.Second || elapsed > 5*time.Minute {
			t.Errorf("stream lasted %v, want 3m45s to 5m", elapsed)
		}
		names := regexp.MustCompile(`(?m)^event: (\w+)$`).FindAllString(string(data), -1)
		if got := strings.Join(names, ", "); got != "event: opening, event: cursors, event: open, event: reconnect" {
			t.Errorf("got %s; want opening, cursors, open, reconnect", got)
		}
		if first, _, _ := bytes.Cut(data, []byte("\n\n")); len(first) < 2<<10 {
			t.Errorf("first event has %d bytes, want at least 2 KiB", len(first))
		}
	})
}

func TestLastUpdateOfBurstIsDelivered(t *testing.T) {
	eachProtocol(t, func(t *testing.T, f *fixture) {
		events, disconnect := f.stream(t, "/web-1")
		defer disconnect()
		drain(events)
		for range 100 {
			for range 10 {
				f.version.Add(1)
				f.Nudge("/web-1")
			}
			got := drain(events)
			if want := "cursors " + strconv.FormatInt(f.version.Load(), 10); len(got) == 0 || got[len(got)-1] != want {
				t.Fatalf("events = %q, want %q last", got, want)
			}
		}
	})
}

// Any number of nudges during one write produce a single further event.
func TestStreamCoalescesNudges(t *testing.T) {
	eachProtocol(t, func(t *testing.T, f *fixture) {
		f.flushDelay = time.Second
		events, disconnect := f.stream(t, "/web-1")
		defer disconnect()
		time.Sleep(5 * time.Second)
		drain(events)
		for range 1000 {
			f.version.Add(1)
			f.Nudge("/web-1")
		}
		time.Sleep(5 * time.Second)
		wantEvents(t, "1,000 nudges", events, "cursors 1, cursors 1000")
		for range 1000 {
			f.Nudge("/web-1")
		}
		time.Sleep(5 * time.Second)
		wantEvents(t, "1,000 nudges without a change", events, "")
	})
}

func TestIdleStreamStaysOpen(t *testing.T) {
	eachProtocol(t, func(t *testing.T, f *fixture) {
		events, disconnect := f.stream(t, "/web-1")
		defer disconnect()
		time.Sleep(time.Hour)
		f.version.Add(1)
		f.Nudge("/web-1")
		wantEvents(t, "after an idle hour", events, "cursors 0, cursors 1")
	})
}

func TestKeepaliveRetriesFailedCursorRead(t *testing.T) {
	eachProtocol(t, func(t *testing.T, f *fixture) {
		f.version.Store(-1)
		resp, disconnect := f.open(t, "/web-1", http.Header{})
		defer disconnect()
		events := readEvents(resp.Body)
		wantEvents(t, "while unreadable", events, "")
		f.version.Store(7)
		time.Sleep(15 * time.Second)
		wantEvents(t, "with the next keepalive", events, "cursors 7")
		got := resp.Header
		if got.Get("X-Accel-Buffering") != "no" ||
			got.Get("Cache-Control") != "no-store, no-transform" ||
			got.Get("Content-Type") != "text/event-stream" {
			t.Errorf("headers = %v, want an uncached, unbuffered event stream", got)
		}
	})
}

func TestStreamSendsCloseReason(t *testing.T) {
	eachProtocol(t, func(t *testing.T, f *fixture) {
		first, _ := f.stream(t, "/web-1")
		other, disconnect := f.stream(t, "/web-2")
		defer disconnect()
		drain(first)
		second, _ := f.stream(t, "/web-1")
		wantEvents(t, "the older stream", first, "replaced {}, end")
		f.Streams.Revoke("/web-1")
		wantEvents(t, "the revoked stream", second, "cursors 0, revoked {}, end")
		wantEvents(t, "another node's stream", other, "cursors 0")
		f.stop()
		wantEvents(t, "at shutdown", other, "end")
		resp, _ := f.open(t, "/web-1", http.Header{})
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != http.StatusServiceUnavailable ||
			!strings.Contains(string(body), "shutting down") {
			t.Errorf("response after shutdown = %d, %s; want 503", resp.StatusCode, body)
		}
	})
}

// Clients cannot select another stream or request a replay.
func TestClientCannotSelectStream(t *testing.T) {
	eachProtocol(t, func(t *testing.T, f *fixture) {
		other, disconnect := f.stream(t, "/web-2")
		defer disconnect()
		drain(other)
		for _, query := range []string{"?stream=%2Fweb-2", "?stream=", "?stream=nobody&stream=%2Fweb-2"} {
			for _, last := range []string{"", "7", "-1", "nonsense", "99999999999999999999"} {
				resp, disconnect := f.open(t, "/web-1"+query, http.Header{"Last-Event-Id": {last}})
				events := readEvents(resp.Body)
				wantEvents(t, query+" after "+last, events, "cursors 0")
				f.Nudge("/web-2")
				wantEvents(t, query+" after nudging another node", events, "")
				disconnect()
				synctest.Wait()
			}
		}
		wantEvents(t, "the other stream", other, "")
	})
}

// stall opens a stream and fills its buffers without reading from it.
func (f *fixture) stall(t *testing.T) *http.Response {
	t.Helper()
	resp, disconnect := f.open(t, largeNode, http.Header{})
	t.Cleanup(disconnect)
	for range 100 {
		f.version.Add(1)
		f.Nudge(largeNode)
		synctest.Wait()
	}
	return resp
}

// A client that stops reading is disconnected without delaying others.
func TestStalledReaderIsDisconnected(t *testing.T) {
	eachProtocol(t, func(t *testing.T, f *fixture) {
		other, disconnect := f.stream(t, "/web-2")
		defer disconnect()
		drain(other)
		start := time.Now()
		stalled := f.stall(t)
		f.Nudge("/web-2")
		wantEvents(t, "another node's stream", other, "cursors 100")
		resp, _ := f.open(t, "/heartbeat", http.Header{})
		resp.Body.Close()
		if elapsed := time.Since(start); elapsed != 0 {
			t.Errorf("nudges and request took %v, want no delay", elapsed)
		}
		time.Sleep(6 * time.Second)
		if _, err := io.Copy(io.Discard, stalled.Body); err == nil {
			t.Error("stalled stream was not disconnected")
		}
		stalled.Body.Close()
		next, disconnectNext := f.stream(t, largeNode)
		defer disconnectNext()
		wantEvents(t, "the node's next stream", next, "cursors 100")
	})
}

// A stalled client delays shutdown by at most one write timeout.
func TestStopWithStalledReaders(t *testing.T) {
	eachProtocol(t, func(t *testing.T, f *fixture) {
		f.stall(t)
		start := time.Now()
		f.Streams.Revoke(largeNode)
		f.stop()
		f.serving.Wait()
		if elapsed := time.Since(start); elapsed > 5*time.Second {
			t.Errorf("shutdown took %v, want at most 5s", elapsed)
		}
	})
}
