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
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

// deployRequest returns a command that requires tier 2 (permission to deploy).
// These tests have no Docker daemon, so the state "failed" shows that the agent
// tried to run it.
func deployRequest(node string) api.SendCommandRequest {
	return api.SendCommandRequest{
		WriteOptions: api.WriteOptions{Wait: 10}, Node: node, Kind: "deploy",
		Payload: []byte(`{"deployment_id": "dep_1", "app_id": "app_1", "app": "web", "revision": 1,
			"spec": {"services": {"web": {"image": "web:1"}}}}`),
	}
}

// Lowering a node's tier (its permission level) also rejects commands that are
// already queued. Removing the setting restores the original tier.
func TestLoweredTierAppliesToQueuedCommands(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{Tier: new(2)})
		req := deployRequest("web-1")
		req.Wait = 0
		queued := simfleet.Must(sim, api.SendCommand, req)
		sim.SetSettings("web-1", api.Settings{Tier: new(1)})
		sim.StartAgent(cfg)
		time.Sleep(time.Second)
		c := simfleet.Must(sim, api.GetCommand, api.CommandRequest{ID: queued.ID})
		if c.State != api.Rejected || c.Result.Reason != "tier_too_low" || !c.NeverRan {
			t.Errorf("queued command is %s: %+v, want rejected with tier_too_low", c.State, c.Result)
		}
		if _, err := simfleet.Call(sim, api.SendCommand, deployRequest("web-1")); !errors.Is(err, api.TierTooLow) {
			t.Errorf("SendCommand() = %v, want tier_too_low", err)
		}
		sim.ExpectConfigApplied("web-1")
		sim.SetSettings("web-1", api.Settings{})
		time.Sleep(time.Second)
		sim.ExpectConfigApplied("web-1")
		if c := simfleet.Must(sim, api.SendCommand, deployRequest("web-1")); c.State != api.Failed {
			t.Errorf("deploy at the original tier is %s: %+v, want failed", c.State, c.Result)
		}
	})
}

// The log level and metrics interval change without a restart, and settings
// survive a restart while the server is down.
func TestSettingsApplyLiveAndPersist(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		cfg.Level = new(slog.LevelVar)
		running := sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		sim.SetSettings("web-1", api.Settings{LogLevel: api.LogDebug, MetricsIntervalS: 600})
		time.Sleep(15 * time.Second)
		sampledAt := sim.Node("web-1").Metrics.TakenAt
		time.Sleep(8 * time.Minute)
		if n := sim.Node("web-1"); !n.Metrics.TakenAt.Equal(sampledAt) || !n.Metrics.Current {
			t.Errorf("metrics sampled at %v and %v, want one current sample per 10 minutes",
				sampledAt, n.Metrics.TakenAt)
		}
		if got := cfg.Level.Level(); got != slog.LevelDebug {
			t.Errorf("log level = %v, want DEBUG", got)
		}
		running.Stop()
		sim.StopServer()
		cfg.Level = new(slog.LevelVar)
		sim.StartAgent(cfg)
		if got := cfg.Level.Level(); got != slog.LevelDebug {
			t.Errorf("log level after restart = %v, want DEBUG", got)
		}
		sim.StartServer()
		sim.SetSettings("web-1", api.Settings{})
		time.Sleep(time.Minute)
		n := sim.Node("web-1")
		if time.Since(n.Metrics.TakenAt) > 41*time.Second || cfg.Level.Level() != slog.LevelInfo {
			t.Errorf("metrics age = %v, log level = %v; want the defaults restored",
				time.Since(n.Metrics.TakenAt), cfg.Level.Level())
		}
	})
}

// Commands wait until a pending config is fetched, because it may forbid them.
func TestBadConfigResponses(t *testing.T) {
	testBadResponses(t, api.GetConfig, agent.Config{}, func(fx *faultFixture) faultHooks {
		var c api.SendCommandResponse
		interval := 60
		return faultHooks{
			trigger: func() {
				interval++ // forces a config fetch
				fx.SetSettings("web-1", api.Settings{MetricsIntervalS: interval})
				c = fx.SendCommand("web-1")
			},
			during: func(t *testing.T, bad faultnet.BadResponse) {
				if state := fx.Command(c.ID).State; state != api.Queued {
					t.Errorf("%s: command state = %s, want queued", bad.Name, state)
				}
			},
			recovered: func() error {
				if state := fx.Command(c.ID).State; !state.Terminal() {
					return fmt.Errorf("command is still %s", state)
				}
				fx.ExpectConfigApplied("web-1")
				return nil
			},
		}
	})
}

// envelopeTamperer records and optionally replaces the signed envelopes that
// one endpoint returns.
type envelopeTamperer struct {
	path string // endpoint path (default: the config endpoint)

	mu    sync.Mutex
	seen  []api.Envelope
	forge func(api.Envelope) api.Envelope // nil leaves envelopes unchanged
}

func (et *envelopeTamperer) setForge(forge func(api.Envelope) api.Envelope) {
	et.mu.Lock()
	defer et.mu.Unlock()
	et.forge = forge
}

// last returns the most recent envelope that the server sent.
func (et *envelopeTamperer) last() api.Envelope {
	et.mu.Lock()
	defer et.mu.Unlock()
	return et.seen[len(et.seen)-1]
}

func (et *envelopeTamperer) wrap(next http.RoundTripper) http.RoundTripper {
	return tamperTransport{et, next}
}

type tamperTransport struct {
	*envelopeTamperer
	http.RoundTripper
}

func (tt tamperTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := tt.RoundTripper.RoundTrip(r)
	if err != nil || r.URL.Path != cmp.Or(tt.path, api.GetConfig.Path) {
		return resp, err
	}
	defer resp.Body.Close()
	var e api.Envelope
	if err := json.NewDecoder(resp.Body).Decode(&e); err != nil {
		return nil, err
	}
	tt.mu.Lock()
	defer tt.mu.Unlock()
	if tt.seen = append(tt.seen, e); tt.forge != nil {
		e = tt.forge(e)
	}
	data, err := json.Marshal(e)
	resp.Body, resp.ContentLength = io.NopCloser(bytes.NewReader(data)), int64(len(data))
	resp.Header.Del("Content-Length")
	return resp, err
}

// An attacker on the network path can withhold a config but cannot substitute a
// modified one, an old one or another node's.
func TestForgedConfigIsRejected(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		cfg, _ := sim.Join("web-1", agent.Config{})
		otherCfg, _ := sim.Join("web-2", agent.Config{})
		tamperer, otherTamperer := &envelopeTamperer{}, &envelopeTamperer{}
		cfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper {
			return tamperer.wrap(sim.Contract.Wrap(next))
		}
		otherCfg.WrapTransport = func(next http.RoundTripper) http.RoundTripper {
			return otherTamperer.wrap(sim.Contract.Wrap(next))
		}
		sim.SetSettings("web-2", api.Settings{Tier: new(0)})
		sim.SetSettings("web-1", api.Settings{Tier: new(0)})
		sim.StartAgent(otherCfg)
		running := sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		stale, otherNode := tamperer.last(), otherTamperer.last()
		sim.SetSettings("web-1", api.Settings{})
		time.Sleep(time.Minute)

		for label, forge := range map[string]func(api.Envelope) api.Envelope{
			"modified tier": func(e api.Envelope) api.Envelope {
				e.Data = `{"digest": "forged", "tier": 0}`
				return e
			},
			"replayed": func(api.Envelope) api.Envelope { return stale },
			"replayed with current seq": func(e api.Envelope) api.Envelope {
				forged := stale
				forged.Seq = e.Seq
				return forged
			},
			"wrong node": func(api.Envelope) api.Envelope { return otherNode },
			"empty":      func(api.Envelope) api.Envelope { return api.Envelope{} },
		} {
			before := sim.CountEvents("agent_config_refused")
			tamperer.setForge(forge)
			running.Stop()
			time.Sleep(time.Minute)
			running = sim.StartAgent(cfg) // fetches the config at startup
			time.Sleep(time.Minute)
			if c := simfleet.Must(sim, api.SendCommand, deployRequest("web-1")); c.State != api.Failed {
				t.Errorf("%s: agent applied the forged config: deploy is %s, %+v", label, c.State, c.Result)
			}
			if reported := sim.CountEvents("agent_config_refused") - before; reported != 1 {
				t.Errorf("%s: got %d rejection events, want 1", label, reported)
			}
		}
		tamperer.setForge(nil)
		sim.SetSettings("web-1", api.Settings{Tier: new(1)})
		time.Sleep(time.Second)
		if seen := tamperer.last(); !strings.Contains(seen.Data, `"tier":1`) {
			t.Errorf("last fetched config = %s, want tier 1", seen.Data)
		}
	})
}

// The agent applies the config of a server restored from an older backup, even
// if that server's clock is behind.
func TestAgentAcceptsConfigFromRestoredServer(t *testing.T) {
	t.Parallel()
	for name, skew := range map[string]time.Duration{
		"correct clock": 0, "clock behind": -api.CertificateBackdate + time.Minute,
	} {
		t.Run(name, func(t *testing.T) {
			simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
				cfg, _ := sim.Join("web-1", agent.Config{})
				sim.StopServer()
				backup := durabletest.Copy(t, sim.DataDir)
				sim.StartServer()
				sim.StartAgent(cfg)
				time.Sleep(time.Minute)
				sim.SetSettings("web-1", api.Settings{Tier: new(0)})
				time.Sleep(time.Second)
				sim.StopServer()
				sim.DataDir = backup
				sim.ClockOffset.Add(int64(skew))
				sim.StartServer()
				time.Sleep(time.Minute)
				if c := simfleet.Must(sim, api.SendCommand, deployRequest("web-1")); c.State != api.Failed {
					t.Errorf("agent kept the tier set after the backup: deploy is %s, %+v", c.State, c.Result)
				}
			})
		})
	}
}

// movableServer is a fleet whose server is reachable only at addr.
type movableServer struct {
	*simfleet.Fleet
	mu   sync.Mutex
	addr string
}

// moveTo restarts the server at a new address. An empty one is unreachable.
func (s *movableServer) moveTo(to string) {
	s.StopServer()
	s.mu.Lock()
	s.addr = to
	s.mu.Unlock()
	s.StartServer()
}

func (s *movableServer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	s.mu.Lock()
	addr := s.addr
	s.mu.Unlock()
	if address != addr {
		return nil, &net.OpError{Op: "dial", Net: network, Err: errors.New("connection refused")}
	}
	return s.DialFromAgent(ctx, network, address)
}

// The agent follows the server to an address announced in the settings. It
// stays with a working address, skips wrong ones and can always fall back to
// the address it joined with.
func TestAgentFailsOverToNewServerAddress(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim := &movableServer{Fleet: simfleet.New(t), addr: "server:443"}
		sim.StartServer()
		cfg, _ := sim.Join("web-1", agent.Config{})
		cfg.Dial = sim.dial
		running := sim.StartAgent(cfg)
		expectConnected := func(label, wantURL string) {
			t.Helper()
			time.Sleep(2 * time.Minute)
			if n := sim.Node("web-1"); n.Presence != api.Online {
				t.Errorf("%s: presence = %s, want online", label, n.Presence)
			}
			sim.ExpectTransport("web-1", label, "stream", "")
			if status, err := agent.ReadStatus(cfg); err != nil || status.Server != wantURL {
				t.Errorf("%s: server URL = %s (error: %v), want %s", label, status.Server, err, wantURL)
			}
		}
		expectConnected("initially", "https://server")
		simfleet.Must(sim.Fleet, api.PutSettings, api.PutSettingsRequest{
			Settings: api.Settings{Servers: []string{"https://wrong", "https://new:8443"}},
		})
		expectConnected("alternatives announced", "https://server")
		sim.moveTo("new:8443")
		expectConnected("moved", "https://new:8443")

		running.Stop()
		time.Sleep(time.Minute)
		running = sim.StartAgent(cfg)
		time.Sleep(time.Second)
		if n := sim.Node("web-1"); time.Since(*n.LastSeenAt) > 2*time.Second {
			t.Errorf("restarted agent did not try the last working address first: last seen %v ago",
				time.Since(*n.LastSeenAt))
		}
		simfleet.Must(sim.Fleet, api.PutSettings, api.PutSettingsRequest{
			Settings: api.Settings{Servers: []string{"https://wrong"}},
		})
		expectConnected("only a wrong address announced", "https://new:8443")
		sim.moveTo("")
		time.Sleep(time.Hour)
		sim.moveTo("new:8443")
		expectConnected("after a one-hour outage", "https://new:8443")
		sim.moveTo("server:443")
		expectConnected("moved back to the join address", "https://server")

		running.Stop()
		sim.moveTo("new:8443")
		if _, err := agent.Leave(t.Context(), cfg, false); err == nil {
			t.Error("Leave() succeeded although the server is unreachable")
		}
		sim.moveTo("server:443")
		if _, err := agent.Leave(t.Context(), cfg, false); err != nil {
			t.Errorf("Leave() = %v", err)
		}
	})
}

func TestUnapprovedAgentFailsOver(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim := &movableServer{Fleet: simfleet.New(t), addr: "server:443"}
		sim.StartServer()
		cfg, joined := sim.JoinWithToken(api.CreateJoinTokenRequest{Name: "web-1"}, agent.Config{})
		cfg.Dial = sim.dial
		sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		simfleet.Must(sim.Fleet, api.PutSettings, api.PutSettingsRequest{
			Settings: api.Settings{Servers: []string{"https://new:8443"}},
		})
		time.Sleep(time.Minute)
		sim.moveTo("new:8443")
		time.Sleep(2 * time.Minute)
		if n := sim.Node("web-1"); n.Presence != api.Online || n.Status != api.StatusAwaitingApproval {
			t.Errorf("node is %s and %s, want online and awaiting approval", n.Presence, n.Status)
		}
		simfleet.Must(sim.Fleet, api.ApproveNode, api.ApproveNodeRequest{Node: "web-1", Code: joined.ApprovalCode})
		sim.ExpectAck("web-1", "approved", time.Second)
	})
}
