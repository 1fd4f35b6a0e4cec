package sim

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/agentconn"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

func TestCommandLatencyByTransport(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		start := time.Now()
		cfg, _ := sim.Join("web-1", agent.Config{})
		sim.StartAgent(cfg)
		pollCfg, _ := sim.Join("web-2", agent.Config{Transport: "long_poll"})
		sim.StartAgent(pollCfg)
		time.Sleep(5 * time.Minute)
		sim.ExpectTransport("web-2", "long polling", "long_poll", "disabled")
		if status := sim.ExpectTransport("web-1", "streaming", "stream", ""); status.Since.Sub(start) > time.Second {
			t.Errorf("stream opened at %v, want within 1s of %v", status.Since, start)
		}
		sim.ExpectAck("web-1", "streaming", 10*time.Millisecond)
		sim.ExpectAck("web-2", "long polling", 100*time.Millisecond)
	})
}

// The command fetch that an agent makes when it connects must not use up the
// rate limit and delay the first real command.
func TestCommandRightAfterStartupIsNotDelayed(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		for range 10 {
			run := sim.StartAgent(cfg)
			status := sim.Node("web-1").TransportStatus
			for ; status == nil || status.Transport != "stream"; status = sim.Node("web-1").TransportStatus {
				time.Sleep(100 * time.Millisecond) // shorter intervals slow the test down
			}
			sim.ExpectAck("web-1", "after startup", 10*time.Millisecond)
			run.Stop()
			time.Sleep(time.Minute)
		}
	})
}

// Cursors are the counters that notify an agent of new work. Forged cursors
// that announce nonexistent commands cause at most one fetch per second, with a
// burst of two.
func TestForgedCursorsAreRateLimited(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{Transport: "long_poll"})
		cfg, faults := sim.InjectFaults(cfg)
		faults.Inject(api.GetCursors, faultnet.Respond(200, "application/json", `{"commands": 999999}`))
		sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		start := time.Now()
		time.Sleep(time.Minute)
		if n := faults.Requests(api.FetchCommands, start); n < 50 || n > 62 {
			t.Errorf("got %d fetches in a minute, want 50 to 62", n)
		}
	})
}

// If the stream does not work, the agent long polls and retries the stream
// every ten minutes.
func TestBrokenStreamFallsBackToLongPoll(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	for name, c := range map[string]struct {
		handler faultnet.Handler
		reason  string
	}{
		"response withheld":         {faultnet.WithholdResponse, "no data received within 10s"},
		"body withheld":             {faultnet.WithholdBody, "no data received within 10s"},
		"last chunk delayed":        {faultnet.DelayLastChunk, "handshake not completed within 8s"},
		"aborted before headers":    {faultnet.Abort, "EOF"},
		"aborted after first chunk": {faultnet.AbortAfterFirstWrite, "unexpected EOF"},
		"aborted after 5s":          {faultnet.AbortAfter(5 * time.Second), "cut within 15s, 3 times in a row"},
		"cached stream": {
			faultnet.Respond(200, "text/event-stream",
				"event: opening\ndata: {}\n\nevent: open\ndata: {}\n\nevent: reconnect\ndata: {}\n\n"),
			"cut within 15s, 3 times in a row",
		},
		"HTML page": {faultnet.Respond(200, "text/html", "<h1>Welcome</h1>"), "Welcome"},
		"not found": {
			faultnet.Respond(404, "application/problem+json",
				`{"code": "not_found", "status": 404, "detail": "nothing here"}`),
			"nothing here",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
				cfg, _ := sim.Join("web-1", agent.Config{})
				cfg, faults := sim.InjectFaults(cfg)
				faults.Inject(api.Stream, c.handler)
				sim.StartAgent(cfg)
				time.Sleep(time.Minute)
				start := time.Now()
				sim.ExpectTransport("web-1", "broken", "long_poll", c.reason)
				sim.ExpectAck("web-1", "broken", time.Second)
				time.Sleep(8 * time.Minute)
				sim.ExpectTransport("web-1", "still broken", "long_poll", c.reason)
				if n := faults.Requests(api.Stream, start); n > 0 {
					t.Errorf("got %d stream attempts before the retry interval, want 0", n)
				}
				faults.Reset()
				time.Sleep(2 * time.Minute)
				sim.ExpectTransport("web-1", "after recovery", "stream", "")
				sim.ExpectAck("web-1", "after recovery", 10*time.Millisecond)
			})
		})
	}
}

// The agent falls back to HTTP/1.1 if HTTP/2 requests hang, both at first start
// and after a restart.
func TestBlockedHTTP2FallsBackToHTTP1(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	for name, shouldHang := range map[string]func(r *http.Request) bool{
		"streams":      func(r *http.Request) bool { return r.URL.Path == api.Stream.Path },
		"all requests": func(*http.Request) bool { return true },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
				cfg, _ := sim.Join("web-1", agent.Config{})
				cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper {
					return http2Blocker{sim.Contract.Wrap(next), next.(*http.Transport).Protocols.HTTP2(), shouldHang}
				}
				for range 2 {
					run := sim.StartAgent(cfg)
					time.Sleep(time.Minute)
					sim.ExpectTransport("web-1", "without HTTP/2", "stream", "using HTTP/1.1 because HTTP/2 failed: ")
					sim.ExpectAck("web-1", "without HTTP/2", 10*time.Millisecond)
					run.Stop()
				}
			})
		})
	}
}

// http2Blocker makes selected HTTP/2 requests hang.
type http2Blocker struct {
	http.RoundTripper
	http2      bool
	shouldHang func(*http.Request) bool
}

func (b http2Blocker) RoundTrip(r *http.Request) (*http.Response, error) {
	if b.http2 && b.shouldHang(r) {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return b.RoundTripper.RoundTrip(r)
}

// A restarted agent begins with the last working transport and retries the
// stream later.
func TestTransportPersistsAcrossRestart(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		cfg, faults := sim.InjectFaults(cfg)
		faults.Inject(api.Stream, faultnet.WithholdResponse)
		run := sim.StartAgent(cfg)
		time.Sleep(2 * time.Minute)
		run.Stop()
		start := time.Now()
		sim.StartAgent(cfg)
		time.Sleep(50 * time.Second)
		sim.ExpectTransport("web-1", "after restart", "long_poll", "no data received")
		if n := faults.Requests(api.Stream, start); n > 0 {
			t.Errorf("got %d stream attempts right after the restart, want 0", n)
		}
		faults.Reset()
		time.Sleep(time.Minute)
		sim.ExpectTransport("web-1", "after recovery", "stream", "")
	})
}

func TestOccasionalDisconnectsKeepStreamTransport(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		cfg, faults := sim.InjectFaults(cfg)
		faults.Inject(api.Stream, faultnet.AbortAfter(55*time.Second))
		sim.StartAgent(cfg)
		for range 5 {
			time.Sleep(time.Minute)
			sim.ExpectAck("web-1", "disconnected every minute", 5*time.Second)
		}
		sim.ExpectTransport("web-1", "disconnected every minute", "stream", "")
		if got := strings.Join(sim.Events(""), " "); strings.Contains(got, "offline") {
			t.Errorf("events = %s, want no node_offline", got)
		}
	})
}

func TestBrokenLongPollFallsBackToHeartbeat(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	for name, c := range map[string]struct {
		handler faultnet.Handler
		stream  bool // the stream is broken too, rather than disabled
	}{
		"aborted after 5s":       {faultnet.AbortAfter(5 * time.Second), false},
		"HTML page":              {faultnet.Respond(200, "text/html", "<h1>Welcome</h1>"), false},
		"hanging, stream broken": {faultnet.Hang, true},
		"aborted, stream broken": {faultnet.AbortAfter(5 * time.Second), true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
				cfg, _ := sim.Join("web-1", agent.Config{})
				if !c.stream {
					cfg.Transport = "long_poll"
				}
				cfg, faults := sim.InjectFaults(cfg)
				faults.Inject(api.GetCursors, c.handler)
				if c.stream {
					faults.Inject(api.Stream, faultnet.Respond(200, "text/html", "<h1>Welcome</h1>"))
				}
				sim.StartAgent(cfg)
				for range 5 {
					time.Sleep(time.Minute)
					sim.ExpectAck("web-1", "broken", 11*time.Second)
				}
				time.Sleep(time.Minute) // with no commands to end them early, all long polls hit the fault
				sim.ExpectTransport("web-1", "broken", "interval", "long poll failed: ")
				faults.Reset()
				time.Sleep(2 * time.Minute)
				if c.stream {
					sim.ExpectTransport("web-1", "after recovery", "stream", "")
				} else {
					sim.ExpectTransport("web-1", "after recovery", "long_poll", "disabled")
				}
				sim.ExpectAck("web-1", "after recovery", 100*time.Millisecond)
			})
		})
	}
}

// A server outage must not trigger transport fallback.
func TestStreamResumesAfterServerOutage(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		sim.StartAgent(cfg)
		for _, downtime := range []time.Duration{0, 10 * time.Second, 10 * time.Minute} {
			time.Sleep(time.Minute)
			sim.StopServer()
			time.Sleep(downtime)
			sim.StartServer()
			time.Sleep(2 * time.Minute)
			sim.ExpectTransport("web-1", "outage of "+downtime.String(), "stream", "")
			sim.ExpectAck("web-1", "outage of "+downtime.String(), 10*time.Millisecond)
		}
	})
}

// Backoff caused by the old certificate must not carry over to the new one.
func TestStreamOpensPromptlyAfterRenewal(t *testing.T) {
	t.Parallel()
	for name, downtime := range map[string]time.Duration{"due": 20 * time.Hour, "expired": 3 * 24 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
				cfg, _ := sim.Join("web-1", agent.Config{})
				sim.StopServer()
				time.Sleep(downtime)
				sim.StartServer()
				sim.StartAgent(cfg)
				time.Sleep(15 * time.Second) // allows two failures while connections are replaced
				sim.ExpectAck("web-1", name, 10*time.Millisecond)
				time.Sleep(10 * time.Second)
				sim.ExpectTransport("web-1", name, "stream", "")
			})
		})
	}
}

// The agent recovers within a minute from a connection that died silently, as
// after a suspend or a network change.
func TestBlackholedConnectionIsReplaced(t *testing.T) {
	t.Parallel()
	for name, transport := range map[string]string{"stream": "auto", "long poll": "long_poll"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
				cfg, _ := sim.Join("web-1", agent.Config{Transport: transport})
				faults := &faultnet.Blackhole{Next: cfg.Dial}
				cfg.Dial = faults.Dial
				sim.StartAgent(cfg)
				for range 2 {
					time.Sleep(2 * time.Minute)
					faults.DropTraffic()
					sim.ExpectAck("web-1", "blackholed", time.Minute)
				}
				time.Sleep(time.Minute)
				sim.ExpectAck("web-1", "afterward", 100*time.Millisecond)
			})
		})
	}
}

// A burst of commands produces few stream events, and the last event carries
// the final cursor.
func TestNudgesAreCoalesced(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	operators, perOperator := 20, 50
	if !testenv.IsFull() {
		perOperator = 10
	}
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		transport := agentconn.Transport(t, cfg)
		defer transport.CloseIdleConnections()
		events, closeStream := agentconn.ReadStream(t, transport, "https://server")
		defer closeStream()
		operatorTransport := &http.Transport{DialContext: sim.DialOperatorAPI, MaxIdleConnsPerHost: 20}
		defer operatorTransport.CloseIdleConnections()
		// The server runs only a few requests per token at a time, so a burst needs
		// many tokens.
		var clients []*client.Client
		for i := range operators {
			req := api.CreateOperatorTokenRequest{Name: fmt.Sprint("operator-", i), Scope: api.ScopeAdmin}
			header := http.Header{"Authorization": {"Bearer " + simfleet.Must(sim, api.CreateOperatorToken, req).Token}}
			clients = append(clients, client.New("http://server", operatorTransport, header))
		}
		synctest.Wait()
		var wg sync.WaitGroup
		for _, c := range clients {
			wg.Go(func() {
				for range perOperator {
					req := api.SendCommandRequest{
						Node: "web-1", Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`),
					}
					if _, err := client.Call(t.Context(), c, api.SendCommand, req); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Wait()
		synctest.Wait()
		n, last := len(events), ""
		for range n {
			last = <-events
		}
		sent := operators * perOperator
		t.Logf("%d events for %d commands", n, sent)
		if n > sent/3 || !strings.Contains(last, fmt.Sprintf(`"commands":%d`, sent)) {
			t.Errorf("got %d events for %d commands, ending with %s; want at most a third and the final cursor",
				n, sent, last)
		}
		if queued := simfleet.Must(sim, api.GetStatus, api.StatusRequest{}).Commands[api.Queued]; queued != sent {
			t.Errorf("queued commands = %d, want %d", queued, sent)
		}
	})
}
