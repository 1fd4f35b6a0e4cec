package pki

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable"
)

// serverNames returns the sorted names for the server certificate: the built-in
// ones, the host name and the given extra names.
func serverNames(extra []string) ([]string, error) {
	names := []string{api.ServerName, "localhost", "127.0.0.1", "::1"}
	if host, err := os.Hostname(); err == nil {
		if name, err := normalizeName(host); err == nil {
			names = append(names, name)
		}
	}
	for _, text := range extra {
		name, err := normalizeName(text)
		if err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// normalizeName validates a host name or IP address and returns its canonical
// form.
func normalizeName(text string) (string, error) {
	if ip, err := netip.ParseAddr(text); err == nil {
		return ip.Unmap().WithZone("").String(), nil
	}
	name := strings.TrimSuffix(strings.ToLower(text), ".")
	for label := range strings.SplitSeq(name, ".") {
		invalid := func(c rune) bool { return (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' && c != '_' }
		if label == "" || len(label) > 63 || len(name) > 253 || strings.ContainsFunc(label, invalid) {
			return "", fmt.Errorf("%q is not a host name or an IP address: omit any scheme or port", text)
		}
	}
	return name, nil
}

// loadServerCert loads the server certificate. Clients trust it only through
// the CA, so a corrupt file is simply quarantined and replaced.
func (a *Authority) loadServerCert() error {
	b, err := readBundle(a.path(serverCertFile))
	// A certificate from another CA is not corrupt: the CA may have been rotated
	// while this server was stopped.
	if err == nil && bytes.Equal(b.cert.AuthorityKeyId, a.keys.Load().current.ca.cert.SubjectKeyId) {
		err = a.checkServerCert(b)
	}
	switch {
	case err == nil:
		a.server = b
	case !errors.Is(err, fs.ErrNotExist):
		moved, moveErr := durable.Quarantine(a.path(serverCertFile), a.clock())
		if moveErr != nil {
			return moveErr
		}
		slog.Warn("reissuing unusable server certificate", "err", err, "moved_to", moved)
	}
	if a.needsServerCert(a.clock()) {
		return a.issueServerCert(a.clock())
	}
	return nil
}

func (a *Authority) checkServerCert(b bundle) error {
	if err := b.cert.CheckSignatureFrom(a.keys.Load().current.ca.cert); err != nil {
		return fmt.Errorf("not issued by the current CA: %w", err)
	}
	if !slices.Equal(b.cert.ExtKeyUsage, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}) ||
		len(b.cert.UnknownExtKeyUsage) > 0 {
		return errors.New("not a server certificate")
	}
	return nil
}

// renewServerCert reissues the certificate if needed. A new certificate that
// cannot be saved is used anyway; the next start issues another.
func (a *Authority) renewServerCert() error {
	now := a.clock()
	if !a.needsServerCert(now) {
		return nil
	}
	err := a.issueServerCert(now)
	if err != nil && a.needsServerCert(now) {
		return err
	}
	if err != nil {
		slog.Warn("failed to save the new server certificate", "err", err)
	}
	return nil
}

// needsServerCert reports whether the certificate is missing, is not yet valid,
// has the wrong names or issuer, or has less than a third of its lifetime left.
// A valid certificate that expires with the CA cannot be extended.
func (a *Authority) needsServerCert(now time.Time) bool {
	c, ca := a.server.cert, a.keys.Load().current.ca.cert
	if c == nil || now.Before(c.NotBefore) || !slices.Equal(namesOf(c), a.names) ||
		!bytes.Equal(c.AuthorityKeyId, ca.SubjectKeyId) {
		return true
	}
	expiresWithCA := c.NotAfter.Equal(ca.NotAfter) && now.Before(c.NotAfter)
	return !expiresWithCA && c.NotAfter.Sub(now) < c.NotAfter.Sub(c.NotBefore)/3
}

func namesOf(c *x509.Certificate) []string {
	names := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	slices.Sort(names)
	return names
}

// issueServerCert generates a key and certificate, starts using them, and then
// saves them.
func (a *Authority) issueServerCert(now time.Time) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return fmt.Errorf("generate server key: %w", err)
	}
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: api.ServerName},
		NotBefore:   now.Add(-backdate),
		NotAfter:    now.Add(serverCertTTL),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, name := range a.names {
		if ip, err := netip.ParseAddr(name); err == nil {
			template.IPAddresses = append(template.IPAddresses, ip.AsSlice())
		} else {
			template.DNSNames = append(template.DNSNames, name)
		}
	}
	cert, err := a.keys.Load().current.issue(template, now, key.Public())
	if err != nil {
		return err
	}
	a.server = bundle{key, cert}
	return a.server.write(a.path(serverCertFile))
}
