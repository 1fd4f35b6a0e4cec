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
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

// interceptedFleet is a fleet whose agents connect through a
// TLS-intercepting proxy unless bypass is set.
type interceptedFleet struct {
	*simfleet.Fleet
	proxy         *mitmproxy.Proxy
	proxyListener *memnet.Net

	mu     sync.Mutex
	bypass bool
	conns  []net.Conn // dialed by agents
}

func newInterceptedFleet(t *testing.T) *interceptedFleet {
	base := simfleet.New(t)
	base.StartServer()
	sim := &interceptedFleet{Fleet: base, proxyListener: memnet.New()}
	sim.proxy = mitmproxy.New(t, sim.proxyListener, base.DialFromAgent)
	return sim
}

func (sim *interceptedFleet) dial(ctx context.Context, network, address string) (net.Conn, error) {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	dial := sim.proxyListener.Dial
	if sim.bypass {
		dial = sim.DialFromAgent
	}
	c, err := dial(ctx, network, address)
	if err == nil {
		sim.conns = append(sim.conns, c)
	}
	return c, err
}

// setBypassProxy switches between direct and proxied connections. It closes the
// existing ones, as a change of network would.
func (sim *interceptedFleet) setBypassProxy(bypass bool) {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	sim.bypass = bypass
	for _, c := range sim.conns {
		c.Close()
	}
	sim.conns = nil
}

// agentConfig returns the configuration of an agent that trusts the proxy's CA.
func (sim *interceptedFleet) agentConfig() agent.Config {
	return agent.Config{
		DisableLocalAPI: true, // a real socket would stop the fake clock
		StateDir:        filepath.Join(sim.T.TempDir(), "agent"),
		Dial:            sim.dial,
		WrapTransport:   sim.Contract.Wrap,
		Log:             sim.Log,
		ProxyCA:         sim.proxy.CA,
		Docker:          "unix://" + filepath.Join(sim.T.TempDir(), "no-engine.sock"),
	}
}

// joinSigned joins web-1 through the proxy and verifies that the proxy could
// read neither the token nor the CSR.
func (sim *interceptedFleet) joinSigned(cfg agent.Config) {
	sim.T.Helper()
	token := simfleet.Must(sim.Fleet, api.CreateJoinToken, api.CreateJoinTokenRequest{
		Name: "web-1", AutoApprove: true, AllowSigned: true,
	})
	opts := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
	_, err := agent.Join(sim.T.Context(), cfg, opts)
	if err != nil {
		sim.T.Fatal(err)
	}
	traffic := sim.proxy.Traffic()
	if !strings.Contains(traffic, "/agent/v1/join") || strings.Contains(traffic, token.Token) ||
		strings.Contains(traffic, "CERTIFICATE REQUEST") {
		sim.T.Errorf("want a sealed join request, but the proxy recorded:\n%s", traffic)
	}
}

// The agent authenticates by signing its requests (signed mode) behind the
// proxy, and with mutual TLS on a direct connection.
func TestSignedModeThroughInterceptingProxy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim := newInterceptedFleet(t)
		cfg := sim.agentConfig()
		cfg.Clock = func() time.Time { return time.Now().AddDate(-3, 0, 0) } // before any certificate is valid
		sim.joinSigned(cfg)
		running := sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		sim.expectHealthy("proxied")
		n := sim.Node("web-1")
		if n.Proxy == nil || !strings.Contains(n.Proxy.Issuer, mitmproxy.Issuer) || len(n.Proxy.SHA256) != 64 {
			t.Errorf("Node.Proxy = %+v, want the proxy's issuer and fingerprint", n.Proxy)
		}
		s, err := agent.ReadStatus(cfg)
		if err != nil || s.Proxy == nil || !strings.Contains(s.Proxy.Issuer, mitmproxy.Issuer) {
			t.Errorf("Status.Proxy = %+v (error: %v), want the proxy's issuer", s.Proxy, err)
		}
		for _, bypass := range []bool{true, false} {
			sim.setBypassProxy(bypass)
			time.Sleep(time.Minute)
			sim.expectHealthy(fmt.Sprint("bypass=", bypass))
			if n := sim.Node("web-1"); (n.Proxy == nil) != bypass {
				t.Errorf("bypass=%v: Node.Proxy = %+v, want it set only behind the proxy", bypass, n.Proxy)
			}
		}
		running.Stop()
		sim.StopServer()
		time.Sleep(30 * time.Hour) // the node's certificate expires
		sim.StartServer()
		sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		sim.expectHealthy("after a renewal")
	})
}

// expectHealthy verifies that the node is online and streaming, and acks
// promptly.
func (sim *interceptedFleet) expectHealthy(when string) {
	sim.T.Helper()
	if n := sim.Node("web-1"); n.Presence != api.Online {
		sim.T.Errorf("%s: presence = %s, want online", when, n.Presence)
	}
	sim.ExpectTransport("web-1", when, "stream", "")
	sim.ExpectAck("web-1", when, 100*time.Millisecond)
}

func TestSignedModeRequiresAgentAndOperatorOptIn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim := newInterceptedFleet(t)
		token := simfleet.Must(sim.Fleet, api.CreateJoinToken,
			api.CreateJoinTokenRequest{Name: "web-1", AutoApprove: true})
		opts := agent.JoinOptions{URL: token.URL, Token: token.Token, Pin: token.CASHA256}
		cfg := sim.agentConfig()
		other := mitmproxy.New(t, memnet.New(), sim.DialFromAgent)
		for _, ca := range []string{"", other.CA} {
			cfg.ProxyCA = ca
			_, err := agent.Join(t.Context(), cfg, opts)
			pinErr, ok := errors.AsType[*client.PinError](err)
			if !ok || pinErr.Issuer != mitmproxy.Issuer || !strings.Contains(err.Error(), string(pinErr.Presented)) ||
				!strings.Contains(err.Error(), "exempt this address") || !strings.Contains(err.Error(), "--proxy-ca") {
				t.Errorf("Join() with --proxy-ca %q = %v, want a PinError with remedies", ca, err)
			}
		}
		if traffic := sim.proxy.Traffic(); traffic != "" {
			t.Errorf("agent sent requests to an untrusted proxy:\n%s", traffic)
		}
		cfg.ProxyCA = sim.proxy.CA
		if _, err := agent.Join(t.Context(), cfg, opts); !errors.Is(err, api.SigningNotAllowed) {
			t.Errorf("Join() = %v, want api.SigningNotAllowed", err)
		}
		simfleet.Must(sim.Fleet, api.AllowSigned, api.AllowSignedRequest{Node: token.NodeID, Allow: true})
		if _, err := agent.Join(t.Context(), cfg, opts); err != nil {
			t.Errorf("Join() with the same token after allowing signed mode = %v", err)
		}
		sim.StartAgent(cfg)
		time.Sleep(time.Minute)
		sim.expectHealthy("allowed")
		simfleet.Must(sim.Fleet, api.AllowSigned, api.AllowSignedRequest{Node: "web-1", Allow: false})
		time.Sleep(time.Minute)
		if n := sim.Node("web-1"); n.Presence != api.Offline || n.AllowSigned {
			t.Errorf("node is %s with AllowSigned = %v, want offline and false", n.Presence, n.AllowSigned)
		}
	})
}
