package nudge_test

import (
	"context"
	"net"
	"net/http"
	"runtime"
	"strconv"
	"testing"

	"go.uber.org/goleak"

	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/bus"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
)

// Streams over real TCP leak no goroutines, however they are closed.
func TestStreamsDoNotLeakGoroutines(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	f := &fixture{Hub: nudge.NewHub(bus.NewLocal(), 0)}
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
		url := "http://" + listener.Addr().String() + "/web-" + strconv.Itoa(i%3)
		r, err := http.NewRequestWithContext(t.Context(), "GET", url, nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := f.client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		events := readEvents(resp.Body)
		if first := <-events; first != "cursors 0" {
			t.Fatalf("first event of stream %d = %q, want cursors 0", i, first)
		}
		// Streams not closed here are replaced later or closed at shutdown.
		switch i % 4 {
		case 0:
			f.Streams.Revoke("/web-" + strconv.Itoa(i%3))
		case 1:
			resp.Body.Close()
		}
	}
	stop()
	<-done
}

func TestSentEventsAreNotRetained(t *testing.T) {
	testenv.SkipIfShort(t)
	eachProtocol(t, func(t *testing.T, f *fixture) {
		events, disconnect := f.stream(t, largeNode)
		defer disconnect()
		drain(events)
		before := heapAlloc()
		for range 100 { // 20 MB
			f.version.Add(1)
			f.Nudge(largeNode)
			drain(events)
		}
		if growth := heapAlloc() - before; growth > 5<<20 {
			t.Errorf("heap grew by %d bytes, want at most 5 MiB", growth)
		}
	})
}

func heapAlloc() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
