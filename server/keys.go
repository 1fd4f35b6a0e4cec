package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// openKeys opens the vault and the CA. It generates keys only if both the database and
// the data directory are new, because existing nodes would not trust new keys.
func openKeys(ctx context.Context, cfg Config, st *store.Store) (*vault.Vault, *pki.Authority, error) {
	var empty, used bool
	err := st.View(ctx, func(tx *store.Tx) (err error) {
		if empty, err = vault.IsEmpty(tx); err != nil {
			return err
		}
		// Checking for operator tokens is not enough to detect a database in use,
		// because operators can sign in with OpenID Connect instead.
		return tx.QueryRow(`
			SELECT EXISTS (SELECT 1 FROM operator_tokens) OR EXISTS (SELECT 1 FROM nodes)
				OR EXISTS (SELECT 1 FROM audit)`).Scan(&used)
	})
	if err != nil {
		return nil, nil, err
	}
	initialized := pki.Initialized(cfg.DataDir)
	if initialized && empty && !used {
		return nil, nil, fmt.Errorf("the database is empty, but %s belongs to an existing fleet: check --database, "+
			"restore a backup with `beckon restore --replace`, or use an empty data directory for a new fleet", cfg.DataDir)
	}
	openVault := vault.Open
	if cfg.Storage != "" && st.Bus().MultiServer() {
		openVault = vault.OpenShared
	}
	v, err := openVault(ctx, st, cfg.SecretKeyFile)
	if err != nil {
		return nil, nil, err
	}
	authority, err := pki.Open(ctx, pki.Config{
		Store: st, Vault: v, Dir: cfg.DataDir, Clock: cfg.Clock, Names: cfg.TLSNames, Generate: !used && !initialized,
	})
	if errors.Is(err, pki.ErrNoKeys) {
		err = fmt.Errorf("%w: restore a backup, because nodes would not trust new keys", err)
	}
	return v, authority, err
}

// handshakeRefreshTimeout limits how long a TLS handshake waits for the database.
const handshakeRefreshTimeout = time.Second

// fleetCertificate returns the server certificate issued by the fleet CA. It first
// reloads the keys, in case another server has rotated the CA.
func (s *Server) fleetCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	ctx, cancel := context.WithTimeout(hello.Context(), handshakeRefreshTimeout)
	defer cancel()
	// During a database outage, complete the handshake so that the client gets a 503.
	_ = s.authority.Refresh(ctx)
	return s.authority.ServerCertificate()
}
