package trace

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	most  = 500 // spans in one request
	queue = 10 * most
	pace  = 2 * time.Second // between requests
	limit = 3 * time.Second // for a request; so long may the last one hold up a server that ends
)

// Tracer sends spans to an OTLP endpoint, as JSON over HTTP. The nil one sends none, and
// passes on what came in.
type Tracer struct {
	url     string
	about   []attribute
	log     *slog.Logger
	client  http.Client
	waiting chan span
}

// New is a tracer for an endpoint such as http://localhost:4318; nil for none.
func New(endpoint, version string, log *slog.Logger) *Tracer {
	if endpoint == "" {
		return nil
	}
	return &Tracer{
		url: strings.TrimSuffix(endpoint, "/") + "/v1/traces", log: log, client: http.Client{Timeout: limit}, waiting: make(chan span, queue),
		about: []attribute{text("service.name", "beckon"), text("service.version", version)},
	}
}

// NewSpanContext is where something new will stand in a trace: below another place, or in a
// trace of its own.
func (t *Tracer) NewSpanContext(above Context) Context {
	if t == nil {
		return above
	}
	return above.below()
}

// Step is a part of what was done.
type Step struct {
	Name       string
	Start, End time.Time
}

// Span is what a span tells, and those below it.
type Span struct {
	Context, Parent Context // of Begin
	Step
	Steps      []Step
	Attributes map[string]string
	Failure    string // why it did not work; "" where it did
}

// Record sends spans of work that has ended. Where nobody takes them, they are dropped.
func (t *Tracer) Record(w Span) {
	trace, id, flags, ok := w.Context.parts()
	if t == nil || !ok || flags == "00" { // whoever asked samples, and not this one
		return
	}
	_, above, _, _ := w.Parent.parts()
	whole := newSpan(trace, id, above, w.Step)
	whole.State = w.Context.State
	for key, value := range w.Attributes {
		whole.Attributes = append(whole.Attributes, text(key, value))
	}
	if w.Failure != "" {
		whole.Status = &status{2, w.Failure}
	}
	t.send(whole)
	for _, s := range w.Steps {
		t.send(newSpan(trace, random(8), id, s))
	}
}

func (t *Tracer) send(s span) {
	select {
	case t.waiting <- s:
	default: // the endpoint is too slow
	}
}

// Run sends what Done is told until ctx ends, and then the rest.
func (t *Tracer) Run(ctx context.Context) {
	if t == nil {
		return
	}
	tick := time.NewTicker(pace)
	defer tick.Stop()
	for failed := false; ; {
		over := false
		select {
		case <-ctx.Done():
			over = true
		case <-tick.C:
		}
		err := t.flush(context.WithoutCancel(ctx))
		if err != nil && !failed {
			t.log.Warn("traces are not taken, and dropped until they are", "endpoint", t.url, "err", err)
		}
		failed = err != nil
		if over {
			return
		}
	}
}

// flush sends what is waiting.
func (t *Tracer) flush(ctx context.Context) error {
	for {
		var some []span
		for len(some) < most && len(t.waiting) > 0 {
			some = append(some, <-t.waiting)
		}
		if len(some) == 0 {
			return nil
		}
		if err := t.post(ctx, some); err != nil {
			return err
		}
	}
}

func (t *Tracer) post(ctx context.Context, some []span) error {
	body, err := json.Marshal(request{[]resourceSpans{{resource{t.about}, []scopeSpans{{scope{"github.com/beckon-fleet/beckon"}, some}}}}})
	if err != nil {
		return fmt.Errorf("encode spans: %w", err)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, t.url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	answer, err := t.client.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode/100 != 2 {
		said, _ := io.ReadAll(io.LimitReader(answer.Body, 200)) // for the log; the status says enough
		return fmt.Errorf("it answers %s: %q", answer.Status, said)
	}
	return nil
}

// What follows is ExportTraceServiceRequest of OTLP 1, as JSON.

type request struct {
	Resources []resourceSpans `json:"resourceSpans"`
}

type resourceSpans struct {
	Resource resource     `json:"resource"`
	Scopes   []scopeSpans `json:"scopeSpans"`
}

type resource struct {
	Attributes []attribute `json:"attributes"`
}

type scopeSpans struct {
	Scope scope  `json:"scope"`
	Spans []span `json:"spans"`
}

type scope struct {
	Name string `json:"name"`
}

type span struct {
	Trace      string      `json:"traceId"`
	ID         string      `json:"spanId"`
	Above      string      `json:"parentSpanId,omitempty"`
	State      string      `json:"traceState,omitempty"`
	Name       string      `json:"name"`
	Kind       int         `json:"kind"`
	Begin      string      `json:"startTimeUnixNano"`
	End        string      `json:"endTimeUnixNano"`
	Attributes []attribute `json:"attributes,omitempty"`
	Status     *status     `json:"status,omitempty"`
}

type status struct {
	Code    int    `json:"code"`
	Message string `json:"message"`
}

type attribute struct {
	Key   string `json:"key"`
	Value value  `json:"value"`
}

type value struct {
	Text string `json:"stringValue"`
}

func text(key, of string) attribute { return attribute{key, value{of}} }

func newSpan(trace, id, above string, s Step) span {
	const internal = 1
	nanos := func(at time.Time) string { return strconv.FormatInt(at.UnixNano(), 10) }
	return span{Trace: trace, ID: id, Above: above, Name: s.Name, Kind: internal, Begin: nanos(s.Start), End: nanos(s.End)}
}
