package trace

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

const (
	traceID = "4bf92f3577b34da6a3ce929d0e0e4736"
	spanID  = "00f067aa0ba902b7"
	given   = "00-" + traceID + "-" + spanID + "-01"
)

func TestIncoming(t *testing.T) {
	for text, ok := range map[string]bool{
		given: true,
		"01-" + traceID + "-" + spanID + "-01-more\xff": true, // of a version to come
		"":                                     false,
		given + "-more":                        false,
		"ff-" + traceID + "-" + spanID + "-01": false,
		"00-" + strings.Repeat("0", 32) + "-" + spanID + "-01":  false,
		"00-" + traceID + "-" + strings.Repeat("0", 16) + "-01": false,
		strings.ToUpper(given):                                  false,
	} {
		r := httptest.NewRequest(http.MethodPost, "/", nil)
		r.Header.Set("traceparent", text)
		r.Header.Set("tracestate", "a=1")
		r.Header.Set("baggage", "secret=1")
		want := Context{}
		if ok {
			want = Context{given, "a=1"}
		}
		if got := FromContext(Extract(r)); got != want {
			t.Errorf("%q is read as %+v", text, got)
		}
	}
}

// Spans that nobody takes, or that whoever asked does not sample, cost nothing but
// themselves.
func TestNobodyTakesSpans(t *testing.T) {
	asked := 0
	far := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked++
		http.Error(w, "no", http.StatusServiceUnavailable)
	}))
	defer far.Close()
	over, end := context.WithCancel(t.Context())
	end()
	tracer := New(far.URL+"/", "1", slog.New(slog.DiscardHandler))
	step := Step{"x", time.Unix(1, 0), time.Unix(2, 0)}
	tracer.Record(Span{Context: Context{Parent: "00-" + traceID + "-" + spanID + "-00"}, Step: step})
	tracer.Record(Span{Step: step})
	tracer.Run(over)
	if asked != 0 {
		t.Errorf("%d requests for spans that are not to be sent", asked)
	}
	for range 2 * queue {
		tracer.Record(Span{Context: Context{Parent: given}, Step: step})
	}
	tracer.Run(over)
	if asked != 1 {
		t.Errorf("%d requests to an endpoint that refuses", asked)
	}
	(*Tracer)(nil).Record(Span{Context: Context{Parent: given}})
	(*Tracer)(nil).Run(over)
}
