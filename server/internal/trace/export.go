package trace

import (
	"context"
	"crypto/rand"
	"log/slog"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	oteltrace "go.opentelemetry.io/otel/trace"
)

const (
	maxQueuedSpans = 5000
	exportInterval = 2 * time.Second
	exportTimeout  = 3 * time.Second // bounds each export, and the final flush at shutdown
)

// Tracer exports spans to an OTLP/HTTP endpoint. A nil Tracer exports nothing
// and propagates incoming trace contexts unchanged.
type Tracer struct {
	provider *sdktrace.TracerProvider
	log      *slog.Logger
}

// New returns a Tracer that exports to endpoint, a base URL such as
// http://localhost:4318. It returns nil if endpoint is empty. Call
// [Tracer.Close] to stop it.
func New(endpoint, version string, log *slog.Logger) *Tracer {
	if endpoint == "" {
		return nil
	}
	log = log.With("endpoint", endpoint)
	// The HTTP exporter connects on demand, so it does not need to be started.
	exporter := otlptracehttp.NewUnstarted(
		otlptracehttp.WithEndpointURL(strings.TrimSuffix(endpoint, "/")+"/v1/traces"),
		otlptracehttp.WithEncoding(otlptracehttp.EncodingJSON),
		otlptracehttp.WithTimeout(exportTimeout),
		otlptracehttp.WithRetry(otlptracehttp.RetryConfig{Enabled: false}),
	)
	provider := sdktrace.NewTracerProvider(
		sdktrace.WithBatcher(&loggingExporter{SpanExporter: exporter, log: log},
			sdktrace.WithMaxQueueSize(maxQueuedSpans), sdktrace.WithBatchTimeout(exportInterval)),
		sdktrace.WithIDGenerator(idGenerator{}),
		sdktrace.WithSampler(sdktrace.AlwaysSample()), // Record applies the stored sampling flag
		sdktrace.WithResource(resource.NewSchemaless(
			attribute.String("service.name", "beckon"), attribute.String("service.version", version))),
	)
	return &Tracer{provider: provider, log: log}
}

// Close exports the queued spans, waiting at most 3 seconds, and stops t.
func (t *Tracer) Close() {
	if t == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), exportTimeout)
	defer cancel()
	if err := t.provider.Shutdown(ctx); err != nil {
		t.log.Warn("failed to export remaining spans", "err", err)
	}
}

// NewSpanContext allocates the IDs of a child span of parent, or of the root of
// a new sampled trace if parent is zero. A command can outlive the server
// process, so the caller stores the result and passes it to [Tracer.Record]
// when the command finishes.
func (t *Tracer) NewSpanContext(parent Context) Context {
	if t == nil {
		return parent
	}
	sc := parent.parse()
	if !sc.IsValid() {
		sc = sc.WithTraceID(randomTraceID()).WithTraceFlags(oteltrace.FlagsSampled)
	}
	return format(sc.WithSpanID(randomSpanID()))
}

// Step is a named time interval.
type Step struct {
	Name       string
	Start, End time.Time
}

// Span describes a finished operation.
type Span struct {
	Step
	Context    Context // result of NewSpanContext(Parent)
	Parent     Context
	Steps      []Step // exported as child spans
	Attributes map[string]string
	Failure    string // error message; empty on success
}

// Record queues s for export if its trace is sampled. It never blocks: spans
// are dropped while the queue is full.
func (t *Tracer) Record(s Span) {
	sc := s.Context.parse()
	if t == nil || !sc.IsSampled() {
		return
	}
	tracer := t.provider.Tracer("github.com/beckon-fleet/beckon")
	ctx := oteltrace.ContextWithSpanContext(context.Background(), s.Parent.parse().WithTraceState(sc.TraceState()))
	_, span := tracer.Start(context.WithValue(ctx, allocatedIDsKey{}, sc), s.Name, oteltrace.WithTimestamp(s.Start))
	for key, value := range s.Attributes {
		span.SetAttributes(attribute.String(key, value))
	}
	if s.Failure != "" {
		span.SetStatus(codes.Error, s.Failure)
	}
	span.End(oteltrace.WithTimestamp(s.End))

	ctx = oteltrace.ContextWithSpan(ctx, span)
	for _, step := range s.Steps {
		_, child := tracer.Start(ctx, step.Name, oteltrace.WithTimestamp(step.Start))
		child.End(oteltrace.WithTimestamp(step.End))
	}
}

type allocatedIDsKey struct{}

// idGenerator makes the SDK reuse the IDs that NewSpanContext allocated, which
// Record passes under allocatedIDsKey. Other spans get random IDs.
type idGenerator struct{}

func (idGenerator) NewIDs(ctx context.Context) (oteltrace.TraceID, oteltrace.SpanID) {
	if sc, ok := ctx.Value(allocatedIDsKey{}).(oteltrace.SpanContext); ok {
		return sc.TraceID(), sc.SpanID()
	}
	return randomTraceID(), randomSpanID()
}

func (g idGenerator) NewSpanID(ctx context.Context, _ oteltrace.TraceID) oteltrace.SpanID {
	_, id := g.NewIDs(ctx)
	return id
}

func randomTraceID() (id oteltrace.TraceID) {
	rand.Read(id[:])
	return id
}

func randomSpanID() (id oteltrace.SpanID) {
	rand.Read(id[:])
	return id
}

// loggingExporter logs one warning per outage. Without it, the SDK would pass
// every failed export to its global error handler.
type loggingExporter struct {
	sdktrace.SpanExporter
	log     *slog.Logger
	failing bool // the SDK serializes calls to ExportSpans
}

func (e *loggingExporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	err := e.SpanExporter.ExportSpans(ctx, spans)
	if err != nil && !e.failing {
		e.log.Warn("trace export failed; dropping spans until the endpoint recovers", "err", err)
	}
	e.failing = err != nil
	return nil
}
