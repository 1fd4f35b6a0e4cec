// Package pki manages the cluster CA, the key that signs commands and other
// messages to agents, and the server and node certificates. Each private key is
// stored in the same file as its certificate, so the two are always updated
// together. See PROTOCOL.md, "Identity".
package pki

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/internal/durable"
)

// Files in the data directory, in addition to KeysFile.
const (
	serverCertFile = "server.pem"
	caCertFile     = "ca.crt" // the CA certificate alone, for curl --cacert
)

// Authority issues the cluster's certificates. It is safe for concurrent use.
type Authority struct {
	dir   string
	clock func() time.Time
	names []string // sorted subject alternative names for the server certificate
	trust atomic.Pointer[trustState]

	mu     sync.Mutex // guards server and serializes updates to trust
	server bundle
}

// Open loads the keys in dir, generating them on first start. It fails rather
// than regenerate a corrupt or lost KeysFile, but reissues a corrupt server
// certificate. names lists additional host names and IP addresses for the
// server certificate.
func Open(dir string, clock func() time.Time, names []string) (*Authority, error) {
	allNames, err := serverNames(names)
	if err != nil {
		return nil, err
	}
	a := &Authority{dir: dir, clock: clock, names: allNames}
	if err := a.loadKeys(); err != nil {
		return nil, err
	}
	if err := a.writeCACert(); err != nil {
		return nil, err
	}
	return a, a.loadServerCert()
}

func (a *Authority) path(file string) string { return filepath.Join(a.dir, file) }

// exists reports whether file exists in the data directory.
func (a *Authority) exists(file string) bool {
	_, err := os.Lstat(a.path(file))
	return !errors.Is(err, fs.ErrNotExist)
}

// writeCACert writes the newest CA certificate to caCertFile if it has changed.
func (a *Authority) writeCACert() error {
	want := []byte(seal.EncodeCertificate(a.CAs()[0]))
	got, err := os.ReadFile(a.path(caCertFile))
	if err == nil && bytes.Equal(got, want) {
		return nil
	}
	return durable.Write(a.path(caCertFile), want, 0o644)
}

// State describes the cluster's trusted CAs.
type State struct {
	Generation int64               // increases with each change; agents then refetch the trusted keys
	Since      time.Time           // when this generation began
	CAs        []*x509.Certificate // newest first; there are two during a rotation
}

// State returns the current state.
func (a *Authority) State() State {
	t := a.trust.Load()
	s := State{t.generation, t.since, []*x509.Certificate{t.current.ca.cert}}
	if t.next != nil {
		s.CAs = []*x509.Certificate{t.next.ca.cert, t.current.ca.cert}
	}
	return s
}

// CAs returns the trusted CA certificates, newest first.
func (a *Authority) CAs() []*x509.Certificate { return a.State().CAs }

// Pin returns the fingerprint of the newest CA, which new agents use to verify the
// server when they join.
func (a *Authority) Pin() seal.Pin { return seal.PinOf(a.CAs()[0]) }

// Signer returns the current signing key. Do not cache it, because a rotation
// replaces it.
func (a *Authority) Signer() seal.Signer { return a.trust.Load().current.signer() }

// TrustDocument returns the unsigned document that lists the CAs and keys
// agents should trust. See PROTOCOL.md, "Trust document".
func (a *Authority) TrustDocument(nonce string) api.TrustDocument {
	document := a.trust.Load().document
	document.Nonce, document.ServerTime = nonce, a.clock().UTC()
	return document
}

// ServerCertificate returns the TLS server certificate. Its chain includes the
// CA, so that clients can check their pin during the handshake. Call it for
// each handshake: it reissues the certificate when a third of its lifetime
// remains, or when the names or the CA have changed.
func (a *Authority) ServerCertificate() (*tls.Certificate, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.renewServerCert(); err != nil {
		return nil, err
	}
	return &tls.Certificate{
		Certificate: append([][]byte{a.server.cert.Raw}, a.trust.Load().chain...),
		PrivateKey:  a.server.key,
		Leaf:        a.server.cert,
	}, nil
}
