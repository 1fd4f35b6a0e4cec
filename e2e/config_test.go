package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

func (w *world) set(node string, s api.Settings) {
	w.t.Helper()
	must(w, api.PutNodeSettings, api.PutNodeSettingsRequest{Node: node, Settings: s})
}

// inForce wants operators to see that a node works as it was told.
func (w *world) inForce(node string) {
	w.t.Helper()
	for _, c := range w.node(node).Conditions {
		if c.Type == api.ConditionConfig && c.Reason != "Echoed" {
			w.t.Errorf("the config in force: %+v", c)
		}
	}
}

// deploy is a command that needs tier 2. There is no engine: it fails where it
// is begun.
func (w *world) deploy(node string) api.SendCommandRequest {
	return api.SendCommandRequest{
		WriteOptions: api.WriteOptions{Wait: 10}, Node: node, Kind: "deploy",
		Payload: []byte(`{"deployment_id": "dep_1", "app_id": "app_1", "app": "web", "revision": 1, "image": "web:1"}`),
	}
}

// An operator lowers a node's tier. It holds for what was in the queue before, and
// it goes as it came.
func TestTierIsLowered(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		cfg, _ := w.join("web-1", agent.Config{Tier: new(2)})
		before := w.deploy("web-1")
		before.Wait = 0
		queued := must(w, api.SendCommand, before)
		w.set("web-1", api.Settings{Tier: new(1)})
		w.run(cfg)
		time.Sleep(time.Second)
		if c := must(w, api.GetCommand, api.CommandRequest{ID: queued.ID}); c.State != api.Rejected || c.Result.Reason != "tier_too_low" || !c.NeverRan {
			t.Errorf("what was queued before is %s: %+v", c.State, c.Result)
		}
		if _, err := operate(w, api.SendCommand, w.deploy("web-1")); !errors.Is(err, api.TierTooLow) {
			t.Errorf("another one: %v", err)
		}
		w.inForce("web-1")
		w.set("web-1", api.Settings{})
		time.Sleep(time.Second)
		w.inForce("web-1")
		if c := must(w, api.SendCommand, w.deploy("web-1")); c.State != api.Failed {
			t.Errorf("raised again, a deploy is %s: %+v", c.State, c.Result)
		}
	})
}

// How much an agent logs and how often it measures changes while it runs, and is
// the same after a restart that finds no server.
func TestAgentIsTold(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		cfg, _ := w.join("web-1", agent.Config{})
		cfg.Level = new(slog.LevelVar)
		p := w.run(cfg)
		time.Sleep(time.Minute)
		w.set("web-1", api.Settings{LogLevel: api.LogDebug, MetricsIntervalS: 600})
		time.Sleep(15 * time.Second)
		taken := w.node("web-1").Metrics.TakenAt
		time.Sleep(8 * time.Minute)
		if n := w.node("web-1"); !n.Metrics.TakenAt.Equal(taken) || !n.Metrics.Current {
			t.Errorf("told to measure every 10 minutes, it did at %v and %v", taken, n.Metrics.TakenAt)
		}
		if got := cfg.Level.Level(); got != slog.LevelDebug {
			t.Errorf("it logs from %v on", got)
		}
		p.stop()
		w.down()
		cfg.Level = new(slog.LevelVar)
		w.run(cfg)
		if got := cfg.Level.Level(); got != slog.LevelDebug {
			t.Errorf("the next process logs from %v on", got)
		}
		w.up()
		w.set("web-1", api.Settings{})
		time.Sleep(time.Minute)
		if n := w.node("web-1"); time.Since(n.Metrics.TakenAt) > 41*time.Second || cfg.Level.Level() != slog.LevelInfo {
			t.Errorf("told nothing any more, it measured %v ago, and logs from %v on", time.Since(n.Metrics.TakenAt), cfg.Level.Level())
		}
	})
}

// No weather is a config: what may be forbidden waits for it.
func TestHostileConfig(t *testing.T) {
	through(t, api.GetConfig, agent.Config{}, func(s *stormy) weatherHooks {
		var c api.SendCommandResponse
		pace := 60
		return weatherHooks{
			begin: func() {
				pace++ // there is something new to learn
				s.set("web-1", api.Settings{MetricsIntervalS: pace})
				c = s.send("web-1")
			},
			during: func(t *testing.T, bad faultnet.Weather) {
				if state := s.command(c.ID).State; state != api.Queued {
					t.Errorf("%s: the command is %s", bad.Name, state)
				}
			},
			after: func() error {
				if state := s.command(c.ID).State; !state.Terminal() {
					return fmt.Errorf("the command is %s", state)
				}
				s.inForce("web-1")
				return nil
			},
		}
	})
}

// meddler answers for the server where it is asked for a document.
type meddler struct {
	of string // the path of that call; that of the config unless said

	mu     sync.Mutex
	seen   []api.Envelope
	answer func(api.Envelope) api.Envelope // nil lets all pass
}

func (m *meddler) does(answer func(api.Envelope) api.Envelope) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.answer = answer
}

// last is the newest that was answered.
func (m *meddler) last() api.Envelope {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.seen[len(m.seen)-1]
}

func (m *meddler) wrap(next http.RoundTripper) http.RoundTripper { return meddling{m, next} }

type meddling struct {
	*meddler
	http.RoundTripper
}

func (m meddling) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := m.RoundTripper.RoundTrip(r)
	if err != nil || r.URL.Path != cmp.Or(m.of, api.GetConfig.Path) {
		return answer, err
	}
	defer answer.Body.Close()
	var e api.Envelope
	if err := json.NewDecoder(answer.Body).Decode(&e); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.seen = append(m.seen, e); m.answer != nil {
		e = m.answer(e)
	}
	text, err := json.Marshal(e)
	answer.Body, answer.ContentLength = io.NopCloser(bytes.NewReader(text)), int64(len(text))
	answer.Header.Del("Content-Length")
	return answer, err
}

// Whoever sits between the two can keep a config from a node, and tell it nothing:
// neither what he makes up, nor what was true yesterday or is true of another node.
func TestForgedConfig(t *testing.T) {
	t.Parallel()
	inWorld(t, func(t *testing.T, w *world) {
		cfg, _ := w.join("web-1", agent.Config{})
		otherCfg, _ := w.join("web-2", agent.Config{})
		between, elsewhere := &meddler{}, &meddler{}
		cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper { return between.wrap(w.contract.Wrap(next)) }
		otherCfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper { return elsewhere.wrap(w.contract.Wrap(next)) }
		w.set("web-2", api.Settings{Tier: new(0)})
		w.set("web-1", api.Settings{Tier: new(0)})
		w.run(otherCfg)
		p := w.run(cfg)
		time.Sleep(time.Minute)
		yesterday, another := between.last(), elsewhere.last()
		w.set("web-1", api.Settings{})
		time.Sleep(time.Minute)

		for what, answer := range map[string]func(api.Envelope) api.Envelope{
			"a lower tier": func(e api.Envelope) api.Envelope {
				e.Data = `{"digest": "forged", "tier": 0}`
				return e
			},
			"yesterday's, as it was": func(api.Envelope) api.Envelope { return yesterday },
			"yesterday's, with a new number": func(e api.Envelope) api.Envelope {
				again := yesterday
				again.Seq = e.Seq
				return again
			},
			"another node's": func(api.Envelope) api.Envelope { return another },
			"nothing":        func(api.Envelope) api.Envelope { return api.Envelope{} },
		} {
			before := strings.Count(strings.Join(w.events(""), " "), "agent_config_refused")
			between.does(answer)
			p.stop()
			time.Sleep(time.Minute)
			p = w.run(cfg) // which asks at its start
			time.Sleep(time.Minute)
			if c := must(w, api.SendCommand, w.deploy("web-1")); c.State != api.Failed {
				t.Errorf("%s was believed: a deploy is %s, %+v", what, c.State, c.Result)
			}
			if told := strings.Count(strings.Join(w.events(""), " "), "agent_config_refused") - before; told != 1 {
				t.Errorf("%s: operators were told %d times", what, told)
			}
		}
		between.does(nil)
		w.set("web-1", api.Settings{Tier: new(1)})
		time.Sleep(time.Second)
		if seen := between.last(); !strings.Contains(seen.Data, `"tier":1`) {
			t.Errorf("nobody asks any more: the last was %s", seen.Data)
		}
	})
}

// Field case: a server is set back to yesterday's backup, and its clock is wrong as
// well. What it says counts all the same.
func TestConfigOfYesterdaysServer(t *testing.T) {
	t.Parallel()
	for name, skew := range map[string]time.Duration{"clock right": 0, "clock behind": -api.Backdate + time.Minute} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				cfg, _ := w.join("web-1", agent.Config{})
				w.down()
				yesterday := durabletest.Copy(t, w.data)
				w.up()
				w.run(cfg)
				time.Sleep(time.Minute)
				w.set("web-1", api.Settings{Tier: new(0)})
				time.Sleep(time.Second)
				w.down()
				w.data = yesterday
				w.slept.Add(int64(skew))
				w.up()
				time.Sleep(time.Minute)
				if c := must(w, api.SendCommand, w.deploy("web-1")); c.State != api.Failed {
					t.Errorf("the node still obeys what this server never said: a deploy is %s, %+v", c.State, c.Result)
				}
			})
		})
	}
}

// towns is a network in which the server is at one address at a time. To
// move it is to start it there.
type towns struct {
	*world
	mu sync.Mutex
	at string
}

func (n *towns) moves(to string) {
	n.down()
	n.mu.Lock()
	n.at = to
	n.mu.Unlock()
	n.up()
}

func (n *towns) dial(ctx context.Context, network, address string) (net.Conn, error) {
	n.mu.Lock()
	at := n.at
	n.mu.Unlock()
	if address != at {
		return nil, &net.OpError{Op: "dial", Net: network, Err: errors.New("connection refused")}
	}
	return n.dialAgents(ctx, network, address)
}

// A server moves, and its fleet with it, having been told before. A wrong list
// costs nothing while the old address answers, and its end later a minute.
func TestServerMoves(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &towns{world: newWorld(t), at: "server:443"}
		w.up()
		cfg, _ := w.join("web-1", agent.Config{})
		cfg.Dial = w.dial
		p := w.run(cfg)
		answers := func(what, from string) {
			t.Helper()
			time.Sleep(2 * time.Minute)
			if n := w.node("web-1"); n.Presence != api.Online {
				t.Errorf("%s: the node is %s", what, n.Presence)
			}
			w.rung("web-1", what, "stream", "")
			if status, err := agent.ReadStatus(cfg); err != nil || status.Server != from {
				t.Errorf("%s: it calls %s, %v", what, status.Server, err)
			}
		}
		answers("at home", "https://server")
		must(w.world, api.PutSettings, api.PutSettingsRequest{Settings: api.Settings{Servers: []string{"https://wrong", "https://new:8443"}}})
		answers("told of others", "https://server")
		w.moves("new:8443")
		answers("moved", "https://new:8443")

		p.stop()
		time.Sleep(time.Minute)
		p = w.run(cfg)
		time.Sleep(time.Second)
		if n := w.node("web-1"); time.Since(*n.LastSeenAt) > 2*time.Second {
			t.Errorf("the next process looked elsewhere first: last seen %v ago", time.Since(*n.LastSeenAt))
		}
		must(w.world, api.PutSettings, api.PutSettingsRequest{Settings: api.Settings{Servers: []string{"https://wrong"}}})
		answers("told of a wrong one alone", "https://new:8443")
		w.moves("")
		time.Sleep(time.Hour)
		w.moves("new:8443")
		answers("back after an hour", "https://new:8443")
		w.moves("server:443")
		answers("back where it joined", "https://server")

		p.stop()
		w.moves("new:8443")
		if _, err := agent.Leave(t.Context(), cfg, false); err == nil {
			t.Error("it left a server that is not there")
		}
		w.moves("server:443")
		if _, err := agent.Leave(t.Context(), cfg, false); err != nil {
			t.Errorf("leave: %v", err)
		}
	})
}

// A node that nobody has approved yet goes with its server, too.
func TestServerMovesBeforeTheApproval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &towns{world: newWorld(t), at: "server:443"}
		w.up()
		cfg, joined := w.joinBy(api.CreateJoinTokenRequest{Name: "web-1"}, agent.Config{})
		cfg.Dial = w.dial
		w.run(cfg)
		time.Sleep(time.Minute)
		must(w.world, api.PutSettings, api.PutSettingsRequest{Settings: api.Settings{Servers: []string{"https://new:8443"}}})
		time.Sleep(time.Minute)
		w.moves("new:8443")
		time.Sleep(2 * time.Minute)
		if n := w.node("web-1"); n.Presence != api.Online || n.Status != api.StatusAwaiting {
			t.Errorf("moved: the node is %s, %s", n.Presence, n.Status)
		}
		must(w.world, api.ApproveNode, api.ApproveNodeRequest{Node: "web-1", Code: joined.ApprovalCode})
		w.ackedWithin("web-1", "approved", time.Second)
	})
}
