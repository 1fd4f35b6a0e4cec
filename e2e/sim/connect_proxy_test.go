package sim

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/connectproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedocker"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
	"github.com/beckon-fleet/beckon/e2e/harness/proxyenv"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// proxiedFleet is a fleet whose agent can reach the server only through an
// HTTP CONNECT proxy.
type proxiedFleet struct {
	*simfleet.Fleet
	proxy *connectproxy.Proxy
	cfg   agent.Config
}

// newProxiedFleet joins and starts the node web-1 behind a proxy with the
// given quirk.
func newProxiedFleet(t *testing.T, quirk proxyenv.Quirk) *proxiedFleet {
	t.Helper()
	c := &proxiedFleet{Fleet: simfleet.New(t)}
	c.Docker = fakedocker.Start(t)
	c.StartServer()
	c.cfg = agent.Config{
		StateDir:        filepath.Join(t.TempDir(), "agent"),
		WrapTransport:   c.Contract.Wrap,
		Log:             c.Log,
		DisableLocalAPI: true,
		Proxy:           "http://px:3128",
	}
	c.proxy, c.cfg.ProxyCA = quirk.NewProxy(t, c.DialFromAgent)
	intercepted := c.cfg.ProxyCA != ""
	if intercepted {
		c.cfg.WrapTransport = nil // modified responses need not match the OpenAPI document
	}
	c.cfg = startConnectProxy(c.Fleet, c.cfg, c.proxy)
	token := simfleet.Must(c.Fleet, api.CreateJoinToken, api.CreateJoinTokenRequest{
		Name: "web-1", AutoApprove: true, AllowSigned: intercepted,
	})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	_, err := agent.Join(ctx, c.cfg, agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256})
	if err != nil {
		t.Fatal(err)
	}
	c.StartAgent(c.cfg)
	return c
}

// startConnectProxy serves proxy at px:3128 and returns a copy of cfg that can
// dial no other TCP address.
func startConnectProxy(sim *simfleet.Fleet, cfg agent.Config, proxy *connectproxy.Proxy) agent.Config {
	if proxy.Dial == nil {
		proxy.Dial = sim.DialFromAgent
	}
	listener := memnet.New()
	srv := &http.Server{Handler: proxy}
	go srv.Serve(listener)
	sim.T.Cleanup(func() {
		srv.Close()
		proxy.CloseTunnels()
	})
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		switch {
		case network == "unix":
			return sim.DialFromAgent(ctx, network, address)
		case address != "px:3128":
			err := net.UnknownNetworkError("firewall blocks " + address)
			return nil, &net.OpError{Op: "dial", Net: network, Err: err}
		}
		return listener.Dial(ctx, network, address)
	}
	return cfg
}

// deployTime is enough time for a deployment to be reported as running.
const deployTime = 15 * time.Second

// expectAppLifecycle deploys an app, reads its log and stops it. Each step must
// take effect exactly once and within timeout.
func (c *proxiedFleet) expectAppLifecycle(when, app string, timeout time.Duration) {
	c.T.Helper()
	deployed := time.Now()
	c.Deploy(app, app+":1")
	time.Sleep(deployTime)
	c.expectLogs(when, app, timeout)
	stopped := time.Now()
	simfleet.Must(c.Fleet, api.StopApp, api.ChangeAppRequest{App: app})
	time.Sleep(timeout)
	c.expectRanOnce(when, app+":1", deployed.Add(timeout), stopped.Add(timeout))
}

// expectLogs verifies that the app's first log line arrives within timeout.
func (c *proxiedFleet) expectLogs(when, app string, timeout time.Duration) {
	c.T.Helper()
	reader := followLogs(c.Fleet, app+"/logs")
	defer reader.close()
	time.Sleep(timeout)
	reader.expect(when+": logs", 1, 1)
}

// expectRanOnce verifies that the image's container was started and stopped
// exactly once, no later than the respective deadline.
func (c *proxiedFleet) expectRanOnce(when, image string, startBy, stopBy time.Time) {
	c.T.Helper()
	container := c.Docker.SoleContainer(c.T, image)
	if len(container.Starts) != 1 || container.Starts[0].After(startBy) ||
		len(container.Stops) != 1 || container.Stops[0].After(stopBy) {
		c.T.Errorf("%s: %s started at %v and stopped at %v, want once each, by %v and %v",
			when, image, container.Starts, container.Stops, startBy, stopBy)
	}
}

// offlineCount returns the number of times the node has gone offline.
func (c *proxiedFleet) offlineCount() int {
	c.T.Helper()
	return c.CountEvents("node_offline")
}

// Behind each proxy, the node stays online, reports the expected transport and
// receives commands promptly.
func TestAgentToleratesProxyQuirks(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	for name, quirk := range proxyenv.Quirks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				sim := newProxiedFleet(t, quirk)
				time.Sleep(time.Minute)
				for _, app := range []string{"one", "two"} {
					sim.ExpectTransport("web-1", name, quirk.Want.Transport, quirk.Want.Message)
					sim.expectAppLifecycle(name, app, cmp.Or(quirk.MaxLatency, time.Second))
					time.Sleep(47 * time.Second)
				}
				if n := sim.offlineCount(); n > 0 {
					t.Errorf("node went offline %d times, want 0", n)
				}
			})
		})
	}
}

// During a proxy outage the agent backs off and reports the cause. Commands
// queued in the meantime run exactly once afterward.
func TestAgentRecoversFromProxyOutages(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	for name, outage := range proxyenv.Outages {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				sim := newProxiedFleet(t, proxyenv.Quirk{})
				sim.Deploy("old", "old:1")
				time.Sleep(time.Minute)
				if outage.Rules.Intercept {
					sim.proxy.DialInterceptor = proxyenv.UntrustedInterceptor(t, sim.DialFromAgent)
				}
				sim.proxy.SetRules(outage.Rules)
				sim.proxy.BlackholeTunnels()
				start := time.Now()
				sent := []string{
					sim.Deploy("new", "new:1").CommandID,
					simfleet.Must(sim.Fleet, api.StopApp, api.ChangeAppRequest{App: "old"}).Items[0].ID,
				}
				reader := followLogs(sim.Fleet, "new/logs")
				time.Sleep(2 * time.Minute)
				if !outage.Want.Intermittent {
					reader.expectNote(name, "web-1 (has been offline|is online but sent no logs)")
				}
				status, err := agent.ReadStatus(sim.cfg)
				if err != nil || !strings.Contains(status.LastFailure, outage.Want.Message) {
					t.Errorf("last failure = %q (error: %v), want it to contain %q",
						status.LastFailure, err, outage.Want.Message)
				}
				// In an intermittent outage, each response resets the backoff.
				if n := sim.proxy.Requests(start, time.Minute); n > 10 && !outage.Want.Intermittent {
					t.Errorf("proxy received %d requests in a minute, want at most 10", n)
				}
				sim.proxy.SetRules(connectproxy.Rules{})
				time.Sleep(time.Minute)
				for _, id := range sent {
					if state := sim.Command(id).State; state != api.Succeeded {
						t.Errorf("command state after the outage = %s, want succeeded", state)
					}
					sim.ExpectLifecycleEvents(id)
				}
				simfleet.Must(sim.Fleet, api.StopApp, api.ChangeAppRequest{App: "new"})
				time.Sleep(api.HeartbeatInterval)
				sim.expectRanOnce(name, "old:1", start, time.Now())
				sim.expectRanOnce(name, "new:1", time.Now(), time.Now())
				if outage.Want.Intermittent {
					return // the agent may be long polling, and retries the stream only after ten minutes
				}
				time.Sleep(time.Minute)
				sim.ExpectTransport("web-1", "after recovery", "stream", "")
				sim.expectAppLifecycle("after recovery", "next", time.Second)
				if n := sim.offlineCount(); n != 1 {
					t.Errorf("node went offline %d times, want 1", n)
				}
			})
		})
	}
}

// The agent replaces silently dropped connections before it is marked offline.
func TestDroppedNATMappingKeepsNodeOnline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim := newProxiedFleet(t, proxyenv.Quirk{})
		for range 3 {
			time.Sleep(97 * time.Second)
			sim.proxy.BlackholeTunnels()
			sim.ExpectAck("web-1", "connections dropped", time.Minute)
		}
		if n := sim.offlineCount(); n > 0 {
			t.Errorf("node went offline %d times, want 0", n)
		}
	})
}

func TestDeniedJoinDoesNotConsumeToken(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim := newProxiedFleet(t, proxyenv.Quirk{})
		sim.proxy.SetRules(connectproxy.Rules{Deny: true})
		token := simfleet.Must(sim.Fleet, api.CreateJoinToken, api.CreateJoinTokenRequest{
			Name: "web-2", AutoApprove: true, AllowMachineReuse: true,
		})
		cfg := sim.cfg
		cfg.StateDir = filepath.Join(t.TempDir(), "second")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		opts := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
		if _, err := agent.Join(ctx, cfg, opts); err == nil || errors.Is(err, api.TokenUsed) {
			t.Errorf("Join() = %v, want a proxy error", err)
		}
		sim.proxy.SetRules(connectproxy.Rules{})
		if _, err := agent.Join(t.Context(), cfg, opts); err != nil {
			t.Error(err)
		}
	})
}
