// Package mitmproxy implements a TLS-intercepting proxy. It presents its own
// certificate, records all traffic and forwards it to the server.
package mitmproxy

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"log"
	"math/big"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/faultnet"
)

// Issuer is the common name of the proxy's CA.
const Issuer = "Example Corp inspection"

// Proxy is a running TLS-intercepting proxy.
type Proxy struct {
	CA     string             // path of the PEM-encoded CA certificate
	Faults *faultnet.Injector // injects faults between the proxy and the server

	server *http.Server
	next   http.RoundTripper

	mu sync.Mutex
	// traffic has one element per write. Growing a single buffer would stall a large
	// download for seconds under the race detector.
	traffic [][]byte
}

// New serves l until the test ends and connects to the server with dial. Like
// many older proxies, it supports at most TLS 1.2. Each non-nil option may
// modify the HTTP server before it starts.
func New(
	t testing.TB, l net.Listener,
	dial func(ctx context.Context, network, address string) (net.Conn, error), options ...func(*http.Server),
) *Proxy {
	t.Helper()
	certificate, ca := newCertificate(t, l.Addr())
	p := &Proxy{CA: filepath.Join(t.TempDir(), "proxy-ca.pem"), Faults: faultnet.New()}
	transport := &http.Transport{
		DialContext:        dial,
		TLSClientConfig:    &tls.Config{InsecureSkipVerify: true},
		ForceAttemptHTTP2:  true,
		DisableCompression: true,
	}
	p.next = p.Faults.Wrap(transport)
	if err := os.WriteFile(p.CA, ca, 0o600); err != nil {
		t.Fatal(err)
	}
	p.server = &http.Server{
		Handler: &httputil.ReverseProxy{
			Rewrite:       func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "https", r.In.Host },
			Transport:     p,
			FlushInterval: -1,
			ErrorLog:      log.New(io.Discard, "", 0),
		},
		TLSConfig: &tls.Config{Certificates: []tls.Certificate{certificate}, MaxVersion: tls.VersionTLS12},
		ErrorLog:  log.New(io.Discard, "", 0),
	}
	for _, option := range options {
		if option != nil {
			option(p.server)
		}
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		p.server.ServeTLS(l, "", "") // returns when the server is closed
	}()
	t.Cleanup(func() {
		p.server.Close()
		<-done
		p.Faults.Close()
		transport.CloseIdleConnections()
	})
	return p
}

// Traffic returns all requests and responses so far, in plain text.
func (p *Proxy) Traffic() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return string(bytes.Join(p.traffic, nil))
}

// Write appends to the recorded traffic.
func (p *Proxy) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.traffic = append(p.traffic, bytes.Clone(b))
	return len(b), nil
}

// RoundTrip forwards r to the server and records the exchange.
func (p *Proxy) RoundTrip(r *http.Request) (*http.Response, error) {
	reqDump, err := httputil.DumpRequest(r, true)
	if err != nil {
		return nil, err
	}
	p.Write(reqDump)
	resp, err := p.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	respDump, err := httputil.DumpResponse(resp, false)
	if err != nil {
		return nil, err
	}
	p.Write(respDump)
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.TeeReader(resp.Body, p), resp.Body}
	return resp, nil
}

// newCertificate creates a CA and a server certificate for the host names that
// tests use.
func newCertificate(t testing.TB, addr net.Addr) (certificate tls.Certificate, ca []byte) {
	ips := []net.IP{net.IPv4(127, 0, 0, 1)}
	if tcp, ok := addr.(*net.TCPAddr); ok && tcp.IP != nil {
		ips = append(ips, tcp.IP)
	}
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	root := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: Issuer}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().AddDate(-1, 0, 0), NotAfter: time.Now().AddDate(1, 0, 0), KeyUsage: x509.KeyUsageCertSign,
	}
	leaf := &x509.Certificate{
		SerialNumber: big.NewInt(2),
		Subject:      pkix.Name{CommonName: "server"},
		NotBefore:    root.NotBefore,
		NotAfter:     root.NotAfter,
		DNSNames:     []string{"server", "localhost"},
		IPAddresses:  ips,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	var chain [][]byte
	for _, template := range []*x509.Certificate{leaf, root} {
		der, err := x509.CreateCertificate(rand.Reader, template, root, key.Public(), key)
		if err != nil {
			t.Fatal(err)
		}
		chain = append(chain, der)
	}
	ca = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: chain[1]})
	return tls.Certificate{Certificate: chain, PrivateKey: key}, ca
}
