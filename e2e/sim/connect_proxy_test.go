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

// company is a network that lets its machines out by a gate alone.
type company struct {
	*simcluster.Cluster
	gate *connectproxy.Proxy
	node agent.Config
}

// newCompany has a node join from there. Where answer is not nil, the gate opens TLS
// and has every call answered by it.
func newCompany(t *testing.T, rules connectproxy.Rules, answer faultnet.Handler, as func(*http.Server)) *company {
	t.Helper()
	c := &company{Cluster: simcluster.New(t), gate: &connectproxy.Proxy{}}
	c.Docker = fakedocker.Start(t)
	c.StartServer()
	c.node = agent.Config{
		StateDir: filepath.Join(t.TempDir(), "agent"), WrapTransport: c.Contract.Wrap, Log: c.Log, DisableLocalAPI: true, Proxy: "http://px:3128",
	}
	if answer != nil {
		inside := memnet.New()
		o := mitmproxy.New(t, inside, c.DialFromAgent, as)
		o.Faults.InjectAll(answer)
		c.gate.Dial, c.node.ProxyCA = inside.Dial, o.CA
		c.node.WrapTransport = nil // what a proxy makes of an answer is not ours to promise
	}
	c.gate.SetRules(rules)
	c.node = startConnectProxy(c.Cluster, c.node, c.gate)
	token := simcluster.Must(c.Cluster, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "web-1", AutoApprove: true, AllowSigned: answer != nil})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	if _, err := agent.Join(ctx, c.node, agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}); err != nil {
		t.Fatal(err)
	}
	c.StartAgent(c.node)
	return c
}

// startConnectProxy puts a gate at px:3128, past which nothing leads out.
func startConnectProxy(w *simcluster.Cluster, cfg agent.Config, g *connectproxy.Proxy) agent.Config {
	if g.Dial == nil {
		g.Dial = w.DialFromAgent
	}
	near := memnet.New()
	far := &http.Server{Handler: g}
	go far.Serve(near)
	w.T.Cleanup(func() {
		far.Close()
		g.CloseTunnels()
	})
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		switch {
		case network == "unix":
			return w.DialFromAgent(ctx, network, address)
		case address != "px:3128":
			return nil, &net.OpError{Op: "dial", Net: network, Err: net.UnknownNetworkError("a firewall drops " + address)}
		}
		return near.Dial(ctx, network, address)
	}
	return cfg
}

// settled is how long a deployment takes until it counts as running.
const settled = 15 * time.Second

// works has the node run an app, show its log and stop it: each within a time, and once.
func (c *company) works(when, app string, most time.Duration) {
	c.T.Helper()
	asked := time.Now()
	c.Deploy(app, app+":1")
	time.Sleep(settled)
	c.logs(when, app, most)
	stopped := time.Now()
	simcluster.Must(c.Cluster, api.StopApp, api.ChangeAppRequest{App: app})
	time.Sleep(most)
	c.ran(when, app+":1", asked.Add(most), stopped.Add(most))
}

// logs wants to read within a time what an app wrote at its start.
func (c *company) logs(when, app string, most time.Duration) {
	c.T.Helper()
	reader := followLogs(c.Cluster, app+"/logs")
	defer reader.leave()
	time.Sleep(most)
	reader.expect(when+", the log", 1, 1)
}

// ran wants an image to have been run once, and stopped once, each until a moment.
func (c *company) ran(when, image string, start, stop time.Time) {
	c.T.Helper()
	one := c.Docker.SoleContainer(c.T, image)
	if len(one.Starts) != 1 || one.Starts[0].After(start) || len(one.Stops) != 1 || one.Stops[0].After(stop) {
		c.T.Errorf("%s: %s was started at %v and stopped at %v; want that once, until %v and %v", when, image, one.Starts, one.Stops, start, stop)
	}
}

// offline is how often the node was taken for that.
func (c *company) offline() int {
	c.T.Helper()
	return strings.Count(strings.Join(c.Events(""), " "), "node_offline")
}

// Whatever a proxy does to what passes, a node behind it stays online, says how it is
// woken, and gets its work as soon as that allows.
func TestProxiesThatMeddle(t *testing.T) {
	t.Parallel()
	seen := proxyenv.Documented(t, "habits", proxyenv.Quirks)
	for name, c := range proxyenv.Quirks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newCompany(t, c.Rules, c.Handler, c.Configure)
				time.Sleep(time.Minute)
				for _, app := range []string{"one", "two"} {
					w.ExpectTransport("web-1", name, seen[name].Transport, seen[name].Message)
					w.works(name, app, cmp.Or(c.MaxLatency, time.Second))
					time.Sleep(47 * time.Second)
				}
				if n := w.offline(); n > 0 {
					t.Errorf("the node was taken for offline %d times", n)
				}
			})
		})
	}
}

// A proxy that lets nothing through for a while costs that while: it is not stormed,
// a command of that time runs once, and the node says what was wrong.
func TestProxiesThatFail(t *testing.T) {
	t.Parallel()
	seen := proxyenv.Documented(t, "outages", proxyenv.Outages)
	for name, rules := range proxyenv.Outages {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newCompany(t, connectproxy.Rules{}, nil, nil)
				w.Deploy("old", "old:1")
				time.Sleep(time.Minute)
				if rules.Intercept {
					w.gate.DialInterceptor = proxyenv.UntrustedInterceptor(t, w.DialFromAgent)
				}
				w.gate.SetRules(rules)
				w.gate.BlackholeTunnels()
				began := time.Now()
				sent := []string{
					w.Deploy("new", "new:1").CommandID, simcluster.Must(w.Cluster, api.StopApp, api.ChangeAppRequest{App: "old"}).Items[0].ID,
				}
				reader := followLogs(w.Cluster, "new/logs")
				time.Sleep(2 * time.Minute)
				if !seen[name].Intermittent {
					reader.fails(name, "web-1 is o") // online, and silent; or offline
				}
				status, err := agent.ReadStatus(w.node)
				if err != nil || !strings.Contains(status.LastFailure, seen[name].Message) {
					t.Errorf("it says %q, %v; want %q", status.LastFailure, err, seen[name].Message)
				}
				if n := w.gate.Requests(began, time.Minute); n > 10 && !seen[name].Intermittent { // an answer allows more
					t.Errorf("the proxy was asked %d times in a minute", n)
				}
				w.gate.SetRules(connectproxy.Rules{})
				time.Sleep(time.Minute)
				for _, id := range sent {
					if state := w.Command(id).State; state != api.Succeeded {
						t.Errorf("a minute after it was mended a command is %s", state)
					}
					w.ExpectLifecycleEvents(id)
				}
				simcluster.Must(w.Cluster, api.StopApp, api.ChangeAppRequest{App: "new"})
				time.Sleep(api.HeartbeatInterval)
				w.ran(name, "old:1", began, time.Now())
				w.ran(name, "new:1", time.Now(), time.Now())
				if seen[name].Intermittent {
					return // polls may have worked now and then, and the next stream is ten minutes away
				}
				time.Sleep(time.Minute)
				w.ExpectTransport("web-1", "mended", "stream", "")
				w.works("mended", "next", time.Second)
				if n := w.offline(); n != seen[name].OfflineCount {
					t.Errorf("the node was taken for offline %d times, not %d", n, seen[name].OfflineCount)
				}
			})
		})
	}
}

// Connections that a NAT forgets, or that a sleep has ended, cost nobody his presence.
func TestForgottenConnections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newCompany(t, connectproxy.Rules{}, nil, nil)
		for range 3 {
			time.Sleep(97 * time.Second)
			w.gate.BlackholeTunnels()
			w.ExpectAck("web-1", "forgotten", time.Minute)
		}
		if n := w.offline(); n > 0 {
			t.Errorf("the node was taken for offline %d times", n)
		}
	})
}

// Who must not get out joins nobody, and hears why; the token is as good as before.
func TestProxyThatForbids(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newCompany(t, connectproxy.Rules{}, nil, nil)
		w.gate.SetRules(connectproxy.Rules{Deny: true})
		token := simcluster.Must(w.Cluster, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "web-2", AutoApprove: true, AllowMachineReuse: true})
		cfg := w.node
		cfg.StateDir = filepath.Join(t.TempDir(), "second")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		by := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
		if _, err := agent.Join(ctx, cfg, by); err == nil || errors.Is(err, api.TokenUsed) {
			t.Errorf("a join that is forbidden ended with %v", err)
		}
		w.gate.SetRules(connectproxy.Rules{})
		if _, err := agent.Join(t.Context(), cfg, by); err != nil {
			t.Error(err)
		}
	})
}
