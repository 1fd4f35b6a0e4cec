// Package registryhealth checks whether the node can use the built-in registry.
// Heartbeats report the result. See PROTOCOL.md, "Health".
package registryhealth

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// The time between successful registry checks is random within this range.
	minInterval = 45 * time.Second
	maxInterval = 65 * time.Second
	// retryDelay is the minimum time between a failed check and the next.
	retryDelay = 5 * time.Second
	// failureLimit is the number of consecutive failed checks at which the
	// registry is unreachable.
	failureLimit = 2
)

// Config holds the dependencies of a [Monitor].
type Config struct {
	Engine  *docker.Driver
	Status  *status.Tracker
	Trigger *status.HeartbeatTrigger
	Client  *serverclient.Client
	Jitter  *retry.Jitter
	Log     *slog.Logger
}

// Monitor checks whether the node can use the built-in registry.
//
// It checks only right after a successful heartbeat, and a failed heartbeat
// discards earlier failures. So it sends nothing during an outage of the whole
// server or network, and the node is not degraded when it reconnects.
type Monitor struct {
	cfg    Config
	wakeup loop.Signal

	mu               sync.Mutex
	health           *api.RegistryHealth // nil if unknown
	failures         int                 // consecutive failed checks
	failedHeartbeats int                 // since the agent started
	nextAt           time.Time           // earliest time of the next request
}

// New returns a Monitor.
func New(cfg Config) *Monitor {
	return &Monitor{cfg: cfg, wakeup: loop.NewSignal()}
}

// Run checks the registry until ctx is done.
func (m *Monitor) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.wakeup:
			m.check(ctx)
		}
	}
}

// Health returns the health to report, or nil if it is unknown.
func (m *Monitor) Health() *api.RegistryHealth {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.health
}

// RecordHeartbeat records the result of a heartbeat.
func (m *Monitor) RecordHeartbeat(err error) {
	if err == nil {
		m.wakeup.Notify()
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failedHeartbeats++
	if m.failures > 0 {
		m.health, m.failures = nil, 0
	}
}

func (m *Monitor) check(ctx context.Context) {
	engine, known := m.cfg.Status.Runtimes().Health[string(api.RuntimeDocker)]
	if !known {
		return
	}
	if !engine.Available {
		m.reset(api.RegistryHealth{})
		return
	}
	if err := m.cfg.Engine.CheckRegistrySupport(ctx); errors.Is(err, docker.Unsupported) {
		m.reset(api.RegistryHealth{Configured: true, Error: err.Error()})
		return
	}
	m.mu.Lock()
	due, failedHeartbeats := !time.Now().Before(m.nextAt), m.failedHeartbeats
	m.mu.Unlock()
	if !due {
		return
	}
	_, err := serverclient.Call(ctx, m.cfg.Client, api.GetRegistry, api.RegistryRequest{}, 0)
	if ctx.Err() == nil {
		m.record(err, failedHeartbeats)
	}
}

// reset records a result that does not depend on the server.
func (m *Monitor) reset(health api.RegistryHealth) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failures, m.nextAt = 0, time.Time{}
	m.setLocked(health)
}

// record records the result of a request. failedHeartbeats is the value of
// m.failedHeartbeats when the request began. A failed request is ignored if a
// heartbeat has failed since then.
func (m *Monitor) record(err error, failedHeartbeats int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case err == nil || errors.Is(err, api.NotFound): // an older server has no registry
		m.failures = 0
		m.nextAt = time.Now().Add(minInterval + m.cfg.Jitter.UpTo(maxInterval-minInterval))
		m.setLocked(api.RegistryHealth{Configured: err == nil, Reachable: err == nil})
	case failedHeartbeats == m.failedHeartbeats:
		m.failures++
		m.nextAt = time.Now().Add(retryDelay)
		m.setLocked(api.RegistryHealth{
			Configured: true, Reachable: m.failures < failureLimit,
			Error: api.Truncate(status.FormatError(err), api.MaxMessage),
		})
	}
}

// setLocked stores health, and reports it at once if it changes whether the node is
// degraded.
func (m *Monitor) setLocked(health api.RegistryHealth) {
	wasDegraded := m.health != nil && m.health.Configured && !m.health.Reachable
	degraded := health.Configured && !health.Reachable
	m.health = &health
	switch {
	case degraded == wasDegraded:
		return
	case degraded:
		m.cfg.Log.Warn("the built-in registry is unreachable; this node gets no new instances", "err", health.Error)
	default:
		m.cfg.Log.Info("the built-in registry is no longer unreachable")
	}
	m.cfg.Trigger.Wakeup.Notify()
}
