package ingress

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/caddy"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// recheckInterval is how often a host that has a certificate is checked again.
	recheckInterval  = 10 * time.Minute
	handshakeTimeout = 5 * time.Second
)

// certMonitor tracks certificates. It connects to Caddy to fetch the certificates that
// clients receive, and reads issuance errors from Caddy's log.
type certMonitor struct {
	log       *caddy.Log[caddy.TLSEntry]
	stale     atomic.Bool // makes the next check fetch all certificates; set after a reload or renewal
	checkedAt time.Time
	presented map[string]*x509.Certificate // certificate that Caddy serves, by host
	errors    map[string]string            // last issuance error, by host
}

func newCertMonitor(log *caddy.Log[caddy.TLSEntry]) certMonitor {
	return certMonitor{log: log, presented: map[string]*x509.Certificate{}, errors: map[string]string{}}
}

// check returns the certificate status of each host that uses TLS, sorted by host.
// address is the address of Caddy's HTTPS listener.
func (c *certMonitor) check(
	ctx context.Context, address string, hosts map[string]api.Route,
) (all []api.CertificateStatus) {
	if c.stale.Swap(false) || time.Since(c.checkedAt) > recheckInterval {
		c.presented, c.checkedAt = map[string]*x509.Certificate{}, time.Now()
	}
	c.log.Read(c.record)
	maps.DeleteFunc(c.errors, func(host, _ string) bool {
		return hosts[host].TLS != api.TLSACME && hosts[host].TLS != api.TLSInternal
	})
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout+time.Duration(len(hosts))*20*time.Millisecond)
	defer cancel()
	for _, host := range slices.Sorted(maps.Keys(hosts)) {
		if hosts[host].TLS == api.TLSNone {
			continue
		}
		if c.presented[host] == nil {
			// Until a host has its own certificate, Caddy may present a wildcard.
			cert := fetchCertificate(ctx, address, host)
			if cert != nil && (hosts[host].TLS == api.TLSCustom || slices.Contains(cert.DNSNames, host)) {
				c.presented[host] = cert
			}
		}
		all = append(all, certificateStatus(host, c.presented[host], c.errors[host], time.Now()))
	}
	return all
}

// record updates a host's last error from an entry of Caddy's log.
func (c *certMonitor) record(e caddy.TLSEntry) {
	switch {
	case strings.Contains(e.Error, context.Canceled.Error()):
		// A reload interrupted the attempt, and Caddy starts another.
	case e.Error != "":
		c.errors[e.Host] = api.Truncate(e.Error, api.MaxRouteMessage)
	case strings.HasSuffix(e.Message, "successfully"):
		delete(c.errors, e.Host)
		if c.presented[e.Host] != nil { // a renewal, which Caddy is about to load
			c.stale.Store(true)
		}
	}
}

// fetchCertificate returns the certificate that is served for a host, or nil.
func fetchCertificate(ctx context.Context, address, host string) (leaf *x509.Certificate) {
	dialer := tls.Dialer{Config: &tls.Config{
		ServerName:         strings.Replace(host, "*", "wildcard-check", 1),
		InsecureSkipVerify: true, // the certificate is only inspected
		VerifyConnection: func(s tls.ConnectionState) error {
			leaf = s.PeerCertificates[0]
			return nil
		},
	}}
	if conn, err := dialer.DialContext(ctx, "tcp", address); err == nil {
		conn.Close()
	}
	return leaf
}

func certificateStatus(host string, cert *x509.Certificate, lastError string, now time.Time) api.CertificateStatus {
	s := api.CertificateStatus{Host: host, State: api.CertPending, Error: lastError}
	switch {
	case cert != nil:
		s.State, s.Issuer, s.ExpiresAt = api.CertValid, api.Truncate(cert.Issuer.CommonName, 100), &cert.NotAfter
		if now.After(cert.NotAfter) {
			s.State = api.CertExpired
		}
	case lastError != "":
		s.State = api.CertFailed
	}
	return s
}
