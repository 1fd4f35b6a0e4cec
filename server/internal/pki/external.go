package pki

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// ExternalCertificate is a server certificate in PEM files that another program,
// such as certbot, renews. It is safe for concurrent use.
type ExternalCertificate struct {
	certFile, keyFile string
	log               *slog.Logger
	current           atomic.Pointer[tls.Certificate]

	mu      sync.Mutex
	lastErr string // the last reload error, so that a repeated error is logged once
}

// LoadExternal reads a certificate chain and its key.
func LoadExternal(certFile, keyFile string, log *slog.Logger) (*ExternalCertificate, error) {
	cert, err := tls.LoadX509KeyPair(certFile, keyFile)
	if err != nil {
		return nil, fmt.Errorf("load TLS certificate %s and key %s: %w", certFile, keyFile, err)
	}
	e := &ExternalCertificate{certFile: certFile, keyFile: keyFile, log: log}
	e.current.Store(&cert)
	return e, nil
}

// Reload reads the files again. If they are unusable, as they may be during a
// renewal, it logs a warning and retains the current certificate.
func (e *ExternalCertificate) Reload() {
	e.mu.Lock()
	defer e.mu.Unlock()
	cert, err := tls.LoadX509KeyPair(e.certFile, e.keyFile)
	if err != nil {
		if err.Error() != e.lastErr {
			e.log.Warn("failed to reload the TLS certificate; serving the previous one", "file", e.certFile, "err", err)
		}
		e.lastErr = err.Error()
		return
	}
	e.lastErr = ""
	if previous := e.current.Swap(&cert); !previous.Leaf.Equal(cert.Leaf) {
		e.log.Info("reloaded the TLS certificate", "file", e.certFile, "expires", cert.Leaf.NotAfter)
	}
}

// For returns the certificate if it covers a TLS server name, and nil otherwise.
// Clients that dial an IP address send no name.
func (e *ExternalCertificate) For(serverName string) *tls.Certificate {
	cert := e.current.Load()
	if serverName == "" && len(cert.Leaf.IPAddresses) > 0 || cert.Leaf.VerifyHostname(serverName) == nil {
		return cert
	}
	return nil
}

// ExpiresAt returns the expiry time of the certificate being served.
func (e *ExternalCertificate) ExpiresAt() time.Time { return e.current.Load().Leaf.NotAfter }
