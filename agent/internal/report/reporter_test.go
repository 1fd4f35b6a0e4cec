package report

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/api"
)

// limitingProxy accepts reports of up to limit bytes and responds 413 to larger ones.
type limitingProxy struct {
	limit int64
	kinds []string // kinds of the accepted events
}

func (p *limitingProxy) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if r.ContentLength > p.limit {
		w.WriteHeader(http.StatusRequestEntityTooLarge)
		return w.Result(), nil
	}
	var body api.Report
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		return nil, err
	}
	for _, e := range body.Events {
		p.kinds = append(p.kinds, e.Kind)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteString("{}")
	return w.Result(), nil
}

// An item that exceeds a proxy's body limit causes one request_too_large event,
// does not block the other items, and is delivered when the limit is raised.
func TestSendSplitsOn413(t *testing.T) {
	proxy := &limitingProxy{limit: 1000}
	client := serverclient.New(serverclient.Config{
		Server: "https://server", Clock: time.Now,
		WrapTransport: func(http.RoundTripper) http.RoundTripper { return proxy },
	}, nil)
	defer client.Close()
	events := NewEvents(time.Now)
	r := NewReporter(Config{Events: events, Client: client})
	events.Record("first", strings.Repeat("x", 600))
	events.Record("oversized", strings.Repeat("x", 2000))
	events.Record("second", strings.Repeat("x", 600))

	for range 3 {
		if err := r.send(t.Context(), api.Report{Events: events.take()}); !retry.IsTooLarge(err) {
			t.Fatalf("send() = %v, want HTTP 413", err)
		}
	}
	proxy.limit = api.MaxBody
	if err := r.send(t.Context(), api.Report{Events: events.take()}); err != nil {
		t.Fatal(err)
	}
	if want := []string{"first", "second", "request_too_large", "oversized"}; !slices.Equal(proxy.kinds, want) {
		t.Errorf("delivered %v, want %v", proxy.kinds, want)
	}
}
