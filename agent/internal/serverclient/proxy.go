package serverclient

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// ProxyConfig selects the forward proxy, if any, through which the server is
// reached.
type ProxyConfig struct {
	source          string   // flag or variable that set the proxy, or the reason there is none
	proxy           *url.URL // nil for direct connections
	credentialsFile string   // optional; contains USER:PASSWORD and is reread for each request
	noProxy         []noProxyRule
	proxyLoopback   bool // also proxy loopback addresses; true if a flag set the proxy
}

// Direct returns a configuration without a proxy. The reason appears in
// [ProxyConfig.Describe].
func Direct(reason string) *ProxyConfig { return &ProxyConfig{source: reason} }

// NewProxyConfig parses a proxy URL. source names the flag or environment
// variable that it came from, and credentialsFile is optional. Errors never
// include the password.
func NewProxyConfig(source, proxy, credentialsFile string) (p *ProxyConfig, err error) {
	p = &ProxyConfig{source: source, credentialsFile: credentialsFile, proxyLoopback: strings.HasPrefix(source, "--")}
	if p.proxy, err = parseProxy(proxy); err != nil {
		return nil, fmt.Errorf("%s: %w", source, err)
	}
	if credentialsFile != "" {
		if _, err := readCredentials(credentialsFile); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// SetNoProxy adds the entries of a comma-separated NO_PROXY list. It returns an
// error for each invalid entry, even if no proxy is configured.
func (p *ProxyConfig) SetNoProxy(list string) (errs []error) {
	for entry := range strings.SplitSeq(list, ",") {
		if entry = strings.TrimSpace(entry); entry == "" {
			continue
		}
		rule, err := parseNoProxyRule(entry)
		if err != nil {
			errs = append(errs, fmt.Errorf("invalid entry %q: %w", entry, err))
			continue
		}
		p.noProxy = append(p.noProxy, rule)
	}
	return errs
}

func parseProxy(text string) (*url.URL, error) {
	if !strings.Contains(text, "://") {
		text = "http://" + text
	}
	lower, _, _ := strings.Cut(strings.ToLower(text), "?")
	if strings.HasPrefix(lower, "pac+") || strings.HasSuffix(lower, ".pac") || strings.HasSuffix(lower, "/wpad.dat") {
		return nil, errors.New("PAC files are not supported; " +
			"specify the proxy that the file selects for the server's address")
	}
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" {
		return nil, errors.New("invalid proxy URL (example: http://USER:PASSWORD@HOST:PORT); " +
			"in the user and password, escape % as %25, / as %2F, # as %23, ? as %3F, " +
			": as %3A and @ as %40, or use --proxy-credentials")
	}
	if !slices.Contains([]string{"http", "https", "socks5", "socks5h"}, u.Scheme) {
		return nil, fmt.Errorf("unsupported proxy scheme %s; use http://, https:// or socks5://", u.Scheme)
	}
	// http.Transport would dial the Punycode form of a non-ASCII name. wrapDial
	// would not recognize it, and the password would be sent without TLS.
	if u.Scheme == "https" && strings.ContainsFunc(u.Host, func(r rune) bool { return r > '~' }) {
		return nil, errors.New("proxy host name must be ASCII; use its Punycode form (xn--...)")
	}
	u.Path = ""
	return u, nil
}

func readCredentials(path string) (*url.Userinfo, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read proxy credentials: %w", err)
	}
	user, password, ok := strings.Cut(strings.TrimRight(string(data), "\r\n"), ":")
	if !ok || user == "" || strings.ContainsAny(password, "\r\n") {
		return nil, fmt.Errorf("read proxy credentials: %s must contain one line, USER:PASSWORD", path)
	}
	return url.UserPassword(user, password), nil
}

// Describe explains the route to server: which proxy is used and where it was
// configured, or why none is used.
func (p *ProxyConfig) Describe(server string) string {
	if p.proxy == nil {
		return "no proxy: " + p.source
	}
	target, err := url.Parse(server)
	if err != nil {
		return "no proxy: " + server + " is not a valid URL"
	}
	label := (&url.URL{Scheme: p.proxy.Scheme, Host: p.proxy.Host}).String() + " (" + p.source + ")"
	if reason := p.bypassReason(target); reason != "" {
		return fmt.Sprintf("no proxy: %s, bypassing %s", reason, label)
	}
	return label
}

// Proxied reports whether server is reached through the proxy.
func (p *ProxyConfig) Proxied(server string) bool {
	target, err := url.Parse(server)
	return err == nil && p.proxy != nil && p.bypassReason(target) == ""
}

// FirstHop returns the host:port dialed to reach server, which is the proxy's
// if one is used.
func (p *ProxyConfig) FirstHop(server string) string {
	target, err := url.Parse(server)
	if err != nil {
		return server
	}
	if p.Proxied(server) {
		target = p.proxy
	}
	return hostPort(target)
}

func hostPort(target *url.URL) string {
	if target.Port() != "" {
		return target.Host
	}
	defaultPorts := map[string]string{"http": "80", "https": "443", "socks5": "1080", "socks5h": "1080"}
	return net.JoinHostPort(target.Hostname(), defaultPorts[target.Scheme])
}

// bypassReason returns why target bypasses the proxy, or "" if it does not.
func (p *ProxyConfig) bypassReason(target *url.URL) string {
	_, port, _ := net.SplitHostPort(hostPort(target))
	host := strings.ToLower(target.Hostname())
	address, err := netip.ParseAddr(host)
	if !p.proxyLoopback && (host == "localhost" || err == nil && address.IsLoopback()) {
		return host + " is a loopback address"
	}
	for _, rule := range p.noProxy {
		if rule.matches(host, port, address) {
			return fmt.Sprintf("%q matches %s", rule.text, host)
		}
	}
	return ""
}

// proxyURL implements http.Transport.Proxy. It reports an https proxy as http:
// the transport's TLS configuration is pinned to the server, so wrapDial
// performs the handshake with the proxy instead.
func (p *ProxyConfig) proxyURL(r *http.Request) (*url.URL, error) {
	if p == nil || p.proxy == nil || p.bypassReason(r.URL) != "" {
		return nil, nil
	}
	u := *p.proxy
	if u.Scheme == "https" {
		u.Scheme, u.Host = "http", hostPort(p.proxy)
	}
	if p.credentialsFile != "" {
		user, err := readCredentials(p.credentialsFile)
		if err != nil {
			return nil, err
		}
		u.User = user
	}
	return &u, nil
}

// wrapDial returns a dial function that adds verified TLS to connections to an
// https proxy.
func (p *ProxyConfig) wrapDial(next dialFunc, proxyCAs *x509.CertPool) dialFunc {
	if p == nil || p.proxy == nil || p.proxy.Scheme != "https" {
		return next
	}
	config := &tls.Config{
		MinVersion:         tls.VersionTLS12,
		ServerName:         p.proxy.Hostname(),
		InsecureSkipVerify: true, // replaced by VerifyConnection
		VerifyConnection: func(cs tls.ConnectionState) error {
			return p.verifyChain(cs.PeerCertificates, proxyCAs)
		},
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		raw, err := next(ctx, network, address)
		if err != nil || address != hostPort(p.proxy) {
			return raw, err
		}
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		tlsConn := tls.Client(raw, config)
		if err := tlsConn.HandshakeContext(ctx); err != nil {
			return nil, errors.Join(fmt.Errorf("TLS handshake with proxy: %w", err), raw.Close())
		}
		return tlsConn, nil
	}
}

// verifyHost verifies a host's certificate against the system roots and then
// against proxyCAs.
func verifyHost(chain []*x509.Certificate, host string, proxyCAs *x509.CertPool) error {
	o := x509.VerifyOptions{DNSName: host, Intermediates: x509.NewCertPool()}
	for _, c := range chain[1:] {
		o.Intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(o)
	if err != nil && proxyCAs != nil {
		o.Roots = proxyCAs
		_, err = chain[0].Verify(o)
	}
	return err
}

// verifyChain verifies the proxy's certificate.
func (p *ProxyConfig) verifyChain(chain []*x509.Certificate, proxyCAs *x509.CertPool) error {
	if err := verifyHost(chain, p.proxy.Hostname(), proxyCAs); err != nil {
		return fmt.Errorf("certificate issued by %q is not trusted: %w; "+
			"use the host name in the proxy's certificate and pass its CA with --proxy-ca",
			chain[0].Issuer.String(), err)
	}
	return nil
}

// A ProxyError reports that a proxy refused to open a tunnel to the server.
type ProxyError struct {
	server string // host:port
	status string // for example "407 Proxy Authentication Required"
	remedy string
}

// Error describes the refusal and suggests a remedy.
func (e *ProxyError) Error() string {
	return fmt.Sprintf("proxy refused the connection to %s: %s; %s", e.server, e.status, e.remedy)
}

// Remedies for a ProxyError.
const (
	remedyCredentials    = "authentication required: put USER:PASSWORD into a file and pass it with --proxy-credentials"
	remedyBadCredentials = "incorrect user name or password"
	remedyAllowConnect   = "configure the proxy to allow CONNECT to that address and port, " +
		"or run the server on port 443"
	remedyUnreachable = "check that the server is running and that the proxy can reach it; " +
		"to connect directly, add the address to NO_PROXY"
)

// checkConnectResponse implements http.Transport.OnProxyConnectResponse. It
// converts a failed CONNECT into a ProxyError.
func checkConnectResponse(_ context.Context, _ *url.URL, req *http.Request, resp *http.Response) error {
	if resp.StatusCode == http.StatusOK {
		return nil
	}
	var schemes []string
	for _, challenge := range resp.Header.Values("Proxy-Authenticate") {
		scheme, _, _ := strings.Cut(strings.TrimSpace(challenge), " ")
		schemes = append(schemes, api.Truncate(api.Printable(scheme), 40))
	}
	proxyErr := &ProxyError{
		server: req.Host, status: api.Truncate(api.Printable(resp.Status), 100), remedy: remedyCredentials,
	}
	switch {
	case resp.StatusCode >= http.StatusInternalServerError:
		proxyErr.remedy = remedyUnreachable
	case resp.StatusCode != http.StatusProxyAuthRequired:
		proxyErr.remedy = remedyAllowConnect
	case !slices.ContainsFunc(schemes, func(s string) bool { return strings.EqualFold(s, "Basic") }):
		proxyErr.remedy = fmt.Sprintf("the proxy requires %s, which is not supported: "+
			"enable Basic authentication, exempt this machine, or connect through cntlm",
			strings.Join(schemes, ", "))
	case req.Header.Get("Proxy-Authorization") != "":
		proxyErr.remedy = remedyBadCredentials
	}
	return proxyErr
}

// socksErrorTransport converts refusals by a SOCKS proxy into ProxyErrors.
type socksErrorTransport struct{ http.RoundTripper }

func (s socksErrorTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := s.RoundTripper.RoundTrip(r)
	opErr, ok := errors.AsType[*net.OpError](err)
	if !ok || opErr.Op != "socks connect" {
		return resp, err
	}
	message, replied := strings.CutPrefix(opErr.Err.Error(), "unknown error ")
	proxyErr := &ProxyError{server: hostPort(r.URL), status: message}
	switch {
	case message == "no acceptable authentication methods":
		proxyErr.remedy = remedyCredentials
	case message == "username/password authentication failed":
		proxyErr.remedy = remedyBadCredentials
	case message == "connection not allowed by ruleset":
		proxyErr.remedy = remedyAllowConnect
	case replied:
		proxyErr.remedy = remedyUnreachable
	default: // network error
		return nil, err
	}
	return nil, proxyErr
}
