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
func TestWhomProxiesCallFor(t *testing.T) {
	t.Parallel()
	here, elsewhere := netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("192.0.2.0/24")
	for name, c := range map[string]struct {
		trusted []netip.Prefix
		said    []string
		want    string
	}{
		"no trusted proxies":     {nil, []string{"203.0.113.9"}, "127.0.0.1"},
		"untrusted peer":         {[]netip.Prefix{elsewhere}, []string{"203.0.113.9"}, "127.0.0.1"},
		"trusted peer":           {[]netip.Prefix{here}, []string{"203.0.113.9"}, "203.0.113.9"},
		"no header":              {[]netip.Prefix{here}, nil, "127.0.0.1"},
		"malformed header":       {[]netip.Prefix{here}, []string{"203.0.113.9, unknown"}, "127.0.0.1"},
		"with a port":            {[]netip.Prefix{here}, []string{"[2001:db8::9]:4711"}, "2001:db8::9"},
		"forged first entry":     {[]netip.Prefix{here}, []string{"10.1.1.1", "203.0.113.9"}, "203.0.113.9"},
		"two proxies":            {[]netip.Prefix{here, elsewhere}, []string{"10.1.1.1, 203.0.113.9,192.0.2.7"}, "203.0.113.9"},
		"untrusted second proxy": {[]netip.Prefix{here}, []string{"203.0.113.9, 192.0.2.7"}, "192.0.2.7"},
		"IPv6 zone":              {[]netip.Prefix{here, netip.MustParsePrefix("fe80::/10")}, []string{"203.0.113.9, fe80::7%eth0"}, "203.0.113.9"},
		"IPv4-mapped address":    {[]netip.Prefix{here, elsewhere}, []string{"203.0.113.9, ::ffff:192.0.2.7"}, "203.0.113.9"},
	} {
		s := &Server{cfg: Config{TrustedProxies: c.trusted}}
		r := &http.Request{RemoteAddr: "127.0.0.1:4711", Header: http.Header{"X-Forwarded-For": c.said}}
		s.realIP(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if got, _, err := net.SplitHostPort(r.RemoteAddr); got != c.want || err != nil {
				t.Errorf("%s: client address = %s, %v; want %s", name, got, err, c.want)
			}
		})).ServeHTTP(nil, r)
	}
}

// The audit log records the client address from either the PROXY protocol or
// X-Forwarded-For.
func TestAuditBehindProxies(t *testing.T) {
	t.Parallel()
	c := run(t, Config{TrustedProxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}})
	passed := c.client(true, nil) // a TLS passthrough proxy sends a PROXY header first
	passed.Transport.(*http.Transport).DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil {
			_, err = fmt.Fprint(conn, "PROXY TCP4 203.0.113.7 127.0.0.1 4711 8443\r\n")
		}
		return conn, err
	}
	const nobody = `{"token": "bkn_join_none", "csr": "none"}`
	c.send(passed, "POST", c.agents+"/agent/v1/join", nobody, nil)
	c.send(c.client(true, nil), "POST", c.agents+"/agent/v1/join", nobody, http.Header{"X-Forwarded-For": {"203.0.113.8"}})
	c.send(c.client(true, nil), "POST", c.agents+"/agent/v1/join", nobody, nil)
	if err := c.svc.Audit.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	var page api.Page[api.AuditEntry]
	c.operate("GET", "/api/v1/audit", "").into(t, 200, &page)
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
func TestOneAddress(t *testing.T) {
	t.Parallel()
	l := listen(t)
	c := runOn(t, Config{AgentURL: "https://agents.example.com", TLSNames: []string{"agents.example.com", "beckon.example.com"}}, Listeners{Agents: l, Operators: l})
	asked := map[string]bool{}
	by := func(name string) *http.Client {
		one := c.client(true, nil)
		config := one.Transport.(*http.Transport).TLSClientConfig
		config.ServerName = name
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			asked[name] = true
			return new(tls.Certificate), nil
		}
		return one
	}
	agents, pinned, operators := by("agents.example.com"), by(api.ServerName), by("beckon.example.com")
	for _, w := range []struct {
		by         *http.Client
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
		r, err := http.NewRequestWithContext(t.Context(), "GET", c.agents+w.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Host = w.host
		answer, err := w.by.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
		if answer.StatusCode != w.status || answer.Header.Get(api.HeaderProtocolMax) == "" || answer.ProtoMajor != 2 {
			t.Errorf("GET %s with Host %s = %s %d, want HTTP/2.0 %d", w.path, w.host, answer.Proto, answer.StatusCode, w.status)
		}
	}
	if !asked["agents.example.com"] || !asked[api.ServerName] || asked["beckon.example.com"] {
		t.Errorf("client certificate requested for %v, want only the agent names", asked)
	}
}
