package server

import (
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"runtime"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/rest"
	"github.com/pires/go-proxyproto"
)

// What may stand before a server: proxies that call for others, and the agents' name
// where agents and operators come in at one address.

// trusts reports whether an address is that of a proxy whose word on whom it calls
// for counts.
func (s *Server) trusts(from netip.Addr) bool {
	for _, proxies := range s.cfg.TrustedProxies {
		if proxies.Contains(from) {
			return true
		}
	}
	return false
}

// behind has connections of trusted proxies begin with whom they are of, where they
// do so at all. From others that is no TLS, and ends them.
func (s *Server) behind(l net.Listener) net.Listener {
	if len(s.cfg.TrustedProxies) == 0 {
		return l
	}
	return &proxyproto.Listener{Listener: l, ConnPolicy: func(c proxyproto.ConnPolicyOptions) (proxyproto.Policy, error) {
		if from, ok := address(c.Upstream.String()); ok && s.trusts(from) {
			return proxyproto.USE, nil
		}
		return proxyproto.SKIP, nil
	}}
}

// calledFor has a request that a trusted proxy hands on be that of whom it names:
// the last in X-Forwarded-For that is no trusted proxy itself. What stands before
// that one anybody may have written.
func (s *Server) calledFor(next http.Handler) http.Handler {
	if len(s.cfg.TrustedProxies) == 0 {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		from, ok := address(r.RemoteAddr)
		hops := strings.Split(strings.Join(r.Header.Values("X-Forwarded-For"), ","), ",")
		for i := len(hops) - 1; i >= 0 && ok && s.trusts(from); i-- {
			if from, ok = address(strings.TrimSpace(hops[i])); ok {
				r.RemoteAddr = netip.AddrPortFrom(from, 0).String()
			}
		}
		next.ServeHTTP(w, r)
	})
}

// address reads an address, with a port or without. A zone is left out: no network has
// addresses with one.
func address(text string) (netip.Addr, bool) {
	if with, err := netip.ParseAddrPort(text); err == nil {
		return with.Addr().Unmap().WithZone(""), true
	}
	a, err := netip.ParseAddr(text)
	return a.Unmap().WithZone(""), err == nil
}

// forAgents reports whether a name is one by which agents come in.
func (s *Server) forAgents(name string) bool {
	u, err := url.Parse(s.cfg.AgentURL)
	return strings.EqualFold(name, api.ServerName) || err == nil && strings.EqualFold(name, u.Hostname())
}

// both serves agents and operators at one address. The name that a connection asked
// for says whose it is. What is for the others is refused there: a browser that may
// reuse a connection would else bring an operator's cookies to where agents call.
func (s *Server) both(agents, operators http.Handler) http.Handler {
	misdirected := s.frame(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rest.WriteError(w, r, api.Errorf(api.Misdirected, "agents come in by %s, and operators by any other name of this server; this connection is for %s",
			s.cfg.AgentURL, map[bool]string{true: "agents", false: "operators"}[s.forAgents(r.TLS.ServerName)]))
	}))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := (&url.URL{Host: r.Host}).Hostname()
		call := strings.HasPrefix(r.URL.Path, "/agent/")
		shared := strings.HasPrefix(r.URL.Path, "/problems/") || strings.HasPrefix(r.URL.Path, "/openapi")
		switch connected := s.forAgents(r.TLS.ServerName); {
		case connected && (call || shared):
			agents.ServeHTTP(w, r)
		case !connected && !call && !s.forAgents(host):
			operators.ServeHTTP(w, r)
		default:
			misdirected.ServeHTTP(w, r)
		}
	})
}

// tlsForBoth asks for a client certificate where the name is that of agents: a browser
// would ask its user for one.
func (s *Server) tlsForBoth() *tls.Config {
	agents, operators := s.tls(tls.RequestClientCert), s.tls(tls.NoClientCert)
	operators.NextProtos = []string{"h2", "http/1.1"}
	if !http2Sound(runtime.Version()) {
		operators.NextProtos = operators.NextProtos[1:]
	}
	agents.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if s.forAgents(hello.ServerName) {
			return nil, nil // this one
		}
		return operators, nil
	}
	return agents
}
