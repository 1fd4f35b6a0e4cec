package sim

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
	"github.com/beckon-fleet/beckon/e2e/harness/mitmproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// office is a network whose proxy opens TLS. Agents can be carried in and out.
type office struct {
	*simcluster.Cluster
	proxy  *mitmproxy.Proxy
	inside *memnet.Net

	mu    sync.Mutex
	out   bool
	conns []net.Conn // of agents
}

func newOffice(t *testing.T) *office {
	w := simcluster.New(t)
	w.StartServer()
	o := &office{Cluster: w, inside: memnet.New()}
	o.proxy = mitmproxy.New(t, o.inside, w.DialFromAgent)
	return o
}

func (o *office) dial(ctx context.Context, network, address string) (net.Conn, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	dial := o.inside.Dial
	if o.out {
		dial = o.DialFromAgent
	}
	c, err := dial(ctx, network, address)
	if err == nil {
		o.conns = append(o.conns, c)
	}
	return c, err
}

// carry takes the agents out of the office, or back in, which costs them their
// connections.
func (o *office) carry(out bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.out = out
	for _, c := range o.conns {
		c.Close()
	}
	o.conns = nil
}

// config is that of an agent in the office which trusts its proxy.
func (o *office) config() agent.Config {
	return agent.Config{
		DisableLocalAPI: true, // as in joinBy
		StateDir:        filepath.Join(o.T.TempDir(), "agent"), Dial: o.dial, WrapTransport: o.Contract.Wrap, Log: o.Log, ProxyCA: o.proxy.CA,
		Docker: "unix://" + filepath.Join(o.T.TempDir(), "no-engine.sock"),
	}
}

// enter joins a node from the office. The proxy must not have learned the token.
func (o *office) enter(cfg agent.Config) {
	o.T.Helper()
	token := simcluster.Must(o.Cluster, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "web-1", AutoApprove: true, AllowSigned: true})
	_, err := agent.Join(o.T.Context(), cfg, agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256})
	if err != nil {
		o.T.Fatal(err)
	}
	heard := o.proxy.Traffic()
	if !strings.Contains(heard, "/agent/v1/join") || strings.Contains(heard, token.Token) || strings.Contains(heard, "CERTIFICATE REQUEST") {
		o.T.Errorf("the proxy has read of the join:\n%s", heard)
	}
}

// Behind a proxy that opens TLS all works as ever, with signatures; and outside of
// it without.
func TestSignedThroughAProxy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOffice(t)
		cfg := o.config()
		cfg.Clock = func() time.Time { return time.Now().AddDate(-3, 0, 0) } // before the time of all certificates
		o.enter(cfg)
		p := o.StartAgent(cfg)
		time.Sleep(time.Minute)
		o.well("inside")
		if n := o.Node("web-1"); n.Proxy == nil || !strings.Contains(n.Proxy.Issuer, mitmproxy.Issuer) || len(n.Proxy.SHA256) != 64 {
			t.Errorf("the node shows the proxy as %+v", n.Proxy)
		}
		if s, err := agent.ReadStatus(cfg); err != nil || s.Proxy == nil || !strings.Contains(s.Proxy.Issuer, mitmproxy.Issuer) {
			t.Errorf("the agent's status shows the proxy as %+v, %v", s.Proxy, err)
		}
		for _, out := range []bool{true, false} {
			o.carry(out)
			time.Sleep(time.Minute)
			o.well(map[bool]string{true: "outside", false: "inside again"}[out])
			if n := o.Node("web-1"); (n.Proxy == nil) != out {
				t.Errorf("outside is %v, and the node shows the proxy as %+v", out, n.Proxy)
			}
		}
		p.Stop()
		o.StopServer()
		time.Sleep(30 * time.Hour) // past the end of the certificate, and of its key
		o.StartServer()
		o.StartAgent(cfg)
		time.Sleep(time.Minute)
		o.well("after a renewal")
	})
}

// well wants the node online, and woken at once for work.
func (o *office) well(where string) {
	o.T.Helper()
	if n := o.Node("web-1"); n.Presence != api.Online {
		o.T.Errorf("%s: the node is %s", where, n.Presence)
	}
	o.ExpectTransport("web-1", where, "stream", "")
	o.ExpectAck("web-1", where, 100*time.Millisecond)
}

// Who was not asked lets no proxy in: neither the machine's owner, nor an operator.
func TestProxyThatNobodyLetsIn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOffice(t)
		token := simcluster.Must(o.Cluster, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "web-1", AutoApprove: true})
		by := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
		cfg := o.config()
		other := mitmproxy.New(t, memnet.New(), o.DialFromAgent)
		for _, ca := range []string{"", other.CA} {
			cfg.ProxyCA = ca
			_, err := agent.Join(t.Context(), cfg, by)
			refused, ok := errors.AsType[*client.PinError](err)
			if !ok || refused.Issuer != mitmproxy.Issuer || !strings.Contains(err.Error(), string(refused.Presented)) ||
				!strings.Contains(err.Error(), "let it pass this address untouched") || !strings.Contains(err.Error(), "--proxy-ca") {
				t.Errorf("with --proxy-ca %q: %v", ca, err)
			}
		}
		if heard := o.proxy.Traffic(); heard != "" {
			t.Errorf("a proxy that is not trusted has heard:\n%s", heard)
		}
		cfg.ProxyCA = o.proxy.CA
		if _, err := agent.Join(t.Context(), cfg, by); !errors.Is(err, api.SigningNotAllowed) {
			t.Errorf("without an operator's word: %v", err)
		}
		simcluster.Must(o.Cluster, api.AllowSigned, api.AllowSignedRequest{Node: token.NodeID, Allow: true})
		if _, err := agent.Join(t.Context(), cfg, by); err != nil {
			t.Errorf("the token was spent by what was refused: %v", err)
		}
		o.StartAgent(cfg)
		time.Sleep(time.Minute)
		o.well("allowed")
		simcluster.Must(o.Cluster, api.AllowSigned, api.AllowSignedRequest{Node: "web-1", Allow: false})
		time.Sleep(time.Minute)
		if n := o.Node("web-1"); n.Presence != api.Offline || n.AllowSigned {
			t.Errorf("no longer allowed: the node is %s, allowed is %v", n.Presence, n.AllowSigned)
		}
	})
}
