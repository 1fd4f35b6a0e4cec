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
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
	"github.com/beckon-fleet/beckon/e2e/harness/mitmproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/proxyenv"
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// proxiedCluster is a network that lets its machines out by a gate alone.
type proxiedCluster struct {
	*simcluster.Cluster
	proxy *connectproxy.Proxy
	cfg   agent.Config
}

// newProxiedCluster has a node join from there. Where answer is not nil, the gate opens TLS
// and has every call answered by it.
func newProxiedCluster(t *testing.T, rules connectproxy.Rules, handler faultnet.Handler, configure func(*http.Server)) *proxiedCluster {
	t.Helper()
	c := &proxiedCluster{Cluster: simcluster.New(t), proxy: &connectproxy.Proxy{}}
	c.Docker = fakedocker.Start(t)
	c.StartServer()
	c.cfg = agent.Config{
		StateDir: filepath.Join(t.TempDir(), "agent"), WrapTransport: c.Contract.Wrap, Log: c.Log, DisableLocalAPI: true, Proxy: "http://px:3128",
	}
	if handler != nil {
		listener := memnet.New()
		mitm := mitmproxy.New(t, listener, c.DialFromAgent, configure)
		mitm.Faults.InjectAll(handler)
		c.proxy.Dial, c.cfg.ProxyCA = listener.Dial, mitm.CA
		c.cfg.WrapTransport = nil // what a proxy makes of an answer is not ours to promise
	}
	c.proxy.SetRules(rules)
	c.cfg = startConnectProxy(c.Cluster, c.cfg, c.proxy)
	token := simcluster.Must(c.Cluster, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "web-1", AutoApprove: true, AllowSigned: handler != nil})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	if _, err := agent.Join(ctx, c.cfg, agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}); err != nil {
		t.Fatal(err)
	}
	c.StartAgent(c.cfg)
	return c
}

// startConnectProxy puts a gate at px:3128, past which nothing leads out.
func startConnectProxy(sc *simcluster.Cluster, cfg agent.Config, proxy *connectproxy.Proxy) agent.Config {
	if proxy.Dial == nil {
		proxy.Dial = sc.DialFromAgent
	}
	listener := memnet.New()
	srv := &http.Server{Handler: proxy}
	go srv.Serve(listener)
	sc.T.Cleanup(func() {
		srv.Close()
		proxy.CloseTunnels()
	})
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		switch {
		case network == "unix":
			return sc.DialFromAgent(ctx, network, address)
		case address != "px:3128":
			return nil, &net.OpError{Op: "dial", Net: network, Err: net.UnknownNetworkError("a firewall drops " + address)}
		}
		return listener.Dial(ctx, network, address)
	}
	return cfg
}

// minReady is how long a deployment takes until it counts as running.
const minReady = 15 * time.Second

// expectAppLifecycle has the node run an app, show its log and stop it: each within a time, and once.
func (c *proxiedCluster) expectAppLifecycle(when, app string, timeout time.Duration) {
	c.T.Helper()
	deployed := time.Now()
	c.Deploy(app, app+":1")
	time.Sleep(minReady)
	c.expectLogs(when, app, timeout)
	stopped := time.Now()
	simcluster.Must(c.Cluster, api.StopApp, api.ChangeAppRequest{App: app})
	time.Sleep(timeout)
	c.expectRanOnce(when, app+":1", deployed.Add(timeout), stopped.Add(timeout))
}

// expectLogs wants to read within a time what an app wrote at its start.
func (c *proxiedCluster) expectLogs(when, app string, timeout time.Duration) {
	c.T.Helper()
	reader := followLogs(c.Cluster, app+"/logs")
	defer reader.close()
	time.Sleep(timeout)
	reader.expect(when+", the log", 1, 1)
}

// expectRanOnce wants an image to have been run once, and stopped once, each until a moment.
func (c *proxiedCluster) expectRanOnce(when, image string, start, stop time.Time) {
	c.T.Helper()
	container := c.Docker.SoleContainer(c.T, image)
	if len(container.Starts) != 1 || container.Starts[0].After(start) || len(container.Stops) != 1 || container.Stops[0].After(stop) {
		c.T.Errorf("%s: %s was started at %v and stopped at %v; want that once, until %v and %v", when, image, container.Starts, container.Stops, start, stop)
	}
}

// offlineCount is how often the node was taken for that.
func (c *proxiedCluster) offlineCount() int {
	c.T.Helper()
	return strings.Count(strings.Join(c.Events(""), " "), "node_offline")
}

// Whatever a proxy does to what passes, a node behind it stays online, says how it is
// woken, and gets its work as soon as that allows.
func TestAgentToleratesProxyQuirks(t *testing.T) {
	t.Parallel()
	seen := proxyenv.Documented(t, "habits", proxyenv.Quirks)
	for name, c := range proxyenv.Quirks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				sc := newProxiedCluster(t, c.Rules, c.Handler, c.Configure)
				time.Sleep(time.Minute)
				for _, app := range []string{"one", "two"} {
					sc.ExpectTransport("web-1", name, seen[name].Transport, seen[name].Message)
					sc.expectAppLifecycle(name, app, cmp.Or(c.MaxLatency, time.Second))
					time.Sleep(47 * time.Second)
				}
				if n := sc.offlineCount(); n > 0 {
					t.Errorf("the node was taken for offline %d times", n)
				}
			})
		})
	}
}

// A proxy that lets nothing through for a while costs that while: it is not stormed,
// a command of that time runs once, and the node says what was wrong.
func TestAgentRecoversFromProxyOutages(t *testing.T) {
	t.Parallel()
	seen := proxyenv.Documented(t, "outages", proxyenv.Outages)
	for name, rules := range proxyenv.Outages {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				sc := newProxiedCluster(t, connectproxy.Rules{}, nil, nil)
				sc.Deploy("old", "old:1")
				time.Sleep(time.Minute)
				if rules.Intercept {
					sc.proxy.DialInterceptor = proxyenv.UntrustedInterceptor(t, sc.DialFromAgent)
				}
				sc.proxy.SetRules(rules)
				sc.proxy.BlackholeTunnels()
				start := time.Now()
				sent := []string{
					sc.Deploy("new", "new:1").CommandID, simcluster.Must(sc.Cluster, api.StopApp, api.ChangeAppRequest{App: "old"}).Items[0].ID,
				}
				reader := followLogs(sc.Cluster, "new/logs")
				time.Sleep(2 * time.Minute)
				if !seen[name].Intermittent {
					reader.expectNote(name, "web-1 is o") // online, and silent; or offline
				}
				status, err := agent.ReadStatus(sc.cfg)
				if err != nil || !strings.Contains(status.LastFailure, seen[name].Message) {
					t.Errorf("it says %q, %v; want %q", status.LastFailure, err, seen[name].Message)
				}
				if n := sc.proxy.Requests(start, time.Minute); n > 10 && !seen[name].Intermittent { // an answer allows more
					t.Errorf("the proxy was asked %d times in a minute", n)
				}
				sc.proxy.SetRules(connectproxy.Rules{})
				time.Sleep(time.Minute)
				for _, id := range sent {
					if state := sc.Command(id).State; state != api.Succeeded {
						t.Errorf("a minute after it was mended a command is %s", state)
					}
					sc.ExpectLifecycleEvents(id)
				}
				simcluster.Must(sc.Cluster, api.StopApp, api.ChangeAppRequest{App: "new"})
				time.Sleep(api.HeartbeatInterval)
				sc.expectRanOnce(name, "old:1", start, time.Now())
				sc.expectRanOnce(name, "new:1", time.Now(), time.Now())
				if seen[name].Intermittent {
					return // polls may have worked now and then, and the next stream is ten minutes away
				}
				time.Sleep(time.Minute)
				sc.ExpectTransport("web-1", "mended", "stream", "")
				sc.expectAppLifecycle("mended", "next", time.Second)
				if n := sc.offlineCount(); n != seen[name].OfflineCount {
					t.Errorf("the node was taken for offline %d times, not %d", n, seen[name].OfflineCount)
				}
			})
		})
	}
}

// Connections that a NAT forgets, or that a sleep has ended, cost nobody his presence.
func TestDroppedNATMappingKeepsNodeOnline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := newProxiedCluster(t, connectproxy.Rules{}, nil, nil)
		for range 3 {
			time.Sleep(97 * time.Second)
			sc.proxy.BlackholeTunnels()
			sc.ExpectAck("web-1", "forgotten", time.Minute)
		}
		if n := sc.offlineCount(); n > 0 {
			t.Errorf("the node was taken for offline %d times", n)
		}
	})
}

// Who must not get out joins nobody, and hears why; the token is as good as before.
func TestDeniedJoinDoesNotConsumeToken(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := newProxiedCluster(t, connectproxy.Rules{}, nil, nil)
		sc.proxy.SetRules(connectproxy.Rules{Deny: true})
		token := simcluster.Must(sc.Cluster, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "web-2", AutoApprove: true, AllowMachineReuse: true})
		cfg := sc.cfg
		cfg.StateDir = filepath.Join(t.TempDir(), "second")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		opts := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
		if _, err := agent.Join(ctx, cfg, opts); err == nil || errors.Is(err, api.TokenUsed) {
			t.Errorf("a join that is forbidden ended with %v", err)
		}
		sc.proxy.SetRules(connectproxy.Rules{})
		if _, err := agent.Join(t.Context(), cfg, opts); err != nil {
			t.Error(err)
		}
	})
}
