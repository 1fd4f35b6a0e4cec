package sim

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
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

// deployRequest is a command that needs tier 2. There is no engine: it fails where it
// is begun.
func deployRequest(node string) api.SendCommandRequest {
	return api.SendCommandRequest{
		WriteOptions: api.WriteOptions{Wait: 10}, Node: node, Kind: "deploy",
		Payload: []byte(`{"deployment_id": "dep_1", "app_id": "app_1", "app": "web", "revision": 1, "image": "web:1"}`),
	}
}

// An operator lowers a node's tier. It holds for what was in the queue before, and
// it goes as it came.
func TestTierIsLowered(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{Tier: new(2)})
		before := deployRequest("web-1")
		before.Wait = 0
		queued := simcluster.Must(w, api.SendCommand, before)
		w.SetSettings("web-1", api.Settings{Tier: new(1)})
		w.StartAgent(cfg)
		time.Sleep(time.Second)
		if c := simcluster.Must(w, api.GetCommand, api.CommandRequest{ID: queued.ID}); c.State != api.Rejected || c.Result.Reason != "tier_too_low" || !c.NeverRan {
			t.Errorf("what was queued before is %s: %+v", c.State, c.Result)
		}
		if _, err := simcluster.Call(w, api.SendCommand, deployRequest("web-1")); !errors.Is(err, api.TierTooLow) {
			t.Errorf("another one: %v", err)
		}
		w.ExpectConfigApplied("web-1")
		w.SetSettings("web-1", api.Settings{})
		time.Sleep(time.Second)
		w.ExpectConfigApplied("web-1")
		if c := simcluster.Must(w, api.SendCommand, deployRequest("web-1")); c.State != api.Failed {
			t.Errorf("raised again, a deploy is %s: %+v", c.State, c.Result)
		}
	})
}

// How much an agent logs and how often it measures changes while it runs, and is
// the same after a restart that finds no server.
func TestAgentIsTold(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{})
		cfg.Level = new(slog.LevelVar)
		p := w.StartAgent(cfg)
		time.Sleep(time.Minute)
		w.SetSettings("web-1", api.Settings{LogLevel: api.LogDebug, MetricsIntervalS: 600})
		time.Sleep(15 * time.Second)
		taken := w.Node("web-1").Metrics.TakenAt
		time.Sleep(8 * time.Minute)
		if n := w.Node("web-1"); !n.Metrics.TakenAt.Equal(taken) || !n.Metrics.Current {
			t.Errorf("told to measure every 10 minutes, it did at %v and %v", taken, n.Metrics.TakenAt)
		}
		if got := cfg.Level.Level(); got != slog.LevelDebug {
			t.Errorf("it logs from %v on", got)
		}
		p.Stop()
		w.StopServer()
		cfg.Level = new(slog.LevelVar)
		w.StartAgent(cfg)
		if got := cfg.Level.Level(); got != slog.LevelDebug {
			t.Errorf("the next process logs from %v on", got)
		}
		w.StartServer()
		w.SetSettings("web-1", api.Settings{})
		time.Sleep(time.Minute)
		if n := w.Node("web-1"); time.Since(n.Metrics.TakenAt) > 41*time.Second || cfg.Level.Level() != slog.LevelInfo {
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
				s.SetSettings("web-1", api.Settings{MetricsIntervalS: pace})
				c = s.SendCommand("web-1")
			},
			during: func(t *testing.T, bad faultnet.BadResponse) {
				if state := s.Command(c.ID).State; state != api.Queued {
					t.Errorf("%s: the command is %s", bad.Name, state)
				}
			},
			after: func() error {
				if state := s.Command(c.ID).State; !state.Terminal() {
					return fmt.Errorf("the command is %s", state)
				}
				s.ExpectConfigApplied("web-1")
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
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		cfg, _ := w.Join("web-1", agent.Config{})
		otherCfg, _ := w.Join("web-2", agent.Config{})
		between, elsewhere := &meddler{}, &meddler{}
		cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper { return between.wrap(w.Contract.Wrap(next)) }
		otherCfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper { return elsewhere.wrap(w.Contract.Wrap(next)) }
		w.SetSettings("web-2", api.Settings{Tier: new(0)})
		w.SetSettings("web-1", api.Settings{Tier: new(0)})
		w.StartAgent(otherCfg)
		p := w.StartAgent(cfg)
		time.Sleep(time.Minute)
		yesterday, another := between.last(), elsewhere.last()
		w.SetSettings("web-1", api.Settings{})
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
			before := strings.Count(strings.Join(w.Events(""), " "), "agent_config_refused")
			between.does(answer)
			p.Stop()
			time.Sleep(time.Minute)
			p = w.StartAgent(cfg) // which asks at its start
			time.Sleep(time.Minute)
			if c := simcluster.Must(w, api.SendCommand, deployRequest("web-1")); c.State != api.Failed {
				t.Errorf("%s was believed: a deploy is %s, %+v", what, c.State, c.Result)
			}
			if told := strings.Count(strings.Join(w.Events(""), " "), "agent_config_refused") - before; told != 1 {
				t.Errorf("%s: operators were told %d times", what, told)
			}
		}
		between.does(nil)
		w.SetSettings("web-1", api.Settings{Tier: new(1)})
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
			simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
				cfg, _ := w.Join("web-1", agent.Config{})
				w.StopServer()
				yesterday := durabletest.Copy(t, w.DataDir)
				w.StartServer()
				w.StartAgent(cfg)
				time.Sleep(time.Minute)
				w.SetSettings("web-1", api.Settings{Tier: new(0)})
				time.Sleep(time.Second)
				w.StopServer()
				w.DataDir = yesterday
				w.ClockOffset.Add(int64(skew))
				w.StartServer()
				time.Sleep(time.Minute)
				if c := simcluster.Must(w, api.SendCommand, deployRequest("web-1")); c.State != api.Failed {
					t.Errorf("the node still obeys what this server never said: a deploy is %s, %+v", c.State, c.Result)
				}
			})
		})
	}
}

// towns is a network in which the server is at one address at a time. To
// move it is to start it there.
type towns struct {
	*simcluster.Cluster
	mu sync.Mutex
	at string
}

func (n *towns) moves(to string) {
	n.StopServer()
	n.mu.Lock()
	n.at = to
	n.mu.Unlock()
	n.StartServer()
}

func (n *towns) dial(ctx context.Context, network, address string) (net.Conn, error) {
	n.mu.Lock()
	at := n.at
	n.mu.Unlock()
	if address != at {
		return nil, &net.OpError{Op: "dial", Net: network, Err: errors.New("connection refused")}
	}
	return n.DialFromAgent(ctx, network, address)
}

// A server moves, and its fleet with it, having been told before. A wrong list
// costs nothing while the old address answers, and its end later a minute.
func TestServerMoves(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &towns{Cluster: simcluster.New(t), at: "server:443"}
		w.StartServer()
		cfg, _ := w.Join("web-1", agent.Config{})
		cfg.Dial = w.dial
		p := w.StartAgent(cfg)
		answers := func(what, from string) {
			t.Helper()
			time.Sleep(2 * time.Minute)
			if n := w.Node("web-1"); n.Presence != api.Online {
				t.Errorf("%s: the node is %s", what, n.Presence)
			}
			w.ExpectTransport("web-1", what, "stream", "")
			if status, err := agent.ReadStatus(cfg); err != nil || status.Server != from {
				t.Errorf("%s: it calls %s, %v", what, status.Server, err)
			}
		}
		answers("at home", "https://server")
		simcluster.Must(w.Cluster, api.PutSettings, api.PutSettingsRequest{Settings: api.Settings{Servers: []string{"https://wrong", "https://new:8443"}}})
		answers("told of others", "https://server")
		w.moves("new:8443")
		answers("moved", "https://new:8443")

		p.Stop()
		time.Sleep(time.Minute)
		p = w.StartAgent(cfg)
		time.Sleep(time.Second)
		if n := w.Node("web-1"); time.Since(*n.LastSeenAt) > 2*time.Second {
			t.Errorf("the next process looked elsewhere first: last seen %v ago", time.Since(*n.LastSeenAt))
		}
		simcluster.Must(w.Cluster, api.PutSettings, api.PutSettingsRequest{Settings: api.Settings{Servers: []string{"https://wrong"}}})
		answers("told of a wrong one alone", "https://new:8443")
		w.moves("")
		time.Sleep(time.Hour)
		w.moves("new:8443")
		answers("back after an hour", "https://new:8443")
		w.moves("server:443")
		answers("back where it joined", "https://server")

		p.Stop()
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
		w := &towns{Cluster: simcluster.New(t), at: "server:443"}
		w.StartServer()
		cfg, joined := w.JoinWithToken(api.CreateJoinTokenRequest{Name: "web-1"}, agent.Config{})
		cfg.Dial = w.dial
		w.StartAgent(cfg)
		time.Sleep(time.Minute)
		simcluster.Must(w.Cluster, api.PutSettings, api.PutSettingsRequest{Settings: api.Settings{Servers: []string{"https://new:8443"}}})
		time.Sleep(time.Minute)
		w.moves("new:8443")
		time.Sleep(2 * time.Minute)
		if n := w.Node("web-1"); n.Presence != api.Online || n.Status != api.StatusAwaiting {
			t.Errorf("moved: the node is %s, %s", n.Presence, n.Status)
		}
		simcluster.Must(w.Cluster, api.ApproveNode, api.ApproveNodeRequest{Node: "web-1", Code: joined.ApprovalCode})
		w.ExpectAck("web-1", "approved", time.Second)
	})
}
