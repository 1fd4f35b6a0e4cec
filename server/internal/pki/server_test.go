package pki_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
	"github.com/beckon-fleet/beckon/server/internal/pki"
)

func serverCert(t *testing.T, a *pki.Authority) *tls.Certificate {
	t.Helper()
	c, err := a.ServerCertificate()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestServerCertificateNamesAndUsage(t *testing.T) {
	a := open(t, newFleetConfig(t), "Beckon.Example.COM", "192.0.2.7", "2001:db8::7", "localhost", "::ffff:192.0.2.8")
	c := serverCert(t, a).Leaf
	for _, name := range []string{
		api.ServerName, "localhost", "127.0.0.1", "::1", "beckon.example.com", "192.0.2.7", "2001:db8::7", "192.0.2.8",
	} {
		if err := c.VerifyHostname(name); err != nil {
			t.Error(err)
		}
	}
	if host, err := os.Hostname(); err == nil && c.VerifyHostname(host) != nil {
		t.Errorf("certificate does not include the host name %s", host)
	}
	if len(c.IPAddresses) != 5 || slices.Contains(c.DNSNames, "127.0.0.1") {
		t.Errorf("IP addresses = %v, DNS names = %v; want 5 addresses, none as a DNS name", c.IPAddresses, c.DNSNames)
	}
	if !slices.Equal(c.ExtKeyUsage, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}) ||
		c.KeyUsage != x509.KeyUsageDigitalSignature || c.IsCA {
		t.Errorf("usages = %v, %v; want server authentication only", c.ExtKeyUsage, c.KeyUsage)
	}
	if !c.NotAfter.Equal(startTime().Add(365 * 24 * time.Hour)) {
		t.Errorf("NotAfter = %v, want one year from now", c.NotAfter)
	}
	for _, name := range []string{
		"", "a..b", "https://x", "x:8443", "[::1]", "with space", "ünicode", "*.x", strings.Repeat("a", 64),
	} {
		_, err := pki.Open(t.Context(), pki.Config{Names: []string{name}})
		if err == nil || !strings.Contains(err.Error(), "not a host name or an IP address") {
			t.Errorf("Open() with name %q = %v, want an invalid name error", name, err)
		}
	}
}

// The handshake includes the CA, so that an agent can check its pin and verify
// api.ServerName against it.
func TestHandshakeIncludesCA(t *testing.T) {
	a := open(t, newFleetConfig(t))
	serverConn, clientConn := net.Pipe()
	defer serverConn.Close()
	defer clientConn.Close()
	server := tls.Server(serverConn, &tls.Config{
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return a.ServerCertificate() },
	})
	done := make(chan error, 1)
	go func() {
		_, err := server.Write([]byte("x")) // completes the handshake and unblocks the client
		done <- err
	}()
	pool := x509.NewCertPool()
	pool.AddCert(a.CAs()[0])
	client := tls.Client(clientConn, &tls.Config{RootCAs: pool, ServerName: api.ServerName, Time: startTime})
	if _, err := client.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	certs := client.ConnectionState().PeerCertificates
	if len(certs) != 2 || !certs[1].Equal(a.CAs()[0]) {
		t.Errorf("server sent %d certificates, want the leaf and the CA", len(certs))
	}
}

func TestServerCertificateIsReissuedInTime(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		after       time.Duration
		names       []string
		wantReissue bool
	}{
		"one day old":             {day, nil, false},
		"more than a third left":  {240 * day, nil, false},
		"less than a third left":  {245 * day, nil, true},
		"expired long ago":        {3000 * day, nil, true},
		"clock set back an hour":  {-time.Hour, nil, false},
		"clock set back two days": {-2 * day, nil, true},
		"another name":            {day, []string{"new.example"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			now := startTime()
			cfg := withClock(newFleetConfig(t), func() time.Time { return now })
			a := open(t, cfg)
			old := serverCert(t, a).Leaf
			now = now.Add(c.after)
			if c.names != nil { // names can change only at startup
				a = open(t, cfg, c.names...)
			}
			got := serverCert(t, a)
			if got.Leaf.Equal(old) == c.wantReissue {
				t.Fatalf("reissued = %v, want %v", !c.wantReissue, c.wantReissue)
			}
			if !serverCert(t, a).Leaf.Equal(got.Leaf) {
				t.Error("certificate was reissued twice")
			}
			if now.Before(got.Leaf.NotBefore) || now.After(got.Leaf.NotAfter) {
				t.Error("certificate is not currently valid")
			}
			if !bytes.Equal(serverCert(t, open(t, cfg, c.names...)).Certificate[0], got.Certificate[0]) {
				t.Error("certificate changed after reopening")
			}
		})
	}
}

func TestCertificatesExpireWithCA(t *testing.T) {
	now := startTime()
	a := open(t, withClock(newFleetConfig(t), func() time.Time { return now }))
	now = a.CAs()[0].NotAfter.Add(-time.Hour)
	last := serverCert(t, a).Leaf
	_, c, err := a.NodeCertificate("node_1", newCSR(t, nil), a.Pin())
	if err != nil || !last.NotAfter.Equal(a.CAs()[0].NotAfter) || !c.NotAfter.Equal(a.CAs()[0].NotAfter) {
		t.Errorf("CA expires at %v and server certificate at %v, want all expiry times equal (error: %v)",
			a.CAs()[0].NotAfter, last.NotAfter, err)
	}
	now = now.Add(59 * time.Minute)
	if !serverCert(t, a).Leaf.Equal(last) {
		t.Error("certificate was reissued although it cannot be extended")
	}
	now = a.CAs()[0].NotAfter
	if _, err := a.ServerCertificate(); err == nil || !strings.Contains(err.Error(), "the CA expired at 2046-12-01") {
		t.Errorf("ServerCertificate() = %v, want an expired CA error", err)
	}
	if _, _, err := a.NodeCertificate("node_1", newCSR(t, nil), a.Pin()); err == nil {
		t.Error("an expired CA issued a certificate")
	}
}

func TestConcurrentRenewalIssuesOneCertificate(t *testing.T) {
	var mu sync.Mutex
	now := startTime()
	clock := func() time.Time { mu.Lock(); defer mu.Unlock(); return now }
	a := open(t, withClock(newFleetConfig(t), clock))
	mu.Lock()
	now = now.Add(300 * 24 * time.Hour)
	mu.Unlock()
	var wg sync.WaitGroup
	certs := make([]*x509.Certificate, 20)
	for i := range certs {
		wg.Go(func() {
			if c, err := a.ServerCertificate(); err == nil {
				certs[i] = c.Leaf
			}
		})
	}
	wg.Wait()
	for _, c := range certs {
		if c == nil || !c.Equal(certs[0]) {
			t.Fatal("concurrent calls returned different certificates")
		}
	}
}

// Agents can still connect if the renewed certificate cannot be saved.
func TestRenewalOnReadOnlyDisk(t *testing.T) {
	dir := durabletest.SmallDisk(t, 256<<10)
	now := startTime()
	a := open(t, inDir(withClock(newFleetConfig(t), func() time.Time { return now }), dir))
	before := read(t, filepath.Join(dir, "server.pem"))
	durabletest.ReadOnly(t, dir)
	now = now.Add(400 * 24 * time.Hour)
	if c := serverCert(t, a).Leaf; now.After(c.NotAfter) || read(t, filepath.Join(dir, "server.pem")) != before {
		t.Errorf("NotAfter = %v, want a valid certificate and an unchanged file", c.NotAfter)
	}
}
