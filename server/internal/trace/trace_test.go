package trace

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
)

const (
	traceID     = "4bf92f3577b34da6a3ce929d0e0e4736"
	spanID      = "00f067aa0ba902b7"
	traceparent = "00-" + traceID + "-" + spanID + "-01"
)

func TestExtract(t *testing.T) {
	for _, tt := range []struct {
		name, header string
		valid        bool
	}{
		{"version 0", traceparent, true},
		{"future version with extra data", "01-" + traceID + "-" + spanID + "-01-more\xff", true},
		{"empty", "", false},
		{"version 0 with extra data", traceparent + "-more", false},
		{"reserved version", "ff-" + traceID + "-" + spanID + "-01", false},
		{"zero trace ID", "00-" + strings.Repeat("0", 32) + "-" + spanID + "-01", false},
		{"zero span ID", "00-" + traceID + "-" + strings.Repeat("0", 16) + "-01", false},
		{"uppercase", strings.ToUpper(traceparent), false},
	} {
		r := httptest.NewRequest(http.MethodPost, "/", nil)
		r.Header.Set("traceparent", tt.header)
		r.Header.Set("tracestate", "a=1")
		r.Header.Set("baggage", "secret=1")
		var want Context
		if tt.valid {
			want = Context{traceparent, "a=1"}
		}
		if got := FromContext(Extract(r)); got != want {
			t.Errorf("%s: trace context = %+v, want %+v", tt.name, got, want)
		}
	}
}

// newTracer returns a Tracer that exports to collector and logs to log.
func newTracer(t *testing.T, log io.Writer, collector http.HandlerFunc) *Tracer {
	server := httptest.NewServer(collector)
	t.Cleanup(server.Close)
	return New(server.URL+"/", "1", slog.New(slog.NewTextHandler(log, nil)))
}

func TestRootSpanKeepsAllocatedIDs(t *testing.T) {
	var exported atomic.Value
	tracer := newTracer(t, io.Discard, func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		exported.Store(strings.ToLower(string(body)))
	})
	root := tracer.NewSpanContext(Context{})
	tracer.Record(Span{Context: root})
	tracer.Close()
	body, _ := exported.Load().(string)
	for _, id := range strings.Split(root.Parent, "-")[1:3] {
		if !strings.Contains(body, id) {
			t.Errorf("export = %s, want it to contain ID %s", body, id)
		}
	}
}

func TestUnsampledSpansAreNotExported(t *testing.T) {
	tracer := newTracer(t, io.Discard, func(http.ResponseWriter, *http.Request) {
		t.Error("unexpected export request")
	})
	tracer.Record(Span{Context: Context{Parent: "00-" + traceID + "-" + spanID + "-00"}})
	tracer.Record(Span{})
	tracer.Close()
}

func TestFailedExportsAreDroppedAndLoggedOnce(t *testing.T) {
	var log strings.Builder
	var requests atomic.Int64
	recorded := make(chan struct{})
	tracer := newTracer(t, &log, func(w http.ResponseWriter, _ *http.Request) {
		<-recorded // stall, so that the queue overflows
		requests.Add(1)
		http.Error(w, "unavailable", http.StatusServiceUnavailable)
	})
	for range 2 * maxQueuedSpans {
		tracer.Record(Span{Context: Context{Parent: traceparent}})
	}
	close(recorded)
	tracer.Close()
	// A full queue, rounded up to whole batches, plus the stalled batch.
	const maxRequests = maxQueuedSpans/sdktrace.DefaultMaxExportBatchSize + 2
	if got := requests.Load(); got > maxRequests {
		t.Errorf("got %d export requests, want at most %d", got, maxRequests)
	}
	if got := strings.Count(log.String(), "trace export failed"); got != 1 {
		t.Errorf("got %d warnings, want 1:\n%s", got, &log)
	}
}

func TestNilTracerPropagatesContext(t *testing.T) {
	var tracer *Tracer
	parent := Context{Parent: traceparent}
	if got := tracer.NewSpanContext(parent); got != parent {
		t.Errorf("NewSpanContext() = %+v, want %+v", got, parent)
	}
	tracer.Record(Span{Context: parent})
	tracer.Close()
}
