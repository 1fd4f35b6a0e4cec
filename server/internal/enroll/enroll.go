// Package enroll manages fleet membership: join tokens, joining, approval,
// certificate renewal, CA rotation, renaming and relabeling, revocation and
// leaving. See PROTOCOL.md, "Identity".
package enroll

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/access"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/controller"
	"github.com/beckon-fleet/beckon/server/internal/helm"
	"github.com/beckon-fleet/beckon/server/internal/mesh"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/presence"
	"github.com/beckon-fleet/beckon/server/internal/release"
	"github.com/beckon-fleet/beckon/server/internal/secret"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Config holds the dependencies of a [Service]. All fields are required.
type Config struct {
	Store      *store.Store
	Hub        *nudge.Hub
	Authority  *pki.Authority
	Presence   *presence.Tracker
	Nodes      *node.Service
	Commands   *command.Service
	Secrets    *secret.Service
	Access     *access.Service
	Mesh       *mesh.Service
	Controller *controller.Controller
	Releases   *release.Service
	Clock      func() time.Time
	Log        *slog.Logger
	AgentURL   string      // server URL shown in join commands
	KubeAgent  helm.Source // chart and image in Helm commands
}

// Service adds nodes to the fleet and removes them.
type Service struct {
	store      *store.Store
	hub        *nudge.Hub
	authority  *pki.Authority
	presence   *presence.Tracker
	nodes      *node.Service
	commands   *command.Service
	secrets    *secret.Service
	access     *access.Service
	mesh       *mesh.Service
	controller *controller.Controller
	releases   *release.Service
	clock      func() time.Time
	log        *slog.Logger
	agentURL   string
	kubeAgent  helm.Source

	approveMu sync.Mutex // serializes approvals, because hashing an approval code uses 64 MiB
}

// New returns a Service.
func New(cfg Config) *Service {
	return &Service{
		store: cfg.Store, hub: cfg.Hub, authority: cfg.Authority, presence: cfg.Presence,
		nodes: cfg.Nodes, commands: cfg.Commands, clock: cfg.Clock, log: cfg.Log, agentURL: cfg.AgentURL,
		secrets: cfg.Secrets, access: cfg.Access, mesh: cfg.Mesh, controller: cfg.Controller, releases: cfg.Releases,
		kubeAgent: cfg.KubeAgent,
	}
}

// retryOnConflict runs a transaction that activates a node, up to three times.
// A conflict means that a concurrent request claimed the same machine ID or name.
// The next attempt sees that node, and rejects the machine or picks another name.
func (s *Service) retryOnConflict(ctx context.Context, fn func(*store.Tx) error) (err error) {
	for range 3 {
		if err = s.store.Mutate(ctx, fn); !s.store.IsUniqueViolation(err) {
			break
		}
	}
	return err
}
