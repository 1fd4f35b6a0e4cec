// Package pki manages the fleet CA, the key that signs commands and other
// messages to agents, and the server and node certificates. The CA and signing keys
// are in the vault, so all servers share them. Each server has its own TLS
// certificate in its data directory. See PROTOCOL.md, "Identity".
package pki

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Authority issues the fleet's certificates. It is safe for concurrent use.
//
// Methods without a transaction use the keys in memory. Call [Authority.Refresh]
// first if another server may have rotated them.
type Authority struct {
	store *store.Store
	vault Vault
	dir   string // data directory; empty if created by Load
	clock func() time.Time
	names []string // sorted subject alternative names for the server certificate
	keys  atomic.Pointer[Keys]

	mu     sync.Mutex // guards server and serializes updates to keys
	server bundle
}

// Config configures [Open].
type Config struct {
	Store *store.Store
	Vault Vault
	Dir   string // data directory
	Clock func() time.Time
	// Names lists additional host names and IP addresses for the server certificate.
	Names []string
	// Generate permits new keys if there are none. Set it only for a new fleet,
	// because existing nodes would not trust them.
	Generate bool
}

// Open loads the keys from the database. If it has none, Open generates them if
// cfg.Generate is set, and returns [ErrNoKeys] otherwise. It then writes the CA
// certificate and a server certificate to the data directory, as needed.
func Open(ctx context.Context, cfg Config) (*Authority, error) {
	names, err := serverNames(cfg.Names)
	if err != nil {
		return nil, err
	}
	var k *Keys
	err = cfg.Store.Update(ctx, func(tx *store.Tx) error {
		if k, err = Read(tx, cfg.Vault); !errors.Is(err, ErrNoKeys) || !cfg.Generate {
			return err
		}
		if k, err = generateKeys(tx.Now); err != nil {
			return err
		}
		return k.save(tx, cfg.Vault)
	})
	if err != nil {
		return nil, err
	}
	if err := k.WriteCACert(cfg.Dir); err != nil {
		return nil, err
	}
	a := &Authority{store: cfg.Store, vault: cfg.Vault, dir: cfg.Dir, clock: cfg.Clock, names: names}
	a.keys.Store(k)
	return a, a.loadServerCert()
}

func generateKeys(now time.Time) (*Keys, error) {
	current, err := newKeySet(now)
	if err != nil {
		return nil, fmt.Errorf("generate keys: %w", err)
	}
	k := &Keys{generation: 1, since: now, current: current}
	return k, k.buildDocumentAndChain(now)
}

// Load returns an Authority for the existing keys without changing anything, so that
// maintenance commands can sign while servers are running. It has no server
// certificate.
func Load(ctx context.Context, st *store.Store, v Vault, clock func() time.Time) (*Authority, error) {
	a := &Authority{store: st, vault: v, clock: clock}
	if err := a.reload(ctx); err != nil {
		return nil, err
	}
	return a, nil
}

// Refresh loads the keys if another server has changed them. After it returns nil,
// a reflects every rotation step that completed before the call. It normally does
// not query the database.
func (a *Authority) Refresh(ctx context.Context) error {
	if !a.store.Bus().MultiServer() {
		return nil
	}
	generation, err := generationCache.Get(ctx, a.store, "",
		func(tx *store.Tx, _ string) (int64, error) { return readGeneration(tx) })
	if err != nil || generation <= a.keys.Load().generation {
		return err
	}
	return a.reload(ctx)
}

func (a *Authority) reload(ctx context.Context) error {
	var k *Keys
	err := a.store.View(ctx, func(tx *store.Tx) (err error) {
		k, err = Read(tx, a.vault)
		return err
	})
	if err == nil {
		a.use(k)
	}
	return err
}

// use switches to the committed keys k, unless newer ones are already in use.
func (a *Authority) use(k *Keys) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if old := a.keys.Load(); old != nil && old.generation >= k.generation {
		return
	}
	a.keys.Store(k)
	if a.dir == "" {
		return
	}
	if err := errors.Join(k.WriteCACert(a.dir), a.renewServerCert()); err != nil { // retried later
		slog.Warn("failed to update the certificate files", "err", err)
	}
}

// KeysIn returns the keys that tx sees, which may differ from those in memory.
func (a *Authority) KeysIn(tx *store.Tx) (*Keys, error) {
	generation, err := readGeneration(tx)
	if err != nil {
		return nil, err
	}
	if k := a.keys.Load(); k.generation == generation {
		return k, nil
	}
	return Read(tx, a.vault)
}

func (a *Authority) path(file string) string { return filepath.Join(a.dir, file) }

// State returns the state of the keys that are in memory.
func (a *Authority) State() State { return a.keys.Load().State() }

// RestoredAt returns the time of the latest restore in Unix milliseconds, or 0. The
// value is stored in the vault along with the keys, so an attacker who can only write to
// the database cannot increase it to fake a restore.
func (a *Authority) RestoredAt() int64 { return a.keys.Load().restoredAt }

// CAs returns the trusted CA certificates, newest first.
func (a *Authority) CAs() []*x509.Certificate { return a.State().CAs }

// Pin returns the fingerprint of the newest CA, which new agents use to verify the
// server when they join.
func (a *Authority) Pin() seal.Pin { return seal.PinOf(a.CAs()[0]) }

// Signer returns the current signing key. Do not cache it, because a rotation
// replaces it.
func (a *Authority) Signer() seal.Signer { return a.keys.Load().Signer() }

// TrustDocument returns the unsigned document that lists the CAs and keys
// agents should trust. See PROTOCOL.md, "Trust document".
func (a *Authority) TrustDocument(nonce string) api.TrustDocument {
	document := a.keys.Load().document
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
		Certificate: append([][]byte{a.server.cert.Raw}, a.keys.Load().chain...),
		PrivateKey:  a.server.key,
		Leaf:        a.server.cert,
	}, nil
}
