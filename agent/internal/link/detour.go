package link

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

// ProxyConfig is the proxy by which the server is reached, where there has to be one.
type ProxyConfig struct {
	from        string   // where it was named, as HTTPS_PROXY; or why there is none
	proxy       *url.URL // nil for none
	credentials string   // a file with USER:PASSWORD, read for each request; "" for none
	except      []exception
	always      bool // even to this machine itself: somebody named it for this server alone
}

// Direct goes straight to the server, for a reason.
func Direct(why string) *ProxyConfig { return &ProxyConfig{from: why} }

// NewProxyConfig reads the URL of a proxy. No error has a password in it.
func NewProxyConfig(from, proxy, credentials string) (d *ProxyConfig, err error) {
	d = &ProxyConfig{from: from, credentials: credentials, always: strings.HasPrefix(from, "--")}
	if d.proxy, err = parseProxy(proxy); err != nil {
		return nil, fmt.Errorf("%s: %w", from, err)
	}
	if credentials != "" {
		if _, err := readCredentials(credentials); err != nil {
			return nil, err
		}
	}
	return d, nil
}

// SetNoProxy reads a list of what is reached without the proxy. misfits are entries that
// mean nothing, whether there is a proxy or not.
func (d *ProxyConfig) SetNoProxy(list string) (misfits []error) {
	for entry := range strings.SplitSeq(list, ",") {
		if entry = strings.TrimSpace(entry); entry == "" {
			continue
		}
		e, err := parseException(entry)
		if err != nil {
			misfits = append(misfits, fmt.Errorf("%q %w", entry, err))
			continue
		}
		d.except = append(d.except, e)
	}
	return misfits
}

func parseProxy(text string) (*url.URL, error) {
	if !strings.Contains(text, "://") {
		text = "http://" + text
	}
	lower, _, _ := strings.Cut(strings.ToLower(text), "?")
	if strings.HasPrefix(lower, "pac+") || strings.HasSuffix(lower, ".pac") || strings.HasSuffix(lower, "/wpad.dat") {
		return nil, errors.New("PAC files are not supported: they are programs; name the proxy that this one gives for the server's address")
	}
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" {
		return nil, errors.New("this is no URL of a proxy, as http://USER:PASSWORD@HOST:PORT; in user and password write % as %25, / as %2F, " +
			"# as %23, ? as %3F, : as %3A and @ as %40, or put them into a file (--proxy-credentials)")
	}
	if !slices.Contains([]string{"http", "https", "socks5", "socks5h"}, u.Scheme) {
		return nil, fmt.Errorf("a proxy that speaks %s is not supported; there are http://, https:// and socks5://", u.Scheme)
	}
	if u.Scheme == "https" && strings.ContainsFunc(u.Host, func(r rune) bool { return r > '~' }) { // a transport dials another name, to which dial would speak no TLS
		return nil, errors.New("write the proxy's name as DNS has it, as xn--…")
	}
	u.Path = ""
	return u, nil
}

func readCredentials(path string) (*url.Userinfo, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the proxy's credentials: %w", err)
	}
	user, password, ok := strings.Cut(strings.TrimRight(string(text), "\r\n"), ":")
	if !ok || user == "" || strings.ContainsAny(password, "\r\n") {
		return nil, fmt.Errorf("read the proxy's credentials: %s does not hold one line, USER:PASSWORD", path)
	}
	return url.UserPassword(user, password), nil
}

// Describe is how a server is reached, in words: by which proxy, named where, or why by none.
func (d *ProxyConfig) Describe(server string) string {
	if d.proxy == nil {
		return "no proxy: " + d.from
	}
	to, err := url.Parse(server)
	if err != nil {
		return "no proxy: " + server + " is no URL"
	}
	shown := (&url.URL{Scheme: d.proxy.Scheme, Host: d.proxy.Host}).String() + " (" + d.from + ")"
	if why := d.without(to); why != "" {
		return fmt.Sprintf("no proxy: %s, so not by %s", why, shown)
	}
	return shown
}

// Proxied reports whether a server is reached by a proxy.
func (d *ProxyConfig) Proxied(server string) bool {
	to, err := url.Parse(server)
	return err == nil && d.proxy != nil && d.without(to) == ""
}

// FirstHop is the host:port that is dialled for a server: the proxy's, or its own.
func (d *ProxyConfig) FirstHop(server string) string {
	to, err := url.Parse(server)
	if err != nil {
		return server
	}
	if d.Proxied(server) {
		to = d.proxy
	}
	return dialled(to)
}

func dialled(to *url.URL) string {
	if to.Port() != "" {
		return to.Host
	}
	return net.JoinHostPort(to.Hostname(), map[string]string{"http": "80", "https": "443", "socks5": "1080", "socks5h": "1080"}[to.Scheme])
}

// without says why an address is reached without the proxy; "" where it is not.
func (d *ProxyConfig) without(to *url.URL) string {
	_, port, _ := net.SplitHostPort(dialled(to))
	host := strings.ToLower(to.Hostname())
	address, err := netip.ParseAddr(host)
	if !d.always && (host == "localhost" || err == nil && address.IsLoopback()) {
		return host + " is this machine itself"
	}
	for _, e := range d.except {
		if e.has(host, port, address) {
			return fmt.Sprintf("%q names %s", e.text, host)
		}
	}
	return ""
}

// take fits http.Transport. A proxy that speaks TLS is one that does not here: our
// configuration of TLS is the server's, so dial has done it already.
func (d *ProxyConfig) take(r *http.Request) (*url.URL, error) {
	if d == nil || d.proxy == nil || d.without(r.URL) != "" {
		return nil, nil
	}
	by := *d.proxy
	if by.Scheme == "https" {
		by.Scheme, by.Host = "http", dialled(d.proxy)
	}
	if d.credentials != "" {
		user, err := readCredentials(d.credentials)
		if err != nil {
			return nil, err
		}
		by.User = user
	}
	return &by, nil
}

// to has a proxy that speaks TLS do so, and wants to know that it is the one that was named.
func (d *ProxyConfig) to(next dial, proxies *x509.CertPool) dial {
	if d == nil || d.proxy == nil || d.proxy.Scheme != "https" {
		return next
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: d.proxy.Hostname(), InsecureSkipVerify: true, VerifyConnection: func(shown tls.ConnectionState) error {
		return d.vouched(shown.PeerCertificates, proxies)
	}}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		plain, err := next(ctx, network, address)
		if err != nil || address != dialled(d.proxy) {
			return plain, err
		}
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		sealed := tls.Client(plain, config)
		if err := sealed.HandshakeContext(ctx); err != nil {
			return nil, errors.Join(fmt.Errorf("speak TLS with the proxy: %w", err), plain.Close())
		}
		return sealed, nil
	}
}

// vouched wants the proxy's certificate to be of a CA that the machine trusts anyway,
// or of one of proxies that it was told of.
func (d *ProxyConfig) vouched(chain []*x509.Certificate, proxies *x509.CertPool) error {
	o := x509.VerifyOptions{DNSName: d.proxy.Hostname(), Intermediates: x509.NewCertPool()}
	for _, c := range chain[1:] {
		o.Intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(o)
	if err != nil && proxies != nil {
		o.Roots = proxies
		_, err = chain[0].Verify(o)
	}
	if err != nil {
		return fmt.Errorf("its certificate, issued by %q, is not trusted: %w; name the proxy as its certificate does, and its CA with --proxy-ca", chain[0].Issuer.String(), err)
	}
	return nil
}

// A ProxyError is a proxy that did not let the agent through to the server.
type ProxyError struct {
	server string // host:port
	status string // as "407 Proxy Authentication Required"
	advice string
}

// Error says what to do about it.
func (e *ProxyError) Error() string {
	return fmt.Sprintf("the proxy does not let this machine through to %s: %s; %s", e.server, e.status, e.advice)
}

// What to do about a proxy that refuses.
const (
	adviseLogin   = "it wants a user and a password: put USER:PASSWORD into a file, and name that with --proxy-credentials"
	adviseCorrect = "user or password are wrong"
	adviseAllow   = "have it allow CONNECT to that address and port, or have the server listen on port 443"
	adviseReach   = "see that the server runs, and that the proxy can reach it; where this machine can do so by itself, name that address in NO_PROXY"
)

// connected fits http.Transport: what the proxy said to CONNECT.
func connected(_ context.Context, _ *url.URL, asked *http.Request, answer *http.Response) error {
	if answer.StatusCode == http.StatusOK {
		return nil
	}
	var schemes []string
	for _, challenge := range answer.Header.Values("Proxy-Authenticate") {
		scheme, _, _ := strings.Cut(strings.TrimSpace(challenge), " ")
		schemes = append(schemes, api.Truncate(api.Printable(scheme), 40))
	}
	refused := &ProxyError{server: asked.Host, status: api.Truncate(api.Printable(answer.Status), 100), advice: adviseLogin}
	switch {
	case answer.StatusCode >= http.StatusInternalServerError:
		refused.advice = adviseReach
	case answer.StatusCode != http.StatusProxyAuthRequired:
		refused.advice = adviseAllow
	case !slices.ContainsFunc(schemes, func(s string) bool { return strings.EqualFold(s, "Basic") }):
		refused.advice = fmt.Sprintf("it asks for %s, which is not supported: have it take Basic, or let this machine pass without, or run cntlm in between", strings.Join(schemes, ", "))
	case asked.Header.Get("Proxy-Authorization") != "":
		refused.advice = adviseCorrect
	}
	return refused
}

// socks is a transport whose errors tell of SOCKS proxies as of others.
type socks struct{ http.RoundTripper }

func (s socks) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := s.RoundTripper.RoundTrip(r)
	failed, ok := errors.AsType[*net.OpError](err)
	if !ok || failed.Op != "socks connect" {
		return answer, err
	}
	says, replied := strings.CutPrefix(failed.Err.Error(), "unknown error ")
	refused := &ProxyError{server: dialled(r.URL), status: says}
	switch {
	case says == "no acceptable authentication methods":
		refused.advice = adviseLogin
	case says == "username/password authentication failed":
		refused.advice = adviseCorrect
	case says == "connection not allowed by ruleset":
		refused.advice = adviseAllow
	case replied:
		refused.advice = adviseReach
	default: // of the network
		return nil, err
	}
	return nil, refused
}
