package e2e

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
	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
	"github.com/beckon-fleet/beckon/e2e/harness/mitmproxy"
)

// company is a network that lets its machines out by a gate alone.
type company struct {
	*world
	gate *connectproxy.Gate
	node agent.Config
}

// newCompany has a node join from there. Where answer is not nil, the gate opens TLS
// and has every call answered by it.
func newCompany(t *testing.T, rules connectproxy.Rules, answer faultnet.Answer, as func(*http.Server)) *company {
	t.Helper()
	c := &company{world: newWorld(t), gate: &connectproxy.Gate{}}
	c.docker = newDocker(t)
	c.up()
	c.node = agent.Config{
		StateDir: filepath.Join(t.TempDir(), "agent"), WrapTransport: c.contract.Wrap, Log: c.log, DisableLocalAPI: true, Proxy: "http://px:3128",
	}
	if answer != nil {
		inside := memnet.New()
		o := mitmproxy.New(t, inside, c.dialAgents, as)
		o.Way.BreakAll(answer)
		c.gate.Out, c.node.ProxyCA = inside.Dial, o.CA
		c.node.WrapTransport = nil // what a proxy makes of an answer is not ours to promise
	}
	c.gate.Set(rules)
	c.node = c.stand(c.node, c.gate)
	token := must(c.world, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "web-1", AutoApprove: true, AllowSigned: answer != nil})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	if _, err := agent.Join(ctx, c.node, agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}); err != nil {
		t.Fatal(err)
	}
	c.run(c.node)
	return c
}

// stand puts a gate at px:3128, past which nothing leads out.
func (w *world) stand(cfg agent.Config, g *connectproxy.Gate) agent.Config {
	if g.Out == nil {
		g.Out = w.dialAgents
	}
	near := memnet.New()
	far := &http.Server{Handler: g}
	go far.Serve(near)
	w.t.Cleanup(func() {
		far.Close()
		g.Cut()
	})
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		switch {
		case network == "unix":
			return w.dialAgents(ctx, network, address)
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
	c.t.Helper()
	asked := time.Now()
	c.rollOut(app, app+":1")
	time.Sleep(settled)
	c.logs(when, app, most)
	stopped := time.Now()
	must(c.world, api.StopApp, api.ChangeAppRequest{App: app})
	time.Sleep(most)
	c.ran(when, app+":1", asked.Add(most), stopped.Add(most))
}

// logs wants to read within a time what an app wrote at its start.
func (c *company) logs(when, app string, most time.Duration) {
	c.t.Helper()
	reader := c.follow(app + "/logs")
	defer reader.leave()
	time.Sleep(most)
	reader.expect(when+", the log", 1, 1)
}

// ran wants an image to have been run once, and stopped once, each until a moment.
func (c *company) ran(when, image string, start, stop time.Time) {
	c.t.Helper()
	one := c.docker.only(c.t, image)
	if len(one.starts) != 1 || one.starts[0].After(start) || len(one.stops) != 1 || one.stops[0].After(stop) {
		c.t.Errorf("%s: %s was started at %v and stopped at %v; want that once, until %v and %v", when, image, one.starts, one.stops, start, stop)
	}
}

// offline is how often the node was taken for that.
func (c *company) offline() int {
	c.t.Helper()
	return strings.Count(strings.Join(c.events(""), " "), "node_offline")
}

// habits is what proxies do to what passes, by the names that PROXIES.md has for it.
var habits = map[string]struct {
	rules  connectproxy.Rules
	answer faultnet.Answer // to every call, where TLS is opened
	as     func(*http.Server)
	most   time.Duration // until the node has a command; a second unless said
}{
	"cuts connections after 20 s":                         {rules: connectproxy.Rules{Life: 20 * time.Second}, most: 6 * time.Second},
	"cuts connections after 60 s":                         {rules: connectproxy.Rules{Life: time.Minute}, most: 6 * time.Second},
	"cuts connections that are idle for 30 s":             {rules: connectproxy.Rules{Idle: 30 * time.Second}},
	"holds answers until they are whole":                  {answer: faultnet.Whole},
	"holds the last piece of an answer":                   {answer: faultnet.HoldLast},
	"packs answers though nobody asked for it":            {answer: faultnet.Pack},
	"has answers come unpacked":                           {answer: faultnet.Unpack},
	"has a page of its own for failures, with status 200": {answer: faultnet.Polite},
	"drops requests over 100 KB":                          {answer: faultnet.Small(100_000)},
	"speaks HTTP/1.1 only":                                {answer: faultnet.Unpack, as: oldHTTP},
}

func oldHTTP(s *http.Server) {
	s.Protocols = new(http.Protocols)
	s.Protocols.SetHTTP1(true)
}

// Whatever a proxy does to what passes, a node behind it stays online, says how it is
// woken, and gets its work as soon as that allows.
func TestProxiesThatMeddle(t *testing.T) {
	t.Parallel()
	seen := inPROXIES(t, "habits", habits)
	for name, c := range habits {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newCompany(t, c.rules, c.answer, c.as)
				time.Sleep(time.Minute)
				for _, app := range []string{"one", "two"} {
					w.rung("web-1", name, seen[name].rung, seen[name].says)
					w.works(name, app, cmp.Or(c.most, time.Second))
					time.Sleep(47 * time.Second)
				}
				if n := w.offline(); n > 0 {
					t.Errorf("the node was taken for offline %d times", n)
				}
			})
		})
	}
}

// outages is how proxies let nothing through any more, named as above.
var outages = map[string]connectproxy.Rules{
	"wants another password":            {User: "node:new"},
	"forbids the address":               {Shut: true},
	"does not answer":                   {Dark: -1},
	"goes dark in the TLS handshake":    {Dark: 100},
	"goes dark after the first answers": {Dark: 4000},
	"asks for NTLM":                     {NTLM: true},
	"opens TLS from now on":             {Opens: true},
}

// opened is a way on which a proxy opens TLS, whose CA nobody was told of.
func opened(t testing.TB, to connectproxy.Way) connectproxy.Way {
	inside := memnet.New()
	mitmproxy.New(t, inside, to)
	return inside.Dial
}

// A proxy that lets nothing through for a while costs that while: it is not stormed,
// a command of that time runs once, and the node says what was wrong.
func TestProxiesThatFail(t *testing.T) {
	t.Parallel()
	seen := inPROXIES(t, "outages", outages)
	for name, rules := range outages {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newCompany(t, connectproxy.Rules{}, nil, nil)
				w.rollOut("old", "old:1")
				time.Sleep(time.Minute)
				if rules.Opens {
					w.gate.Opened = opened(t, w.dialAgents)
				}
				w.gate.Set(rules)
				w.gate.Darken()
				began := time.Now()
				sent := []string{
					w.rollOut("new", "new:1").CommandID, must(w.world, api.StopApp, api.ChangeAppRequest{App: "old"}).Items[0].ID,
				}
				reader := w.follow("new/logs")
				time.Sleep(2 * time.Minute)
				if !seen[name].loose {
					reader.fails(name, "web-1 is o") // online, and silent; or offline
				}
				status, err := agent.ReadStatus(w.node)
				if err != nil || !strings.Contains(status.LastFailure, seen[name].says) {
					t.Errorf("it says %q, %v; want %q", status.LastFailure, err, seen[name].says)
				}
				if n := w.gate.Asked(began, time.Minute); n > 10 && !seen[name].loose { // an answer allows more
					t.Errorf("the proxy was asked %d times in a minute", n)
				}
				w.gate.Set(connectproxy.Rules{})
				time.Sleep(time.Minute)
				for _, id := range sent {
					if state := w.command(id).State; state != api.Succeeded {
						t.Errorf("a minute after it was mended a command is %s", state)
					}
					w.livedOnce(id)
				}
				must(w.world, api.StopApp, api.ChangeAppRequest{App: "new"})
				time.Sleep(api.HeartbeatInterval)
				w.ran(name, "old:1", began, time.Now())
				w.ran(name, "new:1", time.Now(), time.Now())
				if seen[name].loose {
					return // polls may have worked now and then, and the next stream is ten minutes away
				}
				time.Sleep(time.Minute)
				w.rung("web-1", "mended", "stream", "")
				w.works("mended", "next", time.Second)
				if n := w.offline(); n != seen[name].offline {
					t.Errorf("the node was taken for offline %d times, not %d", n, seen[name].offline)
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
			w.gate.Darken()
			w.ackedWithin("web-1", "forgotten", time.Minute)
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
		w.gate.Set(connectproxy.Rules{Shut: true})
		token := must(w.world, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "web-2", AutoApprove: true, AllowMachineReuse: true})
		cfg := w.node
		cfg.StateDir = filepath.Join(t.TempDir(), "second")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		by := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
		if _, err := agent.Join(ctx, cfg, by); err == nil || errors.Is(err, api.TokenUsed) {
			t.Errorf("a join that is forbidden ended with %v", err)
		}
		w.gate.Set(connectproxy.Rules{})
		if _, err := agent.Join(t.Context(), cfg, by); err != nil {
			t.Error(err)
		}
	})
}
