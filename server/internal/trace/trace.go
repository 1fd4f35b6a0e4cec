// Package trace adds commands to the distributed trace of the operator request
// that created them. It reads W3C Trace Context headers, which the server
// forwards to the node, and exports spans over OTLP if an endpoint is
// configured. See docs/monitoring.md.
package trace

import (
	"context"
	"net/http"
	"strings"

	"go.opentelemetry.io/otel/propagation"
	oteltrace "go.opentelemetry.io/otel/trace"
)

// maxStateBytes is the size of the longest tracestate that is propagated.
const maxStateBytes = 512

// Context identifies a span in a form that can be stored in the database. The
// zero value belongs to no trace.
type Context struct {
	Parent string `json:"traceparent"`          // value of the traceparent header
	State  string `json:"tracestate,omitempty"` // value of the tracestate header
}

// parse returns c as a span context, which is invalid if c is empty or malformed.
func (c Context) parse() oteltrace.SpanContext {
	headers := propagation.MapCarrier{"traceparent": c.Parent, "tracestate": c.State}
	ctx := propagation.TraceContext{}.Extract(context.Background(), headers)
	return oteltrace.SpanContextFromContext(ctx)
}

// format is the inverse of [Context.parse].
func format(sc oteltrace.SpanContext) Context {
	headers := propagation.MapCarrier{}
	ctx := oteltrace.ContextWithSpanContext(context.Background(), sc)
	propagation.TraceContext{}.Inject(ctx, headers)
	return Context{Parent: headers["traceparent"], State: headers["tracestate"]}
}

// Extract returns r's context with the trace context from r's headers added.
// It ignores malformed headers, and baggage, which may contain sensitive data.
func Extract(r *http.Request) context.Context {
	c := Context{Parent: r.Header.Get("Traceparent")}
	if state := strings.Join(r.Header.Values("Tracestate"), ","); len(state) <= maxStateBytes {
		c.State = state
	}
	return NewContext(r.Context(), c)
}

// NewContext returns a copy of ctx that carries c.
func NewContext(ctx context.Context, c Context) context.Context {
	return oteltrace.ContextWithSpanContext(ctx, c.parse())
}

// FromContext returns the trace context that ctx carries, if any.
func FromContext(ctx context.Context) Context {
	return format(oteltrace.SpanContextFromContext(ctx))
}
