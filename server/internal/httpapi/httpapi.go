// Package httpapi exposes the server's services as the agent API and the
// operator API.
//
// The endpoints are listed in routes.go. A request passes through middleware
// that authenticates the caller and checks the protocol version. Package rest
// then decodes it, calls a service method and encodes the result.
package httpapi

import (
	"log/slog"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/metric"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

// Config configures a [Server]. All fields are required unless noted.
type Config struct {
	Version  string            // server version, for status and metrics
	AgentURL string            // URL at which nodes reach the agent API
	Protocol api.ProtocolRange // supported protocol versions
	Clock    func() time.Time
	Log      *slog.Logger
	Stopping <-chan struct{} // closed at shutdown

	// TokenCheckInterval is how often a long-running request rechecks its
	// operator token.
	TokenCheckInterval time.Duration
	// NoPerNodeMetrics omits the Prometheus series whose number grows with the fleet.
	NoPerNodeMetrics bool
	// Certificate is the operator listener's own certificate. It may be nil.
	Certificate *pki.ExternalCertificate
}

// Server provides the HTTP handlers of both APIs.
type Server struct {
	cfg       Config
	store     *store.Store
	authority *pki.Authority
	svc       *wiring.Services
	registry  *metric.Registry
	started   time.Time
	ready     sqliteWriteCheck // used by /readyz
	downloads downloadLimiter

	credentials knownCredentials
}

// New returns a Server for svc, which must have been built on st and authority.
func New(st *store.Store, authority *pki.Authority, svc *wiring.Services, cfg Config) *Server {
	return &Server{
		cfg:       cfg,
		store:     st,
		authority: authority,
		svc:       svc,
		registry:  metric.New(cfg.Log),
		started:   cfg.Clock().UTC(),
	}
}
