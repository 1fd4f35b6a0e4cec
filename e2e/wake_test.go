package e2e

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
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
)

// way puts a breakable way between the agent of a node and its server.
func (w *world) way(cfg agent.Config) (agent.Config, *faultnet.Way) {
	way := faultnet.New()
	w.t.Cleanup(way.Close)
	cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper { return way.Wrap(w.contract.Wrap(next)) }
	return cfg, way
}

// send queues a command that needs nothing on the node to be acked, and to end.
func (w *world) send(node string) api.SendCommandResponse {
	w.t.Helper()
	return must(w, api.SendCommand, api.SendCommandRequest{
		Node: node, Kind: "stop", Payload: []byte(`{"app_id": "app_1", "app": "web"}`), ExpiresInS: 3600,
	})
}

func (w *world) command(id string) api.CommandStatus {
	w.t.Helper()
	return must(w, api.GetCommand, api.CommandRequest{ID: id})
}

// ackedWithin sends a command and wants it acked in time, and then ended.
func (w *world) ackedWithin(node, when string, most time.Duration) {
	w.t.Helper()
	sent := time.Now()
	c := w.send(node)
	time.Sleep(most)
	c.CommandStatus = w.command(c.ID)
	if c.AckedAt == nil || c.AckedAt.Sub(sent) > most {
		w.t.Errorf("%s: a command is %s, acked at %v, sent at %v", when, c.State, c.AckedAt, sent)
	}
	time.Sleep(time.Second)
	if state := w.command(c.ID).State; !state.Terminal() {
		w.t.Errorf("%s: a second later a command is %s", when, state)
	}
}

// livedOnce wants a command to have gone through each step of its life, and
// through each once.
func (w *world) livedOnce(id string) {
	w.t.Helper()
	want := "command_queued command_delivered command_acked command_" + string(w.command(id).State)
	if got := strings.Join(w.events(id), " "); got != want {
		w.t.Errorf("command %s has the events %s, want %s", id, got, want)
	}
}

// rung wants the node on a rung, for a reason that says something.
func (w *world) rung(node, when, rung, reason string) api.WakeStatus {
	w.t.Helper()
	n := w.node(node)
	if n.Wake == nil {
		w.t.Fatalf("%s: the node does not say how it is woken", when)
	}
	if n.Wake.Transport != rung || !strings.Contains(n.Wake.Reason, reason) || reason == "" && n.Wake.Reason != "" || n.Wake.Since == nil {
		w.t.Errorf("%s: it is on rung %s since %v, because %q; want %s, because %q", when, n.Wake.Transport, n.Wake.Since, n.Wake.Reason, rung, reason)
	}
	return *n.Wake
}

// The stream wakes a node at once; without it the same is done a little later.
func TestWake(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		began := time.Now()
		cfg, _ := w.join("web-1", agent.Config{})
		w.run(cfg)
		polls, _ := w.join("web-2", agent.Config{Wake: "long_poll"})
		w.run(polls)
		time.Sleep(5 * time.Minute)
		w.rung("web-2", "with polls", "long_poll", "switched off")
		if wake := w.rung("web-1", "with a stream", "stream", ""); wake.Since.Sub(began) > time.Second {
			t.Errorf("the stream is open since %v, and the agent runs since %v", wake.Since, began)
		}
		w.ackedWithin("web-1", "with a stream", 10*time.Millisecond)
		w.ackedWithin("web-2", "with polls", 100*time.Millisecond)
	})
}

// The first cursors of an agent come before it has fetched anything: a command that
// follows them waits for nothing.
func TestWakeAtTheStart(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		cfg, _ := w.join("web-1", agent.Config{})
		for range 10 {
			run := w.run(cfg)
			for wake := w.node("web-1").Wake; wake == nil || wake.Transport != "stream"; wake = w.node("web-1").Wake {
				time.Sleep(100 * time.Millisecond) // each look costs a real moment
			}
			w.ackedWithin("web-1", "at once", 10*time.Millisecond)
			run.stop()
			time.Sleep(time.Minute)
		}
	})
}

// Cursors that promise what is not there cost a fetch a second, and two at once.
func TestForgedCursors(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		cfg, _ := w.join("web-1", agent.Config{Wake: "long_poll"})
		cfg, way := w.way(cfg)
		way.Break(api.GetCursors, faultnet.Page(200, "application/json", `{"commands": 999999}`))
		w.run(cfg)
		time.Sleep(time.Minute)
		began := time.Now()
		time.Sleep(time.Minute)
		if n := way.Asked(api.FetchCommands, began); n < 50 || n > 62 {
			t.Errorf("they cost %d fetches in a minute", n)
		}
	})
}

// A way that bears no stream costs a second, and is found out again when it
// bears one.
func TestBrokenStreams(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		answer faultnet.Answer
		reason string
	}{
		"held back":                {faultnet.Hold, "no byte of the stream came within 10s"},
		"held back after the head": {faultnet.HoldBody, "no byte of the stream came within 10s"},
		"the last piece held back": {faultnet.HoldLast, "the last event did not come within 8s"},
		"cut before a word":        {faultnet.HangUp, "EOF"},
		"cut after the first word": {faultnet.CutAfterFirst, "unexpected EOF"},
		"cut after five seconds":   {faultnet.CutAfter(5 * time.Second), "cut within 15s, 3 times in a row"},
		"an old one from a cache":  {faultnet.Page(200, "text/event-stream", "event: opening\ndata: {}\n\nevent: open\ndata: {}\n\nevent: again\ndata: {}\n\n"), "cut within 15s, 3 times in a row"},
		"a page":                   {faultnet.Page(200, "text/html", "<h1>Welcome</h1>"), "Welcome"},
		"not there":                {faultnet.Page(404, "application/problem+json", `{"code": "not_found", "status": 404, "detail": "nothing here"}`), "nothing here"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(t *testing.T, w *world) {
				cfg, _ := w.join("web-1", agent.Config{})
				cfg, way := w.way(cfg)
				way.Break(api.Stream, c.answer)
				w.run(cfg)
				time.Sleep(time.Minute)
				began := time.Now()
				w.rung("web-1", "broken", "long_poll", c.reason)
				w.ackedWithin("web-1", "broken", time.Second)
				time.Sleep(8 * time.Minute)
				w.rung("web-1", "still broken", "long_poll", c.reason)
				if n := way.Asked(api.Stream, began); n > 0 {
					t.Errorf("%d streams were tried within ten minutes", n)
				}
				way.Mend()
				time.Sleep(2 * time.Minute)
				w.rung("web-1", "mended", "stream", "")
				w.ackedWithin("web-1", "mended", 10*time.Millisecond)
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
			inWorld(t, func(t *testing.T, w *world) {
				cfg, _ := w.join("web-1", agent.Config{})
				cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper {
					return blocked{w.contract.Wrap(next), next.(*http.Transport).Protocols.HTTP2(), silent}
				}
				for range 2 {
					run := w.run(cfg)
					time.Sleep(time.Minute)
					w.rung("web-1", "without HTTP/2", "stream", "over HTTP/1.1, since over a newer one: ")
					w.ackedWithin("web-1", "without HTTP/2", 10*time.Millisecond)
					run.stop()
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
	inWorld(t, func(t *testing.T, w *world) {
		cfg, _ := w.join("web-1", agent.Config{})
		cfg, way := w.way(cfg)
		way.Break(api.Stream, faultnet.Hold)
		run := w.run(cfg)
		time.Sleep(2 * time.Minute)
		run.stop()
		began := time.Now()
		w.run(cfg)
		time.Sleep(50 * time.Second)
		w.rung("web-1", "started again", "long_poll", "no byte of the stream came")
		if n := way.Asked(api.Stream, began); n > 0 {
			t.Errorf("%d streams were tried at once", n)
		}
		way.Mend()
		time.Sleep(time.Minute)
		w.rung("web-1", "mended", "stream", "")
	})
}

// A stream that is cut now and then is opened again, and stays the rung.
func TestStreamsThatAreCutNowAndThen(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		cfg, _ := w.join("web-1", agent.Config{})
		cfg, way := w.way(cfg)
		way.Break(api.Stream, faultnet.CutAfter(55*time.Second))
		w.run(cfg)
		for range 5 {
			time.Sleep(time.Minute)
			w.ackedWithin("web-1", "cut every minute", 5*time.Second)
		}
		w.rung("web-1", "cut every minute", "stream", "")
		if got := strings.Join(w.events(""), " "); strings.Contains(got, "offline") {
			t.Errorf("events: %s", got)
		}
	})
}

// Where no answer may take long, work comes with the heartbeat.
func TestBrokenPolls(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		answer faultnet.Answer
		stream bool
	}{
		"cut after five seconds": {faultnet.CutAfter(5 * time.Second), false},
		"a page":                 {faultnet.Page(200, "text/html", "<h1>Welcome</h1>"), false},
		"never answered, and the stream is a page": {faultnet.Silence, true},
		"cut, and the stream is a page":            {faultnet.CutAfter(5 * time.Second), true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(t *testing.T, w *world) {
				cfg, _ := w.join("web-1", agent.Config{})
				if !c.stream {
					cfg.Wake = "long_poll"
				}
				cfg, way := w.way(cfg)
				way.Break(api.GetCursors, c.answer)
				if c.stream {
					way.Break(api.Stream, faultnet.Page(200, "text/html", "<h1>Welcome</h1>"))
				}
				w.run(cfg)
				for range 5 {
					time.Sleep(time.Minute)
					w.ackedWithin("web-1", "broken", 11*time.Second)
				}
				time.Sleep(time.Minute) // in which no poll was answered before it was cut
				w.rung("web-1", "broken", "interval", "no long poll: ")
				way.Mend()
				time.Sleep(2 * time.Minute)
				w.rung("web-1", "mended", map[bool]string{true: "stream", false: "long_poll"}[c.stream], map[bool]string{false: "switched off"}[c.stream])
				w.ackedWithin("web-1", "mended", 100*time.Millisecond)
			})
		})
	}
}

// A server that was away is no reason to do without streams.
func TestStreamsComeBackWithTheServer(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		cfg, _ := w.join("web-1", agent.Config{})
		w.run(cfg)
		for _, away := range []time.Duration{0, 10 * time.Second, 10 * time.Minute} {
			time.Sleep(time.Minute)
			w.down()
			time.Sleep(away)
			w.up()
			time.Sleep(2 * time.Minute)
			w.rung("web-1", "back after "+away.String(), "stream", "")
			w.ackedWithin("web-1", "back after "+away.String(), 10*time.Millisecond)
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
			inWorld(t, func(t *testing.T, w *world) {
				cfg, _ := w.join("web-1", agent.Config{})
				w.down()
				time.Sleep(away)
				w.up()
				w.run(cfg)
				time.Sleep(15 * time.Second) // room for two failures while connections are exchanged
				w.ackedWithin("web-1", name, 10*time.Millisecond)
				time.Sleep(10 * time.Second)
				w.rung("web-1", name, "stream", "")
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
			inWorld(t, func(t *testing.T, w *world) {
				cfg, _ := w.join("web-1", agent.Config{Wake: wake})
				way := &faultnet.Darkness{Way: cfg.Dial}
				cfg.Dial = way.Dial
				w.run(cfg)
				for range 2 {
					time.Sleep(2 * time.Minute)
					way.Fall()
					w.ackedWithin("web-1", "in the dark", time.Minute)
				}
				time.Sleep(time.Minute)
				w.ackedWithin("web-1", "afterwards", 100*time.Millisecond)
			})
		})
	}
}

// A thousand commands at once are few events, and none of them is missed.
func TestManyCommandsAreFewEvents(t *testing.T) {
	t.Parallel()
	operators, each := 20, 50
	if raced() {
		each = 10
	}
	inWorld(t, func(t *testing.T, w *world) {
		cfg, _ := w.join("web-1", agent.Config{})
		far := nodeTransport(t, cfg)
		defer far.CloseIdleConnections()
		events, hangUp := readStream(t, far, "https://server")
		defer hangUp()
		near := &http.Transport{DialContext: w.operators.Dial, MaxIdleConnsPerHost: 20}
		defer near.CloseIdleConnections()
		c := client.New("http://server", near, http.Header{"Authorization": {"Bearer " + w.token}})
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
		if queued := must(w, api.GetStatus, api.StatusRequest{}).Commands[api.Queued]; queued != sent {
			t.Errorf("%d commands are queued", queued)
		}
	})
}
