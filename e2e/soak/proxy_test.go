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
	duration := testenv.SoakDuration(t)
	if duration == 0 {
		t.Skip("soak test: run make soak")
	}
	env := proxyenv.New(t)
	habit, outage := proxyenv.Documented(t, "habits", proxyenv.Quirks), proxyenv.Documented(t, "outages", proxyenv.Outages)
	for name, c := range proxyenv.Quirks {
		proxy, route := &connectproxy.Proxy{}, proxyenv.Route{ServerURL: "https://server"}
		if c.Handler != nil {
			inside := memnet.New()
			o := mitmproxy.New(t, inside, env.DialServer, c.Configure)
			o.Faults.InjectAll(c.Handler)
			proxy.Dial, route.ProxyCA, route.Signed = inside.Dial, o.CA, true
		}
		proxy.SetRules(c.Rules)
		route.ProxyURL = env.StartConnectProxy(proxy)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env.CheckRoute(t, route, habit[name])
		})
	}
	for name, rules := range proxyenv.Outages {
		proxy := &connectproxy.Proxy{}
		if rules.Intercept {
			proxy.DialInterceptor = proxyenv.UntrustedInterceptor(t, env.DialServer)
		}
		route := proxyenv.Route{ServerURL: "https://server", ProxyURL: env.StartConnectProxy(proxy)}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node := env.CheckRoute(t, route, proxyenv.Expectation{Transport: "stream"})
			before := env.OfflineCount(node)
			proxy.SetRules(rules)
			proxy.BlackholeTunnels()
			start, id := time.Now(), env.SendCommand(node)
			<-time.After(max(duration/2, 2*time.Minute))
			if n := proxy.Requests(start, time.Minute); n > 10 && !outage[name].Intermittent {
				t.Errorf("the proxy was asked %d times in a minute", n)
			}
			proxy.SetRules(connectproxy.Rules{})
			env.WaitForCommand(t, id)
			if n := env.OfflineCount(node) - before; n != outage[name].OfflineCount && !outage[name].Intermittent {
				t.Errorf("the node was taken for offline %d times", n)
			}
		})
	}
}
