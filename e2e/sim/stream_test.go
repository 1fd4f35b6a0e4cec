package sim

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/e2e/harness/agentconn"
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
	"github.com/beckon-fleet/beckon/server"
)

// curious asks for the stream of another node, from an event on that never was.
type curious struct {
	http.RoundTripper
	other string
}

func (c curious) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.RawQuery = "stream=" + c.other
	r.Header.Set("Last-Event-ID", "nonsense")
	return c.RoundTripper.RoundTrip(r)
}

// A stream is that of the node whose certificate was shown, whatever else is asked for,
// and outlives every time-out of the server.
func TestStreamOfTheCaller(t *testing.T) {
	t.Parallel()
	for _, http2 := range []bool{false, true} {
		t.Run(fmt.Sprint("HTTP/2 ", http2), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := simcluster.New(t)
				w.Intervals = server.Intervals{StreamMaxAge: time.Hour, Heartbeat: time.Minute, Flush: time.Minute, Sweep: time.Minute}
				w.StartServer()
				cfg, _ := w.Join("web-1", agent.Config{})
				_, other := w.Join("web-2", agent.Config{})
				far := agentconn.Transport(t, cfg)
				far.ForceAttemptHTTP2 = http2
				defer far.CloseIdleConnections()
				events, hangUp := agentconn.ReadStream(t, curious{far, other.NodeID}, "https://server")
				defer hangUp()
				for _, step := range []struct {
					node, want string
					rest       time.Duration
				}{{"", `"commands":0`, time.Second}, {"web-2", "", 7 * time.Minute}, {"web-1", `"commands":1`, time.Second}} {
					if step.node != "" {
						w.SendCommand(step.node)
					}
					time.Sleep(step.rest)
					var got []string
					for len(events) > 0 {
						got = append(got, <-events)
					}
					if all := strings.Join(got, "\n"); len(got) > 1 || (all == "") != (step.want == "") || !strings.Contains(all, step.want) {
						t.Errorf("a command for %q: the events %q, want one with %q", step.node, got, step.want)
					}
				}
			})
		})
	}
}
