package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// X-Forwarded-For is honored only from trusted proxies.
func TestRealIP(t *testing.T) {
	t.Parallel()
	loopback, remote := netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("192.0.2.0/24")
	for name, tt := range map[string]struct {
		trusted      []netip.Prefix
		forwardedFor []string
		want         string
	}{
		"no trusted proxies": {nil, []string{"203.0.113.9"}, "127.0.0.1"},
		"untrusted peer":     {[]netip.Prefix{remote}, []string{"203.0.113.9"}, "127.0.0.1"},
		"trusted peer":       {[]netip.Prefix{loopback}, []string{"203.0.113.9"}, "203.0.113.9"},
		"no header":          {[]netip.Prefix{loopback}, nil, "127.0.0.1"},
		"malformed header":   {[]netip.Prefix{loopback}, []string{"203.0.113.9, unknown"}, "127.0.0.1"},
		"with a port":        {[]netip.Prefix{loopback}, []string{"[2001:db8::9]:4711"}, "2001:db8::9"},
		"forged first entry": {[]netip.Prefix{loopback}, []string{"10.1.1.1", "203.0.113.9"}, "203.0.113.9"},
		"two proxies": {
			[]netip.Prefix{loopback, remote}, []string{"10.1.1.1, 203.0.113.9,192.0.2.7"}, "203.0.113.9",
		},
		"untrusted second proxy": {[]netip.Prefix{loopback}, []string{"203.0.113.9, 192.0.2.7"}, "192.0.2.7"},
		"IPv6 zone": {
			[]netip.Prefix{loopback, netip.MustParsePrefix("fe80::/10")},
			[]string{"203.0.113.9, fe80::7%eth0"},
			"203.0.113.9",
		},
		"IPv4-mapped address": {
			[]netip.Prefix{loopback, remote}, []string{"203.0.113.9, ::ffff:192.0.2.7"}, "203.0.113.9",
		},
	} {
		s := &Server{cfg: Config{TrustedProxies: tt.trusted}}
		r := &http.Request{RemoteAddr: "127.0.0.1:4711", Header: http.Header{"X-Forwarded-For": tt.forwardedFor}}
		s.realIP(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if got, _, err := net.SplitHostPort(r.RemoteAddr); got != tt.want || err != nil {
				t.Errorf("%s: client address = %s, %v; want %s", name, got, err, tt.want)
			}
		})).ServeHTTP(nil, r)
	}
}

// The audit log records the client address from either the PROXY protocol or
// X-Forwarded-For.
func TestAuditBehindProxies(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{TrustedProxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}})
	proxied := s.client(http2, nil) // a TLS passthrough proxy sends a PROXY header first
	transport := proxied.Transport.(*http.Transport)
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil {
			_, err = fmt.Fprint(conn, "PROXY TCP4 203.0.113.7 127.0.0.1 4711 8443\r\n")
		}
		return conn, err
	}
	const invalidJoin = `{"token": "bkn_join_none", "csr": "none"}`
	s.send(proxied, "POST", s.agentURL+"/agent/v1/join", invalidJoin, nil)
	s.send(s.client(http2, nil), "POST", s.agentURL+"/agent/v1/join",
		invalidJoin, http.Header{"X-Forwarded-For": {"203.0.113.8"}})
	s.send(s.client(http2, nil), "POST", s.agentURL+"/agent/v1/join", invalidJoin, nil)
	if err := s.svc.Audit.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	var page api.Page[api.AuditEntry]
	s.asAdmin("GET", "/api/v1/audit", "").decode(t, 200, &page)
	found := map[string]bool{}
	for _, e := range page.Items {
		if e.Operation == "POST /agent/v1/join" {
			found[e.Address] = true
		}
	}
	if len(found) != 3 || !found["203.0.113.7"] || !found["203.0.113.8"] || !found["127.0.0.1"] {
		t.Errorf("audited join addresses = %v, want 203.0.113.7, 203.0.113.8 and 127.0.0.1", found)
	}
}

// On a shared listener, a connection reaches only the API that its TLS server
// name selects.
func TestSharedListenerRoutesBySNI(t *testing.T) {
	t.Parallel()
	l := listen(t)
	cfg := Config{
		AgentURL: "https://agents.example.com",
		TLSNames: []string{"agents.example.com", "beckon.example.com"},
	}
	s := startServerOn(t, cfg, Listeners{Agents: l, Operators: l})
	certRequested := map[string]bool{}
	client := func(name string) *http.Client {
		httpClient := s.client(http2, nil)
		config := httpClient.Transport.(*http.Transport).TLSClientConfig
		config.ServerName = name
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			certRequested[name] = true
			return new(tls.Certificate), nil
		}
		return httpClient
	}
	agents, pinned, operators := client("agents.example.com"), client(api.ServerName), client("beckon.example.com")
	for _, tt := range []struct {
		client     *http.Client
		host, path string
		status     int
	}{
		{agents, "agents.example.com", "/agent/v1/trust", 200},
		{pinned, "anything", "/agent/v1/trust", 200},
		{agents, "agents.example.com", "/problems/invalid", 200},
		{agents, "agents.example.com", "/openapi.yaml", 200},
		{agents, "agents.example.com", "/agent/v1/cursors", 401},
		{agents, "agents.example.com", "/healthz", 421},
		{agents, "beckon.example.com", "/api/v1/status", 421},
		{operators, "beckon.example.com", "/healthz", 200},
		{operators, "beckon.example.com", "/problems/invalid", 200},
		{operators, "beckon.example.com", "/api/v1/status", 401},
		{operators, "beckon.example.com", "/agent/v1/trust", 421},
		{operators, "agents.example.com:443", "/agent/v1/trust", 421},
		{operators, "AGENTS.example.com", "/healthz", 421},
	} {
		r, err := http.NewRequestWithContext(t.Context(), "GET", s.agentURL+tt.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Host = tt.host
		resp, err := tt.client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != tt.status || resp.Header.Get(api.HeaderProtocolMax) == "" || resp.ProtoMajor != 2 {
			t.Errorf("GET %s with Host %s = %s %d, want HTTP/2.0 %d",
				tt.path, tt.host, resp.Proto, resp.StatusCode, tt.status)
		}
	}
	if !certRequested["agents.example.com"] || !certRequested[api.ServerName] || certRequested["beckon.example.com"] {
		t.Errorf("client certificate requested for %v, want only the agent names", certRequested)
	}
}
