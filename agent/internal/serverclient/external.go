package serverclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// ErrForbiddenAddress is returned for a request to the node itself or to a
// link-local address, where cloud providers serve credentials.
var ErrForbiddenAddress = errors.New("loopback, link-local and this node's own addresses are not allowed")

// metadataAddresses are cloud metadata services outside the link-local ranges.
var metadataAddresses = []string{"fd00:ec2::254", "100.100.100.200", "168.63.129.16"}

// ExternalClient returns a client for untrusted URLs. It uses the agent's proxy
// settings and never presents the node's certificate. Requests and redirects to
// forbidden addresses fail with [ErrForbiddenAddress].
func (c *Client) ExternalClient() *http.Client {
	return &http.Client{Transport: externalTransport{c.cfg.Proxy, c.cfg.ProxyCAs}}
}

type externalTransport struct {
	proxy    *ProxyConfig
	proxyCAs *x509.CertPool
}

func (t externalTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	proxy, err := t.proxy.proxyURL(r)
	if err != nil {
		return nil, err
	}
	host, dialer := r.URL.Hostname(), &net.Dialer{Timeout: dialTimeout}
	if proxy == nil {
		// Checking the address being dialed prevents DNS rebinding.
		dialer.Control = func(_, address string, _ syscall.RawConn) error {
			target, err := netip.ParseAddrPort(address)
			return cmp.Or(err, checkAddress(target.Addr()))
		}
	} else if err := checkHost(r.Context(), host); err != nil {
		return nil, err
	}
	transport := &http.Transport{
		Proxy: http.ProxyURL(proxy), OnProxyConnectResponse: checkConnectResponse,
		DialContext:         t.proxy.wrapDial(dialer.DialContext, t.proxyCAs),
		TLSHandshakeTimeout: dialTimeout, ResponseHeaderTimeout: callTimeout,
		DisableKeepAlives: true, DisableCompression: true,
		TLSClientConfig: &tls.Config{
			InsecureSkipVerify: true, // replaced by VerifyConnection
			VerifyConnection: func(cs tls.ConnectionState) error {
				return verifyHost(cs.PeerCertificates, host, t.proxyCAs)
			},
		},
	}
	r = r.Clone(r.Context())
	r.Header.Del("Referer") // after a redirect, it would reveal a presigned URL
	return transport.RoundTrip(r)
}

// disguisedHost matches hosts such as 2130706433, 0x7f.1 and app.localhost, which
// some proxies map to a loopback address without using DNS.
var disguisedHost = regexp.MustCompile(`(?i)(^|\.)(\d+|0x[0-9a-f]*|localhost)\.?$`)

// checkHost checks a host that a proxy will resolve. It allows a name that the
// node cannot resolve, because many proxied networks have no public DNS.
func checkHost(ctx context.Context, host string) error {
	addrs, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if len(addrs) == 0 && disguisedHost.MatchString(host) {
		return ErrForbiddenAddress
	}
	for _, addr := range addrs {
		if err := checkAddress(addr); err != nil {
			return err
		}
	}
	return nil
}

func checkAddress(addr netip.Addr) error {
	addr = addr.Unmap().WithZone("")
	own, err := net.InterfaceAddrs()
	isOwn := slices.ContainsFunc(own, func(a net.Addr) bool {
		return strings.HasPrefix(a.String(), addr.String()+"/")
	})
	if isOwn || !addr.IsGlobalUnicast() || slices.Contains(metadataAddresses, addr.String()) {
		return ErrForbiddenAddress
	}
	return err
}
