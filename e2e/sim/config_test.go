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
func TestLoweredTierAppliesToQueuedCommands(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{Tier: new(2)})
		req := deployRequest("web-1")
		req.Wait = 0
		queued := simcluster.Must(sc, api.SendCommand, req)
		sc.SetSettings("web-1", api.Settings{Tier: new(1)})
		sc.StartAgent(cfg)
		time.Sleep(time.Second)
		if c := simcluster.Must(sc, api.GetCommand, api.CommandRequest{ID: queued.ID}); c.State != api.Rejected || c.Result.Reason != "tier_too_low" || !c.NeverRan {
			t.Errorf("what was queued before is %s: %+v", c.State, c.Result)
		}
		if _, err := simcluster.Call(sc, api.SendCommand, deployRequest("web-1")); !errors.Is(err, api.TierTooLow) {
			t.Errorf("another one: %v", err)
		}
		sc.ExpectConfigApplied("web-1")
		sc.SetSettings("web-1", api.Settings{})
		time.Sleep(time.Second)
		sc.ExpectConfigApplied("web-1")
		if c := simcluster.Must(sc, api.SendCommand, deployRequest("web-1")); c.State != api.Failed {
			t.Errorf("raised again, a deploy is %s: %+v", c.State, c.Result)
		}
	})
}

// How much an agent logs and how often it measures changes while it runs, and is
// the same after a restart that finds no server.
func TestSettingsApplyLiveAndPersist(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		cfg.Level = new(slog.LevelVar)
		p := sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		sc.SetSettings("web-1", api.Settings{LogLevel: api.LogDebug, MetricsIntervalS: 600})
		time.Sleep(15 * time.Second)
		sampledAt := sc.Node("web-1").Metrics.TakenAt
		time.Sleep(8 * time.Minute)
		if n := sc.Node("web-1"); !n.Metrics.TakenAt.Equal(sampledAt) || !n.Metrics.Current {
			t.Errorf("told to measure every 10 minutes, it did at %v and %v", sampledAt, n.Metrics.TakenAt)
		}
		if got := cfg.Level.Level(); got != slog.LevelDebug {
			t.Errorf("it logs from %v on", got)
		}
		p.Stop()
		sc.StopServer()
		cfg.Level = new(slog.LevelVar)
		sc.StartAgent(cfg)
		if got := cfg.Level.Level(); got != slog.LevelDebug {
			t.Errorf("the next process logs from %v on", got)
		}
		sc.StartServer()
		sc.SetSettings("web-1", api.Settings{})
		time.Sleep(time.Minute)
		if n := sc.Node("web-1"); time.Since(n.Metrics.TakenAt) > 41*time.Second || cfg.Level.Level() != slog.LevelInfo {
			t.Errorf("told nothing any more, it measured %v ago, and logs from %v on", time.Since(n.Metrics.TakenAt), cfg.Level.Level())
		}
	})
}

// No weather is a config: what may be forbidden waits for it.
func TestBadConfigResponses(t *testing.T) {
	testBadResponses(t, api.GetConfig, agent.Config{}, func(s *faultFixture) faultHooks {
		var c api.SendCommandResponse
		interval := 60
		return faultHooks{
			trigger: func() {
				interval++ // there is something new to learn
				s.SetSettings("web-1", api.Settings{MetricsIntervalS: interval})
				c = s.SendCommand("web-1")
			},
			during: func(t *testing.T, bad faultnet.BadResponse) {
				if state := s.Command(c.ID).State; state != api.Queued {
					t.Errorf("%s: the command is %s", bad.Name, state)
				}
			},
			recovered: func() error {
				if state := s.Command(c.ID).State; !state.Terminal() {
					return fmt.Errorf("the command is %s", state)
				}
				s.ExpectConfigApplied("web-1")
				return nil
			},
		}
	})
}

// envelopeTamperer answers for the server where it is asked for a document.
type envelopeTamperer struct {
	path string // the path of that call; that of the config unless said

	mu    sync.Mutex
	seen  []api.Envelope
	forge func(api.Envelope) api.Envelope // nil lets all pass
}

func (m *envelopeTamperer) setForge(forge func(api.Envelope) api.Envelope) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.forge = forge
}

// last is the newest that was answered.
func (m *envelopeTamperer) last() api.Envelope {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.seen[len(m.seen)-1]
}

func (m *envelopeTamperer) wrap(next http.RoundTripper) http.RoundTripper {
	return tamperTransport{m, next}
}

type tamperTransport struct {
	*envelopeTamperer
	http.RoundTripper
}

func (m tamperTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := m.RoundTripper.RoundTrip(r)
	if err != nil || r.URL.Path != cmp.Or(m.path, api.GetConfig.Path) {
		return resp, err
	}
	defer resp.Body.Close()
	var e api.Envelope
	if err := json.NewDecoder(resp.Body).Decode(&e); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.seen = append(m.seen, e); m.forge != nil {
		e = m.forge(e)
	}
	text, err := json.Marshal(e)
	resp.Body, resp.ContentLength = io.NopCloser(bytes.NewReader(text)), int64(len(text))
	resp.Header.Del("Content-Length")
	return resp, err
}

// Whoever sits between the two can keep a config from a node, and tell it nothing:
// neither what he makes up, nor what was true yesterday or is true of another node.
func TestForgedConfigIsRejected(t *testing.T) {
	t.Parallel()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		cfg, _ := sc.Join("web-1", agent.Config{})
		otherCfg, _ := sc.Join("web-2", agent.Config{})
		tamperer, otherTamperer := &envelopeTamperer{}, &envelopeTamperer{}
		cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper { return tamperer.wrap(sc.Contract.Wrap(next)) }
		otherCfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper { return otherTamperer.wrap(sc.Contract.Wrap(next)) }
		sc.SetSettings("web-2", api.Settings{Tier: new(0)})
		sc.SetSettings("web-1", api.Settings{Tier: new(0)})
		sc.StartAgent(otherCfg)
		p := sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		stale, otherNode := tamperer.last(), otherTamperer.last()
		sc.SetSettings("web-1", api.Settings{})
		time.Sleep(time.Minute)

		for what, forge := range map[string]func(api.Envelope) api.Envelope{
			"a lower tier": func(e api.Envelope) api.Envelope {
				e.Data = `{"digest": "forged", "tier": 0}`
				return e
			},
			"yesterday's, as it was": func(api.Envelope) api.Envelope { return stale },
			"yesterday's, with a new number": func(e api.Envelope) api.Envelope {
				forged := stale
				forged.Seq = e.Seq
				return forged
			},
			"another node's": func(api.Envelope) api.Envelope { return otherNode },
			"nothing":        func(api.Envelope) api.Envelope { return api.Envelope{} },
		} {
			before := strings.Count(strings.Join(sc.Events(""), " "), "agent_config_refused")
			tamperer.setForge(forge)
			p.Stop()
			time.Sleep(time.Minute)
			p = sc.StartAgent(cfg) // which asks at its start
			time.Sleep(time.Minute)
			if c := simcluster.Must(sc, api.SendCommand, deployRequest("web-1")); c.State != api.Failed {
				t.Errorf("%s was believed: a deploy is %s, %+v", what, c.State, c.Result)
			}
			if reported := strings.Count(strings.Join(sc.Events(""), " "), "agent_config_refused") - before; reported != 1 {
				t.Errorf("%s: operators were told %d times", what, reported)
			}
		}
		tamperer.setForge(nil)
		sc.SetSettings("web-1", api.Settings{Tier: new(1)})
		time.Sleep(time.Second)
		if seen := tamperer.last(); !strings.Contains(seen.Data, `"tier":1`) {
			t.Errorf("nobody asks any more: the last was %s", seen.Data)
		}
	})
}

// Field case: a server is set back to yesterday's backup, and its clock is wrong as
// well. What it says counts all the same.
func TestAgentAcceptsConfigFromRestoredServer(t *testing.T) {
	t.Parallel()
	for name, skew := range map[string]time.Duration{"clock right": 0, "clock behind": -api.Backdate + time.Minute} {
		t.Run(name, func(t *testing.T) {
			simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
				cfg, _ := sc.Join("web-1", agent.Config{})
				sc.StopServer()
				backup := durabletest.Copy(t, sc.DataDir)
				sc.StartServer()
				sc.StartAgent(cfg)
				time.Sleep(time.Minute)
				sc.SetSettings("web-1", api.Settings{Tier: new(0)})
				time.Sleep(time.Second)
				sc.StopServer()
				sc.DataDir = backup
				sc.ClockOffset.Add(int64(skew))
				sc.StartServer()
				time.Sleep(time.Minute)
				if c := simcluster.Must(sc, api.SendCommand, deployRequest("web-1")); c.State != api.Failed {
					t.Errorf("the node still obeys what this server never said: a deploy is %s, %+v", c.State, c.Result)
				}
			})
		})
	}
}

// movableServer is a network in which the server is at one address at a time. To
// move it is to start it there.
type movableServer struct {
	*simcluster.Cluster
	mu   sync.Mutex
	addr string
}

func (n *movableServer) moveTo(to string) {
	n.StopServer()
	n.mu.Lock()
	n.addr = to
	n.mu.Unlock()
	n.StartServer()
}

func (n *movableServer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	n.mu.Lock()
	addr := n.addr
	n.mu.Unlock()
	if address != addr {
		return nil, &net.OpError{Op: "dial", Net: network, Err: errors.New("connection refused")}
	}
	return n.DialFromAgent(ctx, network, address)
}

// A server moves, and its fleet with it, having been told before. A wrong list
// costs nothing while the old address answers, and its end later a minute.
func TestAgentFailsOverToNewServerAddress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := &movableServer{Cluster: simcluster.New(t), addr: "server:443"}
		sc.StartServer()
		cfg, _ := sc.Join("web-1", agent.Config{})
		cfg.Dial = sc.dial
		p := sc.StartAgent(cfg)
		expectConnected := func(what, wantURL string) {
			t.Helper()
			time.Sleep(2 * time.Minute)
			if n := sc.Node("web-1"); n.Presence != api.Online {
				t.Errorf("%s: the node is %s", what, n.Presence)
			}
			sc.ExpectTransport("web-1", what, "stream", "")
			if status, err := agent.ReadStatus(cfg); err != nil || status.Server != wantURL {
				t.Errorf("%s: it calls %s, %v", what, status.Server, err)
			}
		}
		expectConnected("at home", "https://server")
		simcluster.Must(sc.Cluster, api.PutSettings, api.PutSettingsRequest{Settings: api.Settings{Servers: []string{"https://wrong", "https://new:8443"}}})
		expectConnected("told of others", "https://server")
		sc.moveTo("new:8443")
		expectConnected("moved", "https://new:8443")

		p.Stop()
		time.Sleep(time.Minute)
		p = sc.StartAgent(cfg)
		time.Sleep(time.Second)
		if n := sc.Node("web-1"); time.Since(*n.LastSeenAt) > 2*time.Second {
			t.Errorf("the next process looked elsewhere first: last seen %v ago", time.Since(*n.LastSeenAt))
		}
		simcluster.Must(sc.Cluster, api.PutSettings, api.PutSettingsRequest{Settings: api.Settings{Servers: []string{"https://wrong"}}})
		expectConnected("told of a wrong one alone", "https://new:8443")
		sc.moveTo("")
		time.Sleep(time.Hour)
		sc.moveTo("new:8443")
		expectConnected("back after an hour", "https://new:8443")
		sc.moveTo("server:443")
		expectConnected("back where it joined", "https://server")

		p.Stop()
		sc.moveTo("new:8443")
		if _, err := agent.Leave(t.Context(), cfg, false); err == nil {
			t.Error("it left a server that is not there")
		}
		sc.moveTo("server:443")
		if _, err := agent.Leave(t.Context(), cfg, false); err != nil {
			t.Errorf("leave: %v", err)
		}
	})
}

// A node that nobody has approved yet goes with its server, too.
func TestUnapprovedAgentFailsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := &movableServer{Cluster: simcluster.New(t), addr: "server:443"}
		sc.StartServer()
		cfg, joined := sc.JoinWithToken(api.CreateJoinTokenRequest{Name: "web-1"}, agent.Config{})
		cfg.Dial = sc.dial
		sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		simcluster.Must(sc.Cluster, api.PutSettings, api.PutSettingsRequest{Settings: api.Settings{Servers: []string{"https://new:8443"}}})
		time.Sleep(time.Minute)
		sc.moveTo("new:8443")
		time.Sleep(2 * time.Minute)
		if n := sc.Node("web-1"); n.Presence != api.Online || n.Status != api.StatusAwaiting {
			t.Errorf("moved: the node is %s, %s", n.Presence, n.Status)
		}
		simcluster.Must(sc.Cluster, api.ApproveNode, api.ApproveNodeRequest{Node: "web-1", Code: joined.ApprovalCode})
		sc.ExpectAck("web-1", "approved", time.Second)
	})
}
