package proxy

import (
	"maps"
	"net/url"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/markdown"
	"github.com/beckon-fleet/beckon/e2e/harness/proxyenv"
	"github.com/beckon-fleet/beckon/e2e/harness/repofile"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

// addresses holds the run-time values that the routes depend on.
type addresses struct {
	gateway string // IP address of the proxies
	server  string // URL of the agent API
	siteCA  string // certificate file of the proxies that serve TLS
	mitmCA  string // CA certificate file of mitmproxy
}

func forwardRoutes(a addresses) map[string]proxyenv.Route {
	anonymous := func(port string) string { return "http://" + a.gateway + port }
	withPassword := func(scheme, port string) string {
		user := url.UserPassword("node", "p@ss word")
		return (&url.URL{Scheme: scheme, Host: a.gateway + port, User: user}).String()
	}
	squidTLS := withPassword("https", ":3130")
	return map[string]proxyenv.Route{
		"Squid with a password": {
			ServerURL: a.server, ProxyURL: withPassword("http", ":3128"), Want: proxyenv.Streaming,
		},
		"Squid limited to port 443": {
			ServerURL: a.server, ProxyURL: anonymous(":3129"),
			Want: proxyenv.Expectation{
				Message: "403 Forbidden; configure the proxy to allow CONNECT to that address and port, " +
					"or run the server on port 443",
			},
		},
		"Squid limited to port 443, with HAProxy": {
			ServerURL: "https://" + a.gateway, ProxyURL: anonymous(":3129"), Want: proxyenv.Streaming,
		},
		"Squid over TLS": {
			ServerURL: a.server, ProxyURL: squidTLS, SystemCAs: a.siteCA, Want: proxyenv.Streaming,
		},
		"Squid over TLS with a private CA": {
			ServerURL: a.server, ProxyURL: squidTLS, ProxyCA: a.siteCA, Want: proxyenv.Streaming,
		},
		"Squid over TLS with an untrusted CA": {
			ServerURL: a.server, ProxyURL: squidTLS,
			Want: proxyenv.Expectation{Message: "is not trusted: x509: certificate signed by unknown authority"},
		},
		"Tinyproxy": {ServerURL: a.server, ProxyURL: anonymous(":8888"), Want: proxyenv.Streaming},
		"MicroSocks (SOCKS5)": {
			ServerURL: a.server, ProxyURL: withPassword("socks5", ":1080"), Want: proxyenv.Streaming,
		},
		"MicroSocks without credentials": {
			ServerURL: a.server, ProxyURL: "socks5://" + a.gateway,
			Want: proxyenv.Expectation{Message: "authentication required"},
		},
		"mitmproxy with an untrusted CA": {
			ServerURL: a.server, ProxyURL: anonymous(":8080"), Want: proxyenv.PinMismatch,
		},
		"mitmproxy": {
			ServerURL: a.server, ProxyURL: anonymous(":8080"), ProxyCA: a.mitmCA, Signed: true,
			Want: proxyenv.Buffered,
		},
		"mitmproxy chained to Squid": {
			ServerURL: a.server, ProxyURL: anonymous(":8081"), ProxyCA: a.mitmCA, Signed: true,
			Want: proxyenv.Buffered,
		},
	}
}

func reverseRoutes(a addresses) map[string]proxyenv.Route {
	base := "https://" + a.gateway
	terminating := func(serverURL string) proxyenv.Route {
		return proxyenv.Route{ServerURL: serverURL, ProxyCA: a.siteCA, Signed: true, Want: proxyenv.Streaming}
	}
	return map[string]proxyenv.Route{
		"HAProxy":                   {ServerURL: base, Want: proxyenv.Streaming},
		"nginx":                     {ServerURL: base + ":8004", Want: proxyenv.Streaming},
		"nginx with a path prefix":  terminating(base + ":8001/fleet"),
		"Caddy":                     terminating(base + ":8002"),
		"Apache with a path prefix": terminating(base + ":8003/fleet"),
	}
}

// Behind each proxy, the agent either joins and runs an app or reports an
// actionable error.
func TestAgentBehindRealProxies(t *testing.T) {
	testenv.SkipUnlessFull(t)
	env := proxyenv.New(t)
	a := addresses{
		gateway: env.Net.GatewayIP,
		server:  "https://" + env.Fleet.AgentAddr,
		siteCA:  env.CreateCertificate(),
	}
	env.StartSquid()
	env.StartTinyproxy()
	env.StartMicrosocks()
	a.mitmCA = env.StartMitmproxy()
	env.StartReverseProxies()
	routes, reverse := forwardRoutes(a), reverseRoutes(a)
	maps.Copy(routes, reverse)
	t.Run("routes", func(t *testing.T) {
		for name, route := range routes {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				env.CheckRoute(t, route)
			})
		}
	})

	// Reverse proxies pass on the client address. For the route through both
	// Squid and HAProxy, the client is Squid.
	joins := map[string]int{}
	req := api.ListAuditRequest{PageRequest: api.PageRequest{Limit: api.MaxPage}}
	for _, e := range testfleet.Must(env.Fleet, api.ListAudit, req).Items {
		if e.Operation == "POST /agent/v1/join" && e.Outcome == "ok" {
			joins[e.Address]++
		}
	}
	if joins[env.Net.InternalIP] != len(reverse) || joins[a.gateway] != 1 || len(joins) != 3 {
		t.Errorf("audited joins by address = %v, want %d from %s, 1 from %s and the rest from one address",
			joins, len(reverse), env.Net.InternalIP, a.gateway)
	}
}

// Each table in docs/proxies.md must list exactly the tested cases and quote the
// message that the tests expect.
func TestDocumentedProxiesMatchTests(t *testing.T) {
	// Expected messages, by table name and then by case name.
	messages := map[string]map[string]string{"forward": {}, "reverse": {}, "quirks": {}, "outages": {}}
	for name, route := range forwardRoutes(addresses{}) {
		messages["forward"][name] = route.Want.Message
	}
	for name, route := range reverseRoutes(addresses{}) {
		messages["reverse"][name] = route.Want.Message
	}
	for name, quirk := range proxyenv.Quirks {
		messages["quirks"][name] = quirk.Want.Message
	}
	for name, outage := range proxyenv.Outages {
		messages["outages"][name] = outage.Want.Message
	}
	doc := markdown.Document(repofile.Read(t, "docs/proxies.md"))
	for table, want := range messages {
		got := map[string]string{}
		for _, row := range doc.Table("proxies: " + table) {
			got[row.First] = strings.Join(markdown.CodeSpans(row.Cells["what you see"]), "")
		}
		if !maps.Equal(got, want) {
			t.Errorf("rows and messages of table %q:\ngot  %q\nwant %q", table, got, want)
		}
	}
}
