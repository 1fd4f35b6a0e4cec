package soak

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/connectproxy"
	"github.com/beckon-fleet/beckon/e2e/harness/proxyenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// Agents must work through the same proxy quirks and outages that the tests in e2e/sim
// simulate. This test uses the compiled binaries and the real clock.
func TestProxyFaultsInRealTime(t *testing.T) {
	duration := testenv.SoakDuration(t)
	if duration == 0 {
		t.Skip("soak test: run make soak")
	}
	env := proxyenv.New(t)
	for name, quirk := range proxyenv.Quirks {
		proxy, caFile := quirk.NewProxy(t, env.DialServer)
		route := proxyenv.Route{
			ServerURL: "https://server", ProxyURL: env.StartConnectProxy(proxy),
			ProxyCA: caFile, Signed: caFile != "", Want: quirk.Want,
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env.CheckRoute(t, route)
		})
	}
	for name, outage := range proxyenv.Outages {
		proxy := &connectproxy.Proxy{Dial: env.DialServer}
		if outage.Rules.Intercept {
			proxy.DialInterceptor = proxyenv.UntrustedInterceptor(t, env.DialServer)
		}
		route := proxyenv.Route{
			ServerURL: "https://server", ProxyURL: env.StartConnectProxy(proxy), Want: proxyenv.Streaming,
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node := env.CheckRoute(t, route)
			before := env.OfflineCount(node)
			proxy.SetRules(outage.Rules)
			proxy.BlackholeTunnels()
			start, id := time.Now(), env.SendCommand(node)
			<-time.After(max(duration/2, 2*time.Minute))
			if n := proxy.Requests(start, time.Minute); n > 10 && !outage.Want.Intermittent {
				t.Errorf("proxy received %d requests in a minute, want at most 10", n)
			}
			proxy.SetRules(connectproxy.Rules{})
			env.WaitForCommand(t, id)
			if n := env.OfflineCount(node) - before; n != 1 && !outage.Want.Intermittent {
				t.Errorf("node went offline %d times, want 1", n)
			}
		})
	}
}
