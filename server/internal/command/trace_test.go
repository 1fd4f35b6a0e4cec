package command_test

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/trace"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

// One trace covers the operator's request, the queue and execution on the node.
func TestCommandTracing(t *testing.T) {
	type span struct {
		TraceID, SpanID, ParentSpanID      string
		TraceState, Name                   string
		StartTimeUnixNano, EndTimeUnixNano string
		Status                             struct{ Message string }
	}
	var spans []span
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var body struct {
			ResourceSpans []struct{ ScopeSpans []struct{ Spans []span } }
		}
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil || r.URL.Path != "/v1/traces" {
			t.Errorf("%s: %v", r.URL, err)
			return
		}
		for _, s := range body.ResourceSpans[0].ScopeSpans[0].Spans {
			// Hex IDs are case-insensitive in OTLP JSON.
			s.TraceID, s.SpanID = strings.ToLower(s.TraceID), strings.ToLower(s.SpanID)
			s.ParentSpanID = strings.ToLower(s.ParentSpanID)
			spans = append(spans, s)
		}
	}))
	defer collector.Close()
	f := servertest.New(t, servertest.SQLite(t))
	a := f.JoinWith(t, api.CreateJoinTokenRequest{Name: "web", Labels: api.Labels{"role": "web"}}, api.JoinRequest{})
	f.Reconfigure(func(cfg *wiring.Config) {
		cfg.Tracer = trace.New(collector.URL, "1", slog.New(slog.DiscardHandler))
	})

	const traceID, parentSpanID = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
	r := httptest.NewRequestWithContext(auth.WithOperator(t.Context(), auth.Operator{ID: "opt_1", Name: "ci"}),
		http.MethodPost, "/", nil)
	r.Header.Set("Traceparent", "00-"+traceID+"-"+parentSpanID+"-01")
	r.Header.Set("Tracestate", "vendor=1")
	payload := json.RawMessage(`{"app_id": "app_1", "app": "web"}`)
	sent, err := f.Commands.Send(trace.Extract(r), api.SendCommandRequest{Node: "web", Kind: "stop", Payload: payload})
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.Commands.CreateBatch(trace.Extract(r), api.CreateBatchRequest{
		Labels: api.Labels{"role": "web"}, Kind: "stop", Payload: payload,
	})
	if err != nil {
		t.Fatal(err)
	}
	f.Clock.Advance(time.Second)
	for i, raw := range a.Fetch(t).Commands {
		var item api.CommandItem
		err := json.Unmarshal(raw, &item)
		if err != nil || item.Trace == nil || item.Trace.State != "vendor=1" || item.Trace.Parent[3:35] != traceID {
			t.Errorf("item %d: trace = %+v, %v; want the request's trace", i, item.Trace, err)
		}
	}
	started, finished := f.Clock.Now(), f.Clock.Now().Add(time.Second)
	f.Clock.Advance(2 * time.Second)
	a.Run(t, sent.ID, api.Result{
		Status: api.OutcomeFailed, Error: "no such app", StartedAt: &started, FinishedAt: &finished,
	})
	f.Config.Tracer.Close()

	status := f.CommandStatus(t, sent.ID)
	names := ""
	for _, s := range spans {
		names += s.Name + ", "
		if s.TraceID != traceID || s.Name != "command stop" && s.ParentSpanID != spans[0].SpanID ||
			s.StartTimeUnixNano > s.EndTimeUnixNano {
			t.Errorf("span %+v has the wrong trace, parent or times", s)
		}
	}
	if names != "command stop, queued, delivered, acked, run on web, " {
		t.Fatalf("unexpected span names: %s", names)
	}
	s := spans[0]
	if s.ParentSpanID != parentSpanID || s.TraceState != "vendor=1" || s.Status.Message != "no such app" ||
		status.TraceParent != "00-"+traceID+"-"+s.SpanID+"-01" || status.RequestedBy != "ci" {
		t.Errorf("span %+v and status %+v do not match the request and result", s, status)
	}
}
