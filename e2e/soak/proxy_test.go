package soak

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/connectproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
	"github.com/beckon-fleet/beckon/e2e/harness/mitmproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/proxyenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// soak has the built programs meet all that proxies do, at its real times.
func TestProxyFaultsInRealTime(t *testing.T) {
	long := testenv.SoakDuration(t)
	if long == 0 {
		t.Skip("soak test: run make soak")
	}
	s := proxyenv.New(t)
	habit, outage := proxyenv.Documented(t, "habits", proxyenv.Quirks), proxyenv.Documented(t, "outages", proxyenv.Outages)
	for name, c := range proxyenv.Quirks {
		g, d := &connectproxy.Proxy{}, proxyenv.Route{ServerURL: "https://server"}
		if c.Handler != nil {
			inside := memnet.New()
			o := mitmproxy.New(t, inside, s.DialServer, c.Configure)
			o.Faults.InjectAll(c.Handler)
			g.Dial, d.ProxyCA, d.Signed = inside.Dial, o.CA, true
		}
		g.SetRules(c.Rules)
		d.ProxyURL = s.StartConnectProxy(g)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s.CheckRoute(t, d, habit[name])
		})
	}
	for name, rules := range proxyenv.Outages {
		g := &connectproxy.Proxy{}
		if rules.Intercept {
			g.DialInterceptor = proxyenv.UntrustedInterceptor(t, s.DialServer)
		}
		d := proxyenv.Route{ServerURL: "https://server", ProxyURL: s.StartConnectProxy(g)}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node := s.CheckRoute(t, d, proxyenv.Expectation{Transport: "stream"})
			before := s.OfflineCount(node)
			g.SetRules(rules)
			g.BlackholeTunnels()
			began, id := time.Now(), s.SendCommand(node)
			<-time.After(max(long/2, 2*time.Minute))
			if n := g.Requests(began, time.Minute); n > 10 && !outage[name].Intermittent {
				t.Errorf("the proxy was asked %d times in a minute", n)
			}
			g.SetRules(connectproxy.Rules{})
			s.WaitForCommand(t, id)
			if n := s.OfflineCount(node) - before; n != outage[name].OfflineCount && !outage[name].Intermittent {
				t.Errorf("the node was taken for offline %d times", n)
			}
		})
	}
}
