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

// interceptedCluster is a network whose proxy opens TLS. Agents can be carried in and out.
type interceptedCluster struct {
	*simcluster.Cluster
	proxy         *mitmproxy.Proxy
	proxyListener *memnet.Net

	mu     sync.Mutex
	bypass bool
	conns  []net.Conn // of agents
}

func newInterceptedCluster(t *testing.T) *interceptedCluster {
	base := simcluster.New(t)
	base.StartServer()
	sc := &interceptedCluster{Cluster: base, proxyListener: memnet.New()}
	sc.proxy = mitmproxy.New(t, sc.proxyListener, base.DialFromAgent)
	return sc
}

func (sc *interceptedCluster) dial(ctx context.Context, network, address string) (net.Conn, error) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	dial := sc.proxyListener.Dial
	if sc.bypass {
		dial = sc.DialFromAgent
	}
	c, err := dial(ctx, network, address)
	if err == nil {
		sc.conns = append(sc.conns, c)
	}
	return c, err
}

// setBypass takes the agents out of the office, or back in, which costs them their
// connections.
func (sc *interceptedCluster) setBypass(bypass bool) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	sc.bypass = bypass
	for _, c := range sc.conns {
		c.Close()
	}
	sc.conns = nil
}

// agentConfig is that of an agent in the office which trusts its proxy.
func (sc *interceptedCluster) agentConfig() agent.Config {
	return agent.Config{
		DisableLocalAPI: true, // as in joinBy
		StateDir:        filepath.Join(sc.T.TempDir(), "agent"), Dial: sc.dial, WrapTransport: sc.Contract.Wrap, Log: sc.Log, ProxyCA: sc.proxy.CA,
		Docker: "unix://" + filepath.Join(sc.T.TempDir(), "no-engine.sock"),
	}
}

// joinSigned joins a node from the office. The proxy must not have learned the token.
func (sc *interceptedCluster) joinSigned(cfg agent.Config) {
	sc.T.Helper()
	token := simcluster.Must(sc.Cluster, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "web-1", AutoApprove: true, AllowSigned: true})
	_, err := agent.Join(sc.T.Context(), cfg, agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256})
	if err != nil {
		sc.T.Fatal(err)
	}
	traffic := sc.proxy.Traffic()
	if !strings.Contains(traffic, "/agent/v1/join") || strings.Contains(traffic, token.Token) || strings.Contains(traffic, "CERTIFICATE REQUEST") {
		sc.T.Errorf("the proxy has read of the join:\n%s", traffic)
	}
}

// Behind a proxy that opens TLS all works as ever, with signatures; and outside of
// it without.
func TestSignedModeThroughInterceptingProxy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := newInterceptedCluster(t)
		cfg := sc.agentConfig()
		cfg.Clock = func() time.Time { return time.Now().AddDate(-3, 0, 0) } // before the time of all certificates
		sc.joinSigned(cfg)
		p := sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		sc.expectHealthy("inside")
		if n := sc.Node("web-1"); n.Proxy == nil || !strings.Contains(n.Proxy.Issuer, mitmproxy.Issuer) || len(n.Proxy.SHA256) != 64 {
			t.Errorf("the node shows the proxy as %+v", n.Proxy)
		}
		if s, err := agent.ReadStatus(cfg); err != nil || s.Proxy == nil || !strings.Contains(s.Proxy.Issuer, mitmproxy.Issuer) {
			t.Errorf("the agent's status shows the proxy as %+v, %v", s.Proxy, err)
		}
		for _, bypass := range []bool{true, false} {
			sc.setBypass(bypass)
			time.Sleep(time.Minute)
			sc.expectHealthy(map[bool]string{true: "outside", false: "inside again"}[bypass])
			if n := sc.Node("web-1"); (n.Proxy == nil) != bypass {
				t.Errorf("outside is %v, and the node shows the proxy as %+v", bypass, n.Proxy)
			}
		}
		p.Stop()
		sc.StopServer()
		time.Sleep(30 * time.Hour) // past the end of the certificate, and of its key
		sc.StartServer()
		sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		sc.expectHealthy("after a renewal")
	})
}

// expectHealthy wants the node online, and woken at once for work.
func (sc *interceptedCluster) expectHealthy(when string) {
	sc.T.Helper()
	if n := sc.Node("web-1"); n.Presence != api.Online {
		sc.T.Errorf("%s: the node is %s", when, n.Presence)
	}
	sc.ExpectTransport("web-1", when, "stream", "")
	sc.ExpectAck("web-1", when, 100*time.Millisecond)
}

// Who was not asked lets no proxy in: neither the machine's owner, nor an operator.
func TestSignedModeRequiresAgentAndOperatorOptIn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := newInterceptedCluster(t)
		token := simcluster.Must(sc.Cluster, api.CreateJoinToken, api.CreateJoinTokenRequest{Name: "web-1", AutoApprove: true})
		opts := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
		cfg := sc.agentConfig()
		other := mitmproxy.New(t, memnet.New(), sc.DialFromAgent)
		for _, ca := range []string{"", other.CA} {
			cfg.ProxyCA = ca
			_, err := agent.Join(t.Context(), cfg, opts)
			pinErr, ok := errors.AsType[*client.PinError](err)
			if !ok || pinErr.Issuer != mitmproxy.Issuer || !strings.Contains(err.Error(), string(pinErr.Presented)) ||
				!strings.Contains(err.Error(), "let it pass this address untouched") || !strings.Contains(err.Error(), "--proxy-ca") {
				t.Errorf("with --proxy-ca %q: %v", ca, err)
			}
		}
		if traffic := sc.proxy.Traffic(); traffic != "" {
			t.Errorf("a proxy that is not trusted has heard:\n%s", traffic)
		}
		cfg.ProxyCA = sc.proxy.CA
		if _, err := agent.Join(t.Context(), cfg, opts); !errors.Is(err, api.SigningNotAllowed) {
			t.Errorf("without an operator's word: %v", err)
		}
		simcluster.Must(sc.Cluster, api.AllowSigned, api.AllowSignedRequest{Node: token.NodeID, Allow: true})
		if _, err := agent.Join(t.Context(), cfg, opts); err != nil {
			t.Errorf("the token was spent by what was refused: %v", err)
		}
		sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		sc.expectHealthy("allowed")
		simcluster.Must(sc.Cluster, api.AllowSigned, api.AllowSignedRequest{Node: "web-1", Allow: false})
		time.Sleep(time.Minute)
		if n := sc.Node("web-1"); n.Presence != api.Offline || n.AllowSigned {
			t.Errorf("no longer allowed: the node is %s, allowed is %v", n.Presence, n.AllowSigned)
		}
	})
}
