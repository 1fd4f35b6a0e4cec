package nudge_test

import (
	"context"
	"net"
	"net/http"
	"runtime"
	"strconv"
	"testing"

	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"go.uber.org/goleak"
)

// Nothing is left of 200 streams on a real network, however they end.
func TestNothingIsLeft(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	f := &fixture{Hub: nudge.NewHub(0)}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(f.serve)}
	go s.Serve(listener)
	defer s.Close()
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	f.client = &http.Client{Transport: transport}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		f.Streams.Run(ctx)
	}()
	for i := range 200 {
		r, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+listener.Addr().String()+"/web-"+strconv.Itoa(i%3), nil)
		if err != nil {
			t.Fatal(err)
		}
		answer, err := f.client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		events := read(answer.Body)
		if first := <-events; first != "cursors 0" {
			t.Fatalf("stream %d began with %q", i, first)
		}
		switch i % 4 {
		case 0:
			f.Revoke("/web-" + strconv.Itoa(i%3))
		case 1:
			answer.Body.Close()
		} // else the next one replaces it, or the end of the server ends it
	}
	stop()
	<-done
}

// Nothing is kept of events that have gone out, not even for a stream that goes on.
func TestEventsAreNotKept(t *testing.T) {
	each(t, func(t *testing.T, f *fixture) {
		events, hangUp := f.stream(t, greedy)
		defer hangUp()
		drain(events)
		before := held()
		for range 100 { // 20 MB
			f.version.Add(1)
			f.Nudge(greedy)
			drain(events)
		}
		if grown := held() - before; grown > 5<<20 {
			t.Errorf("%d bytes are held", grown)
		}
	})
}

func held() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
