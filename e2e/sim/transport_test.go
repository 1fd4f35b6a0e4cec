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
func TestWake(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		began := time.Now()
		cfg, _ := w.Join("web-1", agent.Config{})
		w.StartAgent(cfg)
		polls, _ := w.Join("web-2", agent.Config{Wake: "long_poll"})
		w.StartAgent(polls)
		time.Sleep(5 * time.Minute)
		w.ExpectTransport("web-2", "with polls", "long_poll", "switched off")
		if wake := w.ExpectTransport("web-1", "with a stream", "stream", ""); wake.Since.Sub(began) > time.Second {
			t.Errorf("the stream is open since %v, and the agent runs since %v", wake.Since, began)
		}
		w.ExpectAck("web-1", "with a stream", 10*time.Millisecond)
		w.ExpectAck("web-2", "with polls", 100*time.Millisecond)
	})
}

// The first cursors of an agent come before it has fetched anything: a command that
// follows them waits for nothing.
func TestWakeAtTheStart(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{})
		for range 10 {
			run := w.StartAgent(cfg)
			for wake := w.Node("web-1").Wake; wake == nil || wake.Transport != "stream"; wake = w.Node("web-1").Wake {
				time.Sleep(100 * time.Millisecond) // each look costs a real moment
			}
			w.ExpectAck("web-1", "at once", 10*time.Millisecond)
			run.Stop()
			time.Sleep(time.Minute)
		}
	})
}

// Cursors that promise what is not there cost a fetch a second, and two at once.
func TestForgedCursors(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{Wake: "long_poll"})
		cfg, way := w.InjectFaults(cfg)
		way.Inject(api.GetCursors, faultnet.Respond(200, "application/json", `{"commands": 999999}`))
		w.StartAgent(cfg)
		time.Sleep(time.Minute)
		began := time.Now()
		time.Sleep(time.Minute)
		if n := way.Requests(api.FetchCommands, began); n < 50 || n > 62 {
			t.Errorf("they cost %d fetches in a minute", n)
		}
	})
}

// A way that bears no stream costs a second, and is found out again when it
// bears one.
func TestBrokenStreams(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		answer faultnet.Handler
		reason string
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
			simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
				cfg, _ := w.Join("web-1", agent.Config{})
				cfg, way := w.InjectFaults(cfg)
				way.Inject(api.Stream, c.answer)
				w.StartAgent(cfg)
				time.Sleep(time.Minute)
				began := time.Now()
				w.ExpectTransport("web-1", "broken", "long_poll", c.reason)
				w.ExpectAck("web-1", "broken", time.Second)
				time.Sleep(8 * time.Minute)
				w.ExpectTransport("web-1", "still broken", "long_poll", c.reason)
				if n := way.Requests(api.Stream, began); n > 0 {
					t.Errorf("%d streams were tried within ten minutes", n)
				}
				way.Reset()
				time.Sleep(2 * time.Minute)
				w.ExpectTransport("web-1", "mended", "stream", "")
				w.ExpectAck("web-1", "mended", 10*time.Millisecond)
			})
		})
	}
}

// Where HTTP/2 is blocked all goes over HTTP/1.1, and the next process knows it.
func TestBlockedHTTP2(t *testing.T) {
	t.Parallel()
	for name, silent := range map[string]func(r *http.Request) bool{
		"streams":   func(r *http.Request) bool { return r.URL.Path == api.Stream.Path },
		"all calls": func(*http.Request) bool { return true },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
				cfg, _ := w.Join("web-1", agent.Config{})
				cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper {
					return blocked{w.Contract.Wrap(next), next.(*http.Transport).Protocols.HTTP2(), silent}
				}
				for range 2 {
					run := w.StartAgent(cfg)
					time.Sleep(time.Minute)
					w.ExpectTransport("web-1", "without HTTP/2", "stream", "over HTTP/1.1, since over a newer one: ")
					w.ExpectAck("web-1", "without HTTP/2", 10*time.Millisecond)
					run.Stop()
				}
			})
		})
	}
}

// blocked is a way on which HTTP/2 is never answered.
type blocked struct {
	http.RoundTripper
	newer  bool
	silent func(*http.Request) bool
}

func (b blocked) RoundTrip(r *http.Request) (*http.Response, error) {
	if b.newer && b.silent(r) {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return b.RoundTripper.RoundTrip(r)
}

// The next process begins on the rung that worked, and climbs from there.
func TestRungIsRemembered(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{})
		cfg, way := w.InjectFaults(cfg)
		way.Inject(api.Stream, faultnet.WithholdResponse)
		run := w.StartAgent(cfg)
		time.Sleep(2 * time.Minute)
		run.Stop()
		began := time.Now()
		w.StartAgent(cfg)
		time.Sleep(50 * time.Second)
		w.ExpectTransport("web-1", "started again", "long_poll", "no byte of the stream came")
		if n := way.Requests(api.Stream, began); n > 0 {
			t.Errorf("%d streams were tried at once", n)
		}
		way.Reset()
		time.Sleep(time.Minute)
		w.ExpectTransport("web-1", "mended", "stream", "")
	})
}

// A stream that is cut now and then is opened again, and stays the rung.
func TestStreamsThatAreCutNowAndThen(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{})
		cfg, way := w.InjectFaults(cfg)
		way.Inject(api.Stream, faultnet.AbortAfter(55*time.Second))
		w.StartAgent(cfg)
		for range 5 {
			time.Sleep(time.Minute)
			w.ExpectAck("web-1", "cut every minute", 5*time.Second)
		}
		w.ExpectTransport("web-1", "cut every minute", "stream", "")
		if got := strings.Join(w.Events(""), " "); strings.Contains(got, "offline") {
			t.Errorf("events: %s", got)
		}
	})
}

// Where no answer may take long, work comes with the heartbeat.
func TestBrokenPolls(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		answer faultnet.Handler
		stream bool
	}{
		"cut after five seconds": {faultnet.AbortAfter(5 * time.Second), false},
		"a page":                 {faultnet.Respond(200, "text/html", "<h1>Welcome</h1>"), false},
		"never answered, and the stream is a page": {faultnet.Hang, true},
		"cut, and the stream is a page":            {faultnet.AbortAfter(5 * time.Second), true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
				cfg, _ := w.Join("web-1", agent.Config{})
				if !c.stream {
					cfg.Wake = "long_poll"
				}
				cfg, way := w.InjectFaults(cfg)
				way.Inject(api.GetCursors, c.answer)
				if c.stream {
					way.Inject(api.Stream, faultnet.Respond(200, "text/html", "<h1>Welcome</h1>"))
				}
				w.StartAgent(cfg)
				for range 5 {
					time.Sleep(time.Minute)
					w.ExpectAck("web-1", "broken", 11*time.Second)
				}
				time.Sleep(time.Minute) // in which no poll was answered before it was cut
				w.ExpectTransport("web-1", "broken", "interval", "no long poll: ")
				way.Reset()
				time.Sleep(2 * time.Minute)
				w.ExpectTransport("web-1", "mended", map[bool]string{true: "stream", false: "long_poll"}[c.stream], map[bool]string{false: "switched off"}[c.stream])
				w.ExpectAck("web-1", "mended", 100*time.Millisecond)
			})
		})
	}
}

// A server that was away is no reason to do without streams.
func TestStreamsComeBackWithTheServer(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{})
		w.StartAgent(cfg)
		for _, away := range []time.Duration{0, 10 * time.Second, 10 * time.Minute} {
			time.Sleep(time.Minute)
			w.StopServer()
			time.Sleep(away)
			w.StartServer()
			time.Sleep(2 * time.Minute)
			w.ExpectTransport("web-1", "back after "+away.String(), "stream", "")
			w.ExpectAck("web-1", "back after "+away.String(), 10*time.Millisecond)
		}
	})
}

// Who has to renew first is not kept waiting by what the old certificate was
// refused for.
func TestWakeAfterRenewal(t *testing.T) {
	t.Parallel()
	for name, away := range map[string]time.Duration{"due": 20 * time.Hour, "expired": 3 * 24 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
				cfg, _ := w.Join("web-1", agent.Config{})
				w.StopServer()
				time.Sleep(away)
				w.StartServer()
				w.StartAgent(cfg)
				time.Sleep(15 * time.Second) // room for two failures while connections are exchanged
				w.ExpectAck("web-1", name, 10*time.Millisecond)
				time.Sleep(10 * time.Second)
				w.ExpectTransport("web-1", name, "stream", "")
			})
		})
	}
}

// A connection that died unnoticed, as after a sleep or a change of networks,
// costs less than a minute.
func TestDeadConnection(t *testing.T) {
	t.Parallel()
	for name, wake := range map[string]string{"stream": "auto", "polls": "long_poll"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
				cfg, _ := w.Join("web-1", agent.Config{Wake: wake})
				way := &faultnet.Blackhole{Next: cfg.Dial}
				cfg.Dial = way.Dial
				w.StartAgent(cfg)
				for range 2 {
					time.Sleep(2 * time.Minute)
					way.DropTraffic()
					w.ExpectAck("web-1", "in the dark", time.Minute)
				}
				time.Sleep(time.Minute)
				w.ExpectAck("web-1", "afterwards", 100*time.Millisecond)
			})
		})
	}
}

// A thousand commands at once are few events, and none of them is missed.
func TestManyCommandsAreFewEvents(t *testing.T) {
	t.Parallel()
	operators, each := 20, 50
	if build.Race {
		each = 10
	}
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{})
		far := agentconn.Transport(t, cfg)
		defer far.CloseIdleConnections()
		events, hangUp := agentconn.ReadStream(t, far, "https://server")
		defer hangUp()
		near := &http.Transport{DialContext: w.DialOperatorAPI, MaxIdleConnsPerHost: 20}
		defer near.CloseIdleConnections()
		c := client.New("http://server", near, http.Header{"Authorization": {"Bearer " + w.Token}})
		synctest.Wait()
		var all sync.WaitGroup
		for range operators {
			all.Go(func() {
				for range each {
					req := api.SendCommandRequest{Node: "web-1", Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`)}
					if _, err := client.Call(t.Context(), c, api.SendCommand, req); err != nil {
						t.Error(err)
					}
				}
			})
		}
		all.Wait()
		synctest.Wait()
		n, last := len(events), ""
		for range n {
			last = <-events
		}
		sent := operators * each
		t.Logf("%d events for %d commands", n, sent)
		if n > sent/3 || !strings.Contains(last, fmt.Sprintf(`"commands":%d`, sent)) {
			t.Errorf("%d events for %d commands, the last one %s", n, sent, last)
		}
		if queued := simcluster.Must(w, api.GetStatus, api.StatusRequest{}).Commands[api.Queued]; queued != sent {
			t.Errorf("%d commands are queued", queued)
		}
	})
}
