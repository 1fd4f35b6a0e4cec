package sim

import (
	"context"
	"errors"
	"fmt"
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

// interceptedCluster is a cluster whose agents connect through a
// TLS-intercepting proxy unless bypass is set.
type interceptedCluster struct {
	*simcluster.Cluster
	proxy         *mitmproxy.Proxy
	proxyListener *memnet.Net

	mu     sync.Mutex
	bypass bool
	conns  []net.Conn // dialed by agents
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

// setBypassProxy switches between direct and proxied connections. It closes the
// existing ones, as a change of network would.
func (sc *interceptedCluster) setBypassProxy(bypass bool) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	sc.bypass = bypass
	for _, c := range sc.conns {
		c.Close()
	}
	sc.conns = nil
}

// agentConfig returns the configuration of an agent that trusts the proxy's CA.
func (sc *interceptedCluster) agentConfig() agent.Config {
	return agent.Config{
		DisableLocalAPI: true, // a real socket would stop the fake clock
		StateDir:        filepath.Join(sc.T.TempDir(), "agent"),
		Dial:            sc.dial,
		WrapTransport:   sc.Contract.Wrap,
		Log:             sc.Log,
		ProxyCA:         sc.proxy.CA,
		Docker:          "unix://" + filepath.Join(sc.T.TempDir(), "no-engine.sock"),
	}
}

// joinSigned joins web-1 through the proxy and verifies that the proxy could
// read neither the token nor the CSR.
func (sc *interceptedCluster) joinSigned(cfg agent.Config) {
	sc.T.Helper()
	token := simcluster.Must(sc.Cluster, api.CreateJoinToken, api.CreateJoinTokenRequest{
		Name: "web-1", AutoApprove: true, AllowSigned: true,
	})
	opts := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
	_, err := agent.Join(sc.T.Context(), cfg, opts)
	if err != nil {
		sc.T.Fatal(err)
	}
	traffic := sc.proxy.Traffic()
	if !strings.Contains(traffic, "/agent/v1/join") || strings.Contains(traffic, token.Token) ||
		strings.Contains(traffic, "CERTIFICATE REQUEST") {
		sc.T.Errorf("want a sealed join request, but the proxy recorded:\n%s", traffic)
	}
}

// The agent authenticates by signing its requests (signed mode) behind the
// proxy, and with mutual TLS on a direct connection.
func TestSignedModeThroughInterceptingProxy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := newInterceptedCluster(t)
		cfg := sc.agentConfig()
		cfg.Clock = func() time.Time { return time.Now().AddDate(-3, 0, 0) } // before any certificate is valid
		sc.joinSigned(cfg)
		running := sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		sc.expectHealthy("proxied")
		n := sc.Node("web-1")
		if n.Proxy == nil || !strings.Contains(n.Proxy.Issuer, mitmproxy.Issuer) || len(n.Proxy.SHA256) != 64 {
			t.Errorf("Node.Proxy = %+v, want the proxy's issuer and fingerprint", n.Proxy)
		}
		s, err := agent.ReadStatus(cfg)
		if err != nil || s.Proxy == nil || !strings.Contains(s.Proxy.Issuer, mitmproxy.Issuer) {
			t.Errorf("Status.Proxy = %+v (error: %v), want the proxy's issuer", s.Proxy, err)
		}
		for _, bypass := range []bool{true, false} {
			sc.setBypassProxy(bypass)
			time.Sleep(time.Minute)
			sc.expectHealthy(fmt.Sprint("bypass=", bypass))
			if n := sc.Node("web-1"); (n.Proxy == nil) != bypass {
				t.Errorf("bypass=%v: Node.Proxy = %+v, want it set only behind the proxy", bypass, n.Proxy)
			}
		}
		running.Stop()
		sc.StopServer()
		time.Sleep(30 * time.Hour) // the node's certificate expires
		sc.StartServer()
		sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		sc.expectHealthy("after a renewal")
	})
}

// expectHealthy verifies that the node is online and streaming, and acks
// promptly.
func (sc *interceptedCluster) expectHealthy(when string) {
	sc.T.Helper()
	if n := sc.Node("web-1"); n.Presence != api.Online {
		sc.T.Errorf("%s: presence = %s, want online", when, n.Presence)
	}
	sc.ExpectTransport("web-1", when, "stream", "")
	sc.ExpectAck("web-1", when, 100*time.Millisecond)
}

func TestSignedModeRequiresAgentAndOperatorOptIn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sc := newInterceptedCluster(t)
		token := simcluster.Must(sc.Cluster, api.CreateJoinToken,
			api.CreateJoinTokenRequest{Name: "web-1", AutoApprove: true})
		opts := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
		cfg := sc.agentConfig()
		other := mitmproxy.New(t, memnet.New(), sc.DialFromAgent)
		for _, ca := range []string{"", other.CA} {
			cfg.ProxyCA = ca
			_, err := agent.Join(t.Context(), cfg, opts)
			pinErr, ok := errors.AsType[*client.PinError](err)
			if !ok || pinErr.Issuer != mitmproxy.Issuer || !strings.Contains(err.Error(), string(pinErr.Presented)) ||
				!strings.Contains(err.Error(), "exempt this address") || !strings.Contains(err.Error(), "--proxy-ca") {
				t.Errorf("Join() with --proxy-ca %q = %v, want a PinError with remedies", ca, err)
			}
		}
		if traffic := sc.proxy.Traffic(); traffic != "" {
			t.Errorf("agent sent requests to an untrusted proxy:\n%s", traffic)
		}
		cfg.ProxyCA = sc.proxy.CA
		if _, err := agent.Join(t.Context(), cfg, opts); !errors.Is(err, api.SigningNotAllowed) {
			t.Errorf("Join() = %v, want api.SigningNotAllowed", err)
		}
		simcluster.Must(sc.Cluster, api.AllowSigned, api.AllowSignedRequest{Node: token.NodeID, Allow: true})
		if _, err := agent.Join(t.Context(), cfg, opts); err != nil {
			t.Errorf("Join() with the same token after allowing signed mode = %v", err)
		}
		sc.StartAgent(cfg)
		time.Sleep(time.Minute)
		sc.expectHealthy("allowed")
		simcluster.Must(sc.Cluster, api.AllowSigned, api.AllowSignedRequest{Node: "web-1", Allow: false})
		time.Sleep(time.Minute)
		if n := sc.Node("web-1"); n.Presence != api.Offline || n.AllowSigned {
			t.Errorf("node is %s with AllowSigned = %v, want offline and false", n.Presence, n.AllowSigned)
		}
	})
}
