package event_test

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/rest"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// testServer serves the events endpoint over an in-memory network.
type testServer struct {
	t      *testing.T
	net    *memnet.Net
	client *http.Client
	stop   chan struct{} // close to simulate shutdown
}

func newTestServer(t *testing.T, f *servertest.Fleet) *testServer {
	s := &testServer{t: t, net: memnet.New(), stop: make(chan struct{})}
	events := event.New(f.Store, s.stop, slog.New(slog.DiscardHandler))
	r := rest.NewRouter(true)
	rest.Bind(r, api.ListEvents, events.List,
		rest.WithContentType[api.ListEventsRequest, api.Page[api.Event]]("application/x-ndjson", events.NDJSON),
		rest.WithContentType[api.ListEventsRequest, api.Page[api.Event]]("text/event-stream", events.SSE))
	srv := &http.Server{Handler: r}
	go srv.Serve(s.net)
	transport := &http.Transport{DialContext: s.net.Dial}
	s.client = &http.Client{Transport: transport}
	t.Cleanup(func() {
		transport.CloseIdleConnections()
		srv.Close()
		time.Sleep(time.Minute) // fake time; lets the handlers exit
	})
	return s
}

// open requests events. header holds alternating names and values.
func (s *testServer) open(accept, query string, header ...string) *http.Response {
	s.t.Helper()
	r, err := http.NewRequestWithContext(s.t.Context(), "GET", "http://server"+api.ListEvents.Path+query, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	r.Header.Set("Accept", accept)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := s.client.Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	return resp
}

const (
	ndjson = "application/x-ndjson"
	sse    = "text/event-stream"
)

// readLines returns a channel of the response's lines, closed at end of stream.
func readLines(resp *http.Response) chan string {
	c := make(chan string, 10000)
	go func() {
		defer close(c)
		defer resp.Body.Close()
		for l := bufio.NewScanner(resp.Body); l.Scan(); {
			c <- l.Text()
		}
	}()
	return c
}

// drain waits until all goroutines are blocked and returns the event kinds
// received, with "~" for a keepalive and "end" for end of stream.
func drain(c chan string) string {
	synctest.Wait()
	var all []string
	for {
		select {
		case line, ok := <-c:
			_, kind, _ := strings.Cut(line, `"kind":"`)
			kind, _, found := strings.Cut(kind, `"`)
			switch {
			case !ok:
				return strings.Join(append(all, "end"), " ")
			case found:
				all = append(all, kind)
			case strings.HasPrefix(line, ":"):
				all = append(all, "~")
			}
		default:
			return strings.Join(all, " ")
		}
	}
}

func wantStreamed(t *testing.T, name string, c chan string, want string) {
	t.Helper()
	if got := drain(c); got != want {
		t.Errorf("%s: got %q, want %q", name, got, want)
	}
}

func TestStreamStartPosition(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		s := newTestServer(t, f)
		before := readLines(s.open(sse, ""))
		start := f.Clock.Now()
		record(t, f, api.Event{NodeID: "node_1"}, "a", "b")
		time.Sleep(time.Second)
		wantStreamed(t, "opened before the first event", before, "a b")
		f.Clock.Advance(time.Minute)
		record(t, f, api.Event{NodeID: "node_2"}, "c", "d")
		all, err := f.Events.List(t.Context(), api.ListEventsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		second, minute := all.Items[1].ID, start.Add(time.Minute).Format(time.RFC3339)
		cases := map[string]struct {
			accept, query, last    string
			wantInitial, wantLater string
		}{
			"now":                           {sse, "", "", "", "e f"},
			"now, NDJSON":                   {ndjson, "?follow=true", "", "", "e f"},
			"no follow":                     {ndjson, "", "", "a b c d end", "end"},
			"limit":                         {ndjson, "?limit=3", "", "a b c end", "end"},
			"since":                         {sse, "?since=" + minute, "", "c d", "e f"},
			"since, NDJSON":                 {ndjson, "?follow=true&since=" + minute, "", "c d", "e f"},
			"since, no follow":              {ndjson, "?since=" + minute, "", "c d end", "end"},
			"after":                         {sse, "?after=" + second, "", "c d", "e f"},
			"after, NDJSON":                 {ndjson, "?follow=true&after=" + second, "", "c d", "e f"},
			"page size 1":                   {sse, "?limit=1&after=" + second, "", "c d", "e f"},
			"Last-Event-ID":                 {sse, "", second, "c d", "e f"},
			"Last-Event-ID overrides after": {sse, "?after=" + all.Items[2].ID, second, "c d", "e f"},
			"node filter":                   {sse, "?node=node_1&since=" + start.Format(time.RFC3339), "", "a b", ""},
		}
		streams := map[string]chan string{}
		for name, c := range cases {
			streams[name] = readLines(s.open(c.accept, c.query, "Last-Event-ID", c.last))
			wantStreamed(t, name, streams[name], c.wantInitial)
		}
		record(t, f, api.Event{}, "e", "f")
		time.Sleep(time.Second)
		for name, c := range cases {
			wantStreamed(t, name+", new events", streams[name], c.wantLater)
		}
	})
}

func TestStreamsFollowUntilShutdown(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		s := newTestServer(t, f)
		var open []chan string
		for _, accept := range []string{sse, ndjson} {
			resp := s.open(accept, "?follow=true")
			got := resp.Header
			if resp.StatusCode != 200 || got.Get("Content-Type") != accept || got.Get("X-Accel-Buffering") != "no" {
				t.Errorf("got status %d and headers %v, want 200 and an unbuffered stream", resp.StatusCode, got)
			}
			open = append(open, readLines(resp))
		}
		for round := range 3 {
			time.Sleep(time.Minute)
			record(t, f, api.Event{}, fmt.Sprintf("round_%d", round))
			time.Sleep(time.Second)
			for _, c := range open {
				if got := strings.TrimLeft(drain(c), "~ "); got != fmt.Sprintf("round_%d", round) {
					t.Errorf("round %d: got %q, want only that round's event", round, got)
				}
			}
		}
		close(s.stop)
		time.Sleep(time.Second)
		for _, c := range open {
			wantStreamed(t, "after shutdown", c, "end")
		}
	})
}

// An idle stream sends a keepalive every 15 seconds.
func TestIdleStreamSendsKeepalives(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		s := newTestServer(t, f)
		c := readLines(s.open(sse, ""))
		time.Sleep(time.Minute)
		if n := strings.Count(drain(c), "~"); n != 4 {
			t.Errorf("got %d SSE keepalives in a minute, want 4", n)
		}
		blank := readLines(s.open(ndjson, "?follow=true"))
		time.Sleep(time.Minute)
		synctest.Wait()
		if n := len(blank); n != 4 {
			t.Errorf("got %d NDJSON keepalives in a minute, want 4", n)
		}
	})
}

func TestStreamRejectsNewestFirst(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		s := newTestServer(t, f)
		record(t, f, api.Event{}, "a", "b")
		for _, accept := range []string{sse, ndjson} {
			resp := s.open(accept, "?newest_first=true")
			data, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			if err != nil || resp.StatusCode != 400 || !strings.Contains(string(data), "requires application/json") {
				t.Errorf("%s: got %d %s, %v; want 400", accept, resp.StatusCode, data, err)
			}
		}
		wantStreamed(t, "as JSON", readLines(s.open("application/json", "?newest_first=true&limit=1")), "b end")
	})
}

// A client that stops reading is disconnected and does not block others.
func TestSlowClientIsDisconnected(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, f *servertest.Fleet) {
		s := newTestServer(t, f)
		slow := s.open(sse, "")
		fast := readLines(s.open(sse, ""))
		message := strings.Repeat("x", 4000)
		for range 300 { // enough to fill the network buffers
			record(t, f, api.Event{Message: message}, "many")
		}
		time.Sleep(2 * time.Second)
		if n := strings.Count(drain(fast), "many"); n != 300 {
			t.Errorf("fast client got %d events, want 300", n)
		}
		time.Sleep(10 * time.Second)
		if n, err := io.Copy(io.Discard, slow.Body); err == nil || n >= 300*4000 {
			t.Errorf("slow client read %d bytes, %v; want a truncated stream", n, err)
		}
		slow.Body.Close()
	})
}
