// Package inventory sends a Kubernetes cluster's resources to the server, as a
// snapshot followed by deltas.
//
// There is no queue of events. Each delta is the difference between the cluster's
// current resources and those last sent to the server, so changes are coalesced and
// memory stays bounded while the server is unreachable. See PROTOCOL.md,
// "Inventory".
package inventory

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/kubewatch"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/api"
)

// Watcher is the source of the resources. [kubewatch.Watcher] implements it.
type Watcher interface {
	SetScope(api.InventoryScope)
	View() kubewatch.View
	Changed() loop.Signal
}

// Config configures a Syncer.
type Config struct {
	Watcher Watcher // the caller runs it
	Client  *serverclient.Client
	Runner  *loop.Runner
	Log     *slog.Logger
}

// A Syncer keeps the server's inventory of the cluster up to date.
type Syncer struct {
	cfg      Config
	throttle loop.Throttle

	// stepMu is a lock that is held during a step and acquired before mu. It is a
	// channel because testing/synctest cannot wait for a sync.Mutex.
	stepMu  chan struct{}
	session *session // guarded by stepMu; nil until SetScope is called

	mu            sync.Mutex
	scope         *api.InventoryScope
	cancelStep    context.CancelFunc
	configApplied bool // SetScope was called since the last step began
}

// NewSyncer returns a Syncer that sends nothing until [Syncer.SetScope] is called.
func NewSyncer(cfg Config) *Syncer {
	return &Syncer{cfg: cfg, stepMu: make(chan struct{}, 1), cancelStep: func() {}}
}

// SetScope sets which resources are collected and sent, and passes that scope to the
// watcher. The scope must come from a verified configuration. If it has changed,
// SetScope cancels the request in progress and waits for it to finish, so nothing
// outside the new scope is sent after SetScope returns.
//
// Call it for every new configuration, even with the same scope, because the
// server may have discarded the snapshot. Calls must not overlap.
func (s *Syncer) SetScope(scope api.InventoryScope) {
	defer s.cfg.Watcher.Changed().Notify()
	s.mu.Lock()
	s.configApplied = true
	if s.scope != nil && s.scope.Equal(scope) {
		s.mu.Unlock()
		return
	}
	s.scope = &scope
	s.cancelStep()
	s.mu.Unlock()

	s.stepMu <- struct{}{}
	defer func() { <-s.stepMu }()
	s.cfg.Watcher.SetScope(scope)
	s.session = newSession(s.cfg, scope)
}

// Run synchronizes the inventory until ctx is done. It returns an error only if
// the server has revoked the cluster.
func (s *Syncer) Run(ctx context.Context) error {
	return s.cfg.Runner.Run(ctx, "inventory", s.cfg.Watcher.Changed(), s.step)
}

func (s *Syncer) step(ctx context.Context) (time.Duration, error) {
	s.throttle.Wait(ctx)
	s.stepMu <- struct{}{}
	defer func() { <-s.stepMu }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	s.mu.Lock()
	if s.session == nil || !s.session.scope.Equal(*s.scope) {
		s.mu.Unlock()
		return statusInterval, nil // SetScope will wake the loop
	}
	configApplied := s.configApplied
	s.cancelStep, s.configApplied = cancel, false
	s.mu.Unlock()

	if configApplied {
		s.session.resetTimers()
	}
	delay, err := s.session.sync(ctx)
	if ctx.Err() != nil {
		return 0, nil // the scope has changed, or the agent is stopping
	}
	return delay, err
}
