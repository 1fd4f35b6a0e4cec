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

// This file supports reverse proxies, and serving both APIs on one listener.

// isTrustedProxy reports whether addr is in Config.TrustedProxies.
func (s *Server) isTrustedProxy(addr netip.Addr) bool {
	for _, prefix := range s.cfg.TrustedProxies {
		if prefix.Contains(addr) {
			return true
		}
	}
	return false
}

// withProxyProtocol accepts an optional PROXY protocol header from trusted
// proxies. From any other peer, such a header fails the TLS handshake.
func (s *Server) withProxyProtocol(l net.Listener) net.Listener {
	if len(s.cfg.TrustedProxies) == 0 {
		return l
	}
	return &proxyproto.Listener{Listener: l, ConnPolicy: func(c proxyproto.ConnPolicyOptions) (proxyproto.Policy, error) {
		if addr, ok := parseAddr(c.Upstream.String()); ok && s.isTrustedProxy(addr) {
			return proxyproto.USE, nil
		}
		return proxyproto.SKIP, nil
	}}
}

// realIP sets RemoteAddr to the client's address if the request came through a
// trusted proxy. The client is the last X-Forwarded-For entry that is not
// itself a trusted proxy; earlier entries could be forged.
func (s *Server) realIP(next http.Handler) http.Handler {
	if len(s.cfg.TrustedProxies) == 0 {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		addr, ok := parseAddr(r.RemoteAddr)
		hops := strings.Split(strings.Join(r.Header.Values("X-Forwarded-For"), ","), ",")
		for i := len(hops) - 1; i >= 0 && ok && s.isTrustedProxy(addr); i-- {
			if addr, ok = parseAddr(strings.TrimSpace(hops[i])); ok {
				r.RemoteAddr = netip.AddrPortFrom(addr, 0).String()
			}
		}
		next.ServeHTTP(w, r)
	})
}

// parseAddr parses an IP address with an optional port. It drops the IPv6 zone,
// because [netip.Prefix] never matches an address that has one.
func parseAddr(text string) (netip.Addr, bool) {
	if addrPort, err := netip.ParseAddrPort(text); err == nil {
		return addrPort.Addr().Unmap().WithZone(""), true
	}
	a, err := netip.ParseAddr(text)
	return a.Unmap().WithZone(""), err == nil
}

// isAgentHost reports whether name is a host name of the agent API.
func (s *Server) isAgentHost(name string) bool {
	u, err := url.Parse(s.cfg.AgentURL)
	return strings.EqualFold(name, api.ServerName) || err == nil && strings.EqualFold(name, u.Hostname())
}

// routeBySNI serves both APIs on one listener, choosing by the TLS server name.
// A request for the other API gets 421 Misdirected Request. Otherwise a browser
// that reuses a connection could send an operator's credentials to the agent API.
func (s *Server) routeBySNI(agents, operators http.Handler) http.Handler {
	misdirected := func(audience string) http.Handler {
		return s.api.CommonHeaders(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			rest.WriteError(w, r, api.Errorf(api.Misdirected,
				"this connection is for %s: agents must connect to %s, and operators to any other name of this server",
				audience, s.cfg.AgentURL))
		}))
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := (&url.URL{Host: r.Host}).Hostname()
		agentPath := strings.HasPrefix(r.URL.Path, "/agent/")
		sharedPath := strings.HasPrefix(r.URL.Path, "/problems/") || strings.HasPrefix(r.URL.Path, "/openapi")
		switch agentConn := s.isAgentHost(r.TLS.ServerName); {
		case agentConn && (agentPath || sharedPath):
			agents.ServeHTTP(w, r)
		case !agentConn && !agentPath && !s.isAgentHost(host):
			operators.ServeHTTP(w, r)
		case agentConn:
			misdirected("agents").ServeHTTP(w, r)
		default:
			misdirected("operators").ServeHTTP(w, r)
		}
	})
}

// sharedTLSConfig requests a client certificate only for the agent host name,
// because a browser that is asked for a certificate prompts its user to choose one.
func (s *Server) sharedTLSConfig() *tls.Config {
	agents, operators := s.tlsConfig(tls.RequestClientCert), s.operatorTLSConfig()
	operators.NextProtos = []string{"h2", "http/1.1"}
	if !hasHTTP2CrashFix(runtime.Version()) {
		operators.NextProtos = operators.NextProtos[1:]
	}
	agents.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if s.isAgentHost(hello.ServerName) {
			return nil, nil // keep the agent configuration
		}
		return operators, nil
	}
	return agents
}
