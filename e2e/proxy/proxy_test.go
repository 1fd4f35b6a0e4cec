package proxy

import (
	"net/url"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
	"github.com/beckon-fleet/beckon/e2e/harness/proxyenv"
)

// Whatever proxy there is between the programs: a machine joins, gets its work, runs an
// app, shows its log and stops it; or it says what to do.
func TestBehindProxies(t *testing.T) {
	t.Parallel()
	s := proxyenv.New(t)
	site := s.CreateCertificate()
	s.StartSquid()
	s.StartTinyproxy()
	s.StartMicrosocks()
	mitm := s.StartMitmproxy()
	s.StartReverseProxies()
	gate, server := s.Net.GatewayIP, "https://"+s.Cluster.AgentAddr
	known := func(scheme, port string) string {
		return (&url.URL{Scheme: scheme, Host: gate + port, User: url.UserPassword("node", "p@ss word")}).String()
	}
	out := map[string]proxyenv.Route{
		"squid, with a password":                    {ServerURL: server, ProxyURL: known("http", ":3128")},
		"squid, to port 443 only":                   {ServerURL: server, ProxyURL: "http://" + gate + ":3129"},
		"squid, to port 443 only, and HAProxy":      {ServerURL: "https://" + gate, ProxyURL: "http://" + gate + ":3129"},
		"squid, reached by TLS":                     {ServerURL: server, ProxyURL: known("https", ":3130"), SystemCAs: site},
		"squid, reached by TLS, with a CA of yours": {ServerURL: server, ProxyURL: known("https", ":3130"), ProxyCA: site},
		"squid, reached by TLS, not trusted":        {ServerURL: server, ProxyURL: known("https", ":3130")},
		"tinyproxy":                                 {ServerURL: server, ProxyURL: "http://" + gate + ":8888"},
		"microsocks, which speaks SOCKS5":           {ServerURL: server, ProxyURL: known("socks5", ":1080")},
		"microsocks, not told the password":         {ServerURL: server, ProxyURL: "socks5://" + gate},
		"mitmproxy, not trusted":                    {ServerURL: server, ProxyURL: "http://" + gate + ":8080"},
		"mitmproxy":                                 {ServerURL: server, ProxyURL: "http://" + gate + ":8080", ProxyCA: mitm, Signed: true},
		"mitmproxy before squid":                    {ServerURL: server, ProxyURL: "http://" + gate + ":8081", ProxyCA: mitm, Signed: true},
	}
	before := map[string]proxyenv.Route{
		"HAProxy":              {ServerURL: "https://" + gate},
		"nginx":                {ServerURL: "https://" + gate + ":8004"},
		"nginx, under a path":  {ServerURL: "https://" + gate + ":8001/fleet", ProxyCA: site, Signed: true},
		"Caddy":                {ServerURL: "https://" + gate + ":8002", ProxyCA: site, Signed: true},
		"Apache, under a path": {ServerURL: "https://" + gate + ":8003/fleet", ProxyCA: site, Signed: true},
	}
	t.Run("side by side", func(t *testing.T) {
		for table, ways := range map[string]map[string]proxyenv.Route{"out": out, "before": before} {
			seen := proxyenv.Documented(t, table, ways)
			for name, d := range ways {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					s.CheckRoute(t, d, seen[name])
				})
			}
		}
	})
	from := map[string]int{}
	for _, e := range cluster.Must(s.Cluster, api.ListAudit, api.ListAuditRequest{PageRequest: api.PageRequest{Limit: api.MaxPage}}).Items {
		if e.Operation == "POST /agent/v1/join" && e.Outcome == "ok" {
			from[e.Address]++
		}
	}
	if from[s.Net.InternalIP] != len(before) || from[gate] != 1 || len(from) != 3 {
		t.Errorf("the audit has joins from %v; those before the server have said that they called for %s, and once for squid at %s", from, s.Net.InternalIP, gate)
	}
}
