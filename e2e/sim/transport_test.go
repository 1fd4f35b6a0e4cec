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
	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// The stream wakes a node at once; without it the same is done a little later.
func TestCommandLatencyByTransport(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		start := time.Now()
		cfg, _ := sc.Join("web-1", agent.Config{})
		sc.StartAgent(cfg)
		pollCfg, _ := sc.Join("web-2", agent.Config{Wake: "long_poll"})
		sc.StartAgent(pollCfg)
		time.Sleep(5 * time.Minute)
		sc.ExpectTransport("web-2", "with polls", "long_poll", "switched off")
		if wake := sc.ExpectTransport("web-1", "with a stream", "stream", ""); wake.Since.Sub(start) > time.Second {
			t.Errorf("the stream is open since %v, and the agent runs since %v", wake.Since, start)
		}
		sc.ExpectAck("web-1", "with a stream", 10*time.Millisecond)
		sc.ExpectAck("web-2", "with polls", 100*time.Millisecond)
	})
}

// The first cursors of an agent come before it has fetched anything: a command that
// follows them waits for nothing.
func TestCommandRightAfterStartupIsNotDelayed(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		for range 10 {
			run := sc.StartAgent(cfg)
			for wake := sc.Node("web-1").Wake; wake == nil || wake.Transport != "stream"; wake = sc.Node("web-1").Wake {
				time.Sleep(100 * time.Millisecond) // each look costs a real moment
			}
			sc.ExpectAck("web-1", "at once", 10*time.Millisecond)
			run.Stop()
			time.Sleep(time.Minute)
		}
	})
}

// Cursors that promise what is not there cost a fetch a second, and two at once.
func TestForgedCursorsAreRateLimited(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{Wake: "long_poll"})
		cfg, faults := sc.InjectFaults(cfg)
		faults.Inject(api.GetCursors, faultnet.Respond(200, "application/json", `{"commands": 999999}`))
		sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		start := time.Now()
		time.Sleep(time.Minute)
		if n := faults.Requests(api.FetchCommands, start); n < 50 || n > 62 {
			t.Errorf("they cost %d fetches in a minute", n)
		}
	})
}

// A way that bears no stream costs a second, and is found out again when it
// bears one.
func TestBrokenStreamFallsBackToLongPoll(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		handler faultnet.Handler
		reason  string
	}{
		"held back":                {faultnet.WithholdResponse, "no byte of the stream came within 10s"},
		"held back after the head": {faultnet.WithholdBody, "no byte of the stream came within 10s"},
		"the last piece held back": {faultnet.DelayLastChunk, "the last event did not come within 8s"},
		"cut before a word":        {faultnet.Abort, "EOF"},
		"cut after the first word": {faultnet.AbortAfterFirstWrite, "unexpected EOF"},
		"cut after five seconds":   {faultnet.AbortAfter(5 * time.Second), "cut within 15s, 3 times in a row"},
		"an old one from a cache":  {faultnet.Respond(200, "text/event-stream", "event: opening\ndata: {}\n\nevent: open\ndata: {}\n\nevent: reconnect\ndata: {}\n\n"), "cut within 15s, 3 times in a row"},
		"a page":                   {faultnet.Respond(200, "text/html", "<h1>Welcome</h1>"), "Welcome"},
		"not there":                {faultnet.Respond(404, "application/problem+json", `{"code": "not_found", "status": 404, "detail": "nothing here"}`), "nothing here"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
				cfg, _ := sc.Join("web-1", agent.Config{})
				cfg, faults := sc.InjectFaults(cfg)
				faults.Inject(api.Stream, c.handler)
				sc.StartAgent(cfg)
				time.Sleep(time.Minute)
				start := time.Now()
				sc.ExpectTransport("web-1", "broken", "long_poll", c.reason)
				sc.ExpectAck("web-1", "broken", time.Second)
				time.Sleep(8 * time.Minute)
				sc.ExpectTransport("web-1", "still broken", "long_poll", c.reason)
				if n := faults.Requests(api.Stream, start); n > 0 {
					t.Errorf("%d streams were tried within ten minutes", n)
				}
				faults.Reset()
				time.Sleep(2 * time.Minute)
				sc.ExpectTransport("web-1", "mended", "stream", "")
				sc.ExpectAck("web-1", "mended", 10*time.Millisecond)
			})
		})
	}
}

// Where HTTP/2 is blocked all goes over HTTP/1.1, and the next process knows it.
func TestBlockedHTTP2FallsBackToHTTP1(t *testing.T) {
	t.Parallel()
	for name, shouldHang := range map[string]func(r *http.Request) bool{
		"streams":   func(r *http.Request) bool { return r.URL.Path == api.Stream.Path },
		"all calls": func(*http.Request) bool { return true },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
				cfg, _ := sc.Join("web-1", agent.Config{})
				cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper {
					return http2Blocker{sc.Contract.Wrap(next), next.(*http.Transport).Protocols.HTTP2(), shouldHang}
				}
				for range 2 {
					run := sc.StartAgent(cfg)
					time.Sleep(time.Minute)
					sc.ExpectTransport("web-1", "without HTTP/2", "stream", "over HTTP/1.1, since over a newer one: ")
					sc.ExpectAck("web-1", "without HTTP/2", 10*time.Millisecond)
					run.Stop()
				}
			})
		})
	}
}

// http2Blocker is a way on which HTTP/2 is never answered.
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

// The next process begins on the rung that worked, and climbs from there.
func TestTransportPersistsAcrossRestart(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		cfg, faults := sc.InjectFaults(cfg)
		faults.Inject(api.Stream, faultnet.WithholdResponse)
		run := sc.StartAgent(cfg)
		time.Sleep(2 * time.Minute)
		run.Stop()
		start := time.Now()
		sc.StartAgent(cfg)
		time.Sleep(50 * time.Second)
		sc.ExpectTransport("web-1", "started again", "long_poll", "no byte of the stream came")
		if n := faults.Requests(api.Stream, start); n > 0 {
			t.Errorf("%d streams were tried at once", n)
		}
		faults.Reset()
		time.Sleep(time.Minute)
		sc.ExpectTransport("web-1", "mended", "stream", "")
	})
}

// A stream that is cut now and then is opened again, and stays the rung.
func TestOccasionalDisconnectsKeepStreamTransport(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		cfg, faults := sc.InjectFaults(cfg)
		faults.Inject(api.Stream, faultnet.AbortAfter(55*time.Second))
		sc.StartAgent(cfg)
		for range 5 {
			time.Sleep(time.Minute)
			sc.ExpectAck("web-1", "cut every minute", 5*time.Second)
		}
		sc.ExpectTransport("web-1", "cut every minute", "stream", "")
		if got := strings.Join(sc.Events(""), " "); strings.Contains(got, "offline") {
			t.Errorf("events: %s", got)
		}
	})
}

// Where no answer may take long, work comes with the heartbeat.
func TestBrokenLongPollFallsBackToHeartbeat(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		handler faultnet.Handler
		stream  bool
	}{
		"cut after five seconds": {faultnet.AbortAfter(5 * time.Second), false},
		"a page":                 {faultnet.Respond(200, "text/html", "<h1>Welcome</h1>"), false},
		"never answered, and the stream is a page": {faultnet.Hang, true},
		"cut, and the stream is a page":            {faultnet.AbortAfter(5 * time.Second), true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
				cfg, _ := sc.Join("web-1", agent.Config{})
				if !c.stream {
					cfg.Wake = "long_poll"
				}
				cfg, faults := sc.InjectFaults(cfg)
				faults.Inject(api.GetCursors, c.handler)
				if c.stream {
					faults.Inject(api.Stream, faultnet.Respond(200, "text/html", "<h1>Welcome</h1>"))
				}
				sc.StartAgent(cfg)
				for range 5 {
					time.Sleep(time.Minute)
					sc.ExpectAck("web-1", "broken", 11*time.Second)
				}
				time.Sleep(time.Minute) // in which no poll was answered before it was cut
				sc.ExpectTransport("web-1", "broken", "interval", "no long poll: ")
				faults.Reset()
				time.Sleep(2 * time.Minute)
				sc.ExpectTransport("web-1", "mended", map[bool]string{true: "stream", false: "long_poll"}[c.stream], map[bool]string{false: "switched off"}[c.stream])
				sc.ExpectAck("web-1", "mended", 100*time.Millisecond)
			})
		})
	}
}

// A server that was away is no reason to do without streams.
func TestStreamResumesAfterServerOutage(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		sc.StartAgent(cfg)
		for _, downtime := range []time.Duration{0, 10 * time.Second, 10 * time.Minute} {
			time.Sleep(time.Minute)
			sc.StopServer()
			time.Sleep(downtime)
			sc.StartServer()
			time.Sleep(2 * time.Minute)
			sc.ExpectTransport("web-1", "back after "+downtime.String(), "stream", "")
			sc.ExpectAck("web-1", "back after "+downtime.String(), 10*time.Millisecond)
		}
	})
}

// Who has to renew first is not kept waiting by what the old certificate was
// refused for.
func TestStreamOpensPromptlyAfterRenewal(t *testing.T) {
	t.Parallel()
	for name, downtime := range map[string]time.Duration{"due": 20 * time.Hour, "expired": 3 * 24 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
				cfg, _ := sc.Join("web-1", agent.Config{})
				sc.StopServer()
				time.Sleep(downtime)
				sc.StartServer()
				sc.StartAgent(cfg)
				time.Sleep(15 * time.Second) // room for two failures while connections are exchanged
				sc.ExpectAck("web-1", name, 10*time.Millisecond)
				time.Sleep(10 * time.Second)
				sc.ExpectTransport("web-1", name, "stream", "")
			})
		})
	}
}

// A connection that died unnoticed, as after a sleep or a change of networks,
// costs less than a minute.
func TestBlackholedConnectionIsReplaced(t *testing.T) {
	t.Parallel()
	for name, wake := range map[string]string{"stream": "auto", "polls": "long_poll"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
				cfg, _ := sc.Join("web-1", agent.Config{Wake: wake})
				faults := &faultnet.Blackhole{Next: cfg.Dial}
				cfg.Dial = faults.Dial
				sc.StartAgent(cfg)
				for range 2 {
					time.Sleep(2 * time.Minute)
					faults.DropTraffic()
					sc.ExpectAck("web-1", "in the dark", time.Minute)
				}
				time.Sleep(time.Minute)
				sc.ExpectAck("web-1", "afterwards", 100*time.Millisecond)
			})
		})
	}
}

// A thousand commands at once are few events, and none of them is missed.
func TestNudgesAreCoalesced(t *testing.T) {
	t.Parallel()
	operators, perOperator := 20, 50
	if build.Race {
		perOperator = 10
	}
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		transport := agentconn.Transport(t, cfg)
		defer transport.CloseIdleConnections()
		events, closeStream := agentconn.ReadStream(t, transport, "https://server")
		defer closeStream()
		operatorTransport := &http.Transport{DialContext: sc.DialOperatorAPI, MaxIdleConnsPerHost: 20}
		defer operatorTransport.CloseIdleConnections()
		c := client.New("http://server", operatorTransport, http.Header{"Authorization": {"Bearer " + sc.Token}})
		synctest.Wait()
		var wg sync.WaitGroup
		for range operators {
			wg.Go(func() {
				for range perOperator {
					req := api.SendCommandRequest{Node: "web-1", Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`)}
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
			t.Errorf("%d events for %d commands, the last one %s", n, sent, last)
		}
		if queued := simcluster.Must(sc, api.GetStatus, api.StatusRequest{}).Commands[api.Queued]; queued != sent {
			t.Errorf("%d commands are queued", queued)
		}
	})
}
