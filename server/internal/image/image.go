// Package image resolves image tags to digests and stores the credentials for
// private registries. It never reads the server's Docker configuration.
package image

import (
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// Config configures a [Service].
type Config struct {
	Store *store.Store
	Vault *vault.Vault
	Log   *slog.Logger
	// Transport sends requests to registries. If it is nil, no registry is
	// contacted: nodes resolve all tags, and logins are stored unverified.
	Transport http.RoundTripper
	// AgentURL is the URL at which nodes reach the server.
	AgentURL string
}

// Service resolves image tags and manages registry logins.
type Service struct {
	store      *store.Store
	vault      *vault.Vault
	log        *slog.Logger
	transport  http.RoundTripper
	localNodes bool // nodes run on the server's machine

	resolved, failed atomic.Int64 // numbers of successful and failed tag lookups
}

// New returns a Service.
func New(cfg Config) *Service {
	agentURL, err := url.Parse(cfg.AgentURL)
	return &Service{
		store: cfg.Store, vault: cfg.Vault, log: cfg.Log, transport: cfg.Transport,
		localNodes: err == nil && isLoopback(agentURL.Host),
	}
}

// mayContact reports whether the server should send requests to a registry. On a
// node, a loopback address refers to the node itself, so the server contacts such a
// registry only if the nodes run on the server's machine.
func (s *Service) mayContact(host string) bool {
	return s.transport != nil && (s.localNodes || !isLoopback(host))
}

// isLoopback reports whether host, which may have a port, names this machine.
func isLoopback(host string) bool {
	host = strings.ToLower((&url.URL{Host: host}).Hostname())
	if addr, err := netip.ParseAddr(host); err == nil {
		return addr.IsLoopback() || addr.IsUnspecified()
	}
	return host == "localhost" || strings.HasSuffix(host, ".localhost")
}
