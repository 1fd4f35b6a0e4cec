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
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/server"
)

// streamSpoofer requests another node's stream with an invalid Last-Event-ID.
type streamSpoofer struct {
	http.RoundTripper
	other string
}

func (s streamSpoofer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.RawQuery = "stream=" + s.other
	r.Header.Set("Last-Event-ID", "nonsense")
	return s.RoundTripper.RoundTrip(r)
}

// The client certificate alone determines whose events a stream carries. The
// stream also outlasts the server's request timeouts.
func TestStreamIsBoundToClientCertificate(t *testing.T) {
	t.Parallel()
	for _, http2 := range []bool{false, true} {
		t.Run(fmt.Sprint("HTTP/2 ", http2), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				sim := simfleet.New(t)
				sim.Intervals = server.Intervals{
					StreamMaxAge: time.Hour, Heartbeat: time.Minute, Flush: time.Minute, Sweep: time.Minute,
				}
				sim.StartServer()
				cfg, _ := sim.Join("web-1", agent.Config{})
				_, other := sim.Join("web-2", agent.Config{})
				transport := agentconn.Transport(t, cfg)
				transport.ForceAttemptHTTP2 = http2
				defer transport.CloseIdleConnections()
				events, closeStream := agentconn.ReadStream(t, streamSpoofer{transport, other.NodeID}, "https://server")
				defer closeStream()
				for _, step := range []struct {
					node, want string
					wait       time.Duration
				}{
					{"", `"commands":0`, time.Second},
					{"web-2", "", 7 * time.Minute},
					{"web-1", `"commands":1`, time.Second},
				} {
					if step.node != "" {
						sim.SendCommand(step.node)
					}
					time.Sleep(step.wait)
					var got []string
					for len(events) > 0 {
						got = append(got, <-events)
					}
					all := strings.Join(got, "\n")
					if len(got) > 1 || (all == "") != (step.want == "") || !strings.Contains(all, step.want) {
						t.Errorf("after a command for %q: events = %q, want %q", step.node, got, step.want)
					}
				}
			})
		})
	}
}
