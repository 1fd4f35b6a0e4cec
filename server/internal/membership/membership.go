// Package membership tracks the servers that share a database, and elects the leader
// that runs the fleet's background jobs.
//
// On PostgreSQL, each server updates its row in the servers table once a second, using
// the same database session as for the leader lock. On SQLite, the only server is
// always the leader, and nothing is stored.
package membership

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	// outageGrace is how long nodes get to catch up after a database outage.
	outageGrace = time.Minute
	// maxDeadlineDelay limits how far an outage postpones a deadline.
	maxDeadlineDelay = 15 * time.Minute
)

// Config holds the dependencies of a [Service] and describes this server.
type Config struct {
	Store *store.Store
	Log   *slog.Logger

	Name, Version string
	// Settings are the values that should be the same on all servers, by flag name.
	// Any operator can read them.
	Settings map[string]string
}

// Service is this server's membership. It is safe for concurrent use.
type Service struct {
	cfg       Config
	startedAt time.Time
	active    context.Context // done once the server is draining
	drain     context.CancelFunc

	mu          sync.Mutex
	leader      bool
	connectedAt time.Time // zero while the database is unavailable
	// By the store's clock:
	lastContact, outageStart, outageEnd time.Time

	loggedWarnings []string
}

// New returns a Service. The caller must run [Service.Run].
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, startedAt: cfg.Store.Now()}
	s.active, s.drain = context.WithCancel(context.Background())
	return s
}

func (s *Service) multiServer() bool { return s.cfg.Store.Bus().MultiServer() }

// Run keeps this server registered until ctx is done. Each time the server becomes the
// leader, Run calls lead with a context that is canceled when it loses the leadership.
// Calls do not overlap, and Run waits for the last one.
//
// Run closes started after its first attempt to register. It keeps running during
// database outages, and fails only with [store.ErrDatabaseChanged].
func (s *Service) Run(ctx context.Context, started chan<- struct{}, lead func(context.Context)) error {
	if !s.multiServer() {
		t := s.startTerm(lead)
		close(started)
		<-ctx.Done()
		t.stop()
		return nil
	}
	e := &elector{Service: s, lead: lead}
	defer e.stop()
	err := e.step()
	close(started)
	tick := time.NewTicker(store.SessionInterval)
	defer tick.Stop()
	for draining := s.active.Done(); !errors.Is(err, store.ErrDatabaseChanged); err = e.step() {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		case <-e.termDone():
		case <-draining:
			draining = nil
		}
	}
	return err
}

// Drain marks this server as shutting down. It is no longer ready, and steps down
// as leader.
func (s *Service) Drain() { s.drain() }

// Draining reports whether [Service.Drain] has been called.
func (s *Service) Draining() bool { return s.active.Err() != nil }

// IsLeader reports whether this server is running the leader's jobs.
func (s *Service) IsLeader() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leader
}

func (s *Service) setLeader(leader bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leader = leader
}

// Ready returns [api.Unavailable] if the server is draining, or if its latest write to
// PostgreSQL failed. It does no I/O.
func (s *Service) Ready() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.Draining():
		return api.Errorf(api.Unavailable, "the server is shutting down")
	case s.multiServer() && s.connectedAt.IsZero():
		return api.Errorf(api.Unavailable, "the server's database is unavailable; try again")
	}
	return nil
}

// DeadlineTime returns the time with which to compare a deadline that a node must meet.
// That is now, except during a PostgreSQL outage and for a minute afterward, when it is
// the start of the outage. It is never more than 15 minutes before now.
func (s *Service) DeadlineTime(now time.Time) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.inOutageLocked(now) {
		return now
	}
	return now.Add(-min(max(now.Sub(s.outageStart), 0), maxDeadlineDelay))
}

// inOutageLocked reports whether an outage or its grace period is in progress.
func (s *Service) inOutageLocked(now time.Time) bool {
	return !s.outageStart.IsZero() && (s.connectedAt.IsZero() || now.Sub(s.outageEnd).Abs() < outageGrace)
}

// recordContact records the outcome of an attempt to update this server's row.
func (s *Service) recordContact(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, connected := s.cfg.Store.Now(), !s.connectedAt.IsZero()
	switch {
	case err == nil && !connected:
		if !s.outageStart.IsZero() {
			s.cfg.Log.Info("reconnected to the database")
		}
		s.connectedAt, s.outageEnd = time.Now(), now
	case err != nil && (connected || s.outageStart.IsZero()):
		s.cfg.Log.Warn("lost the database session; not ready until reconnected", "err", err)
		if s.lastContact.IsZero() {
			s.lastContact = now
		}
		if !s.inOutageLocked(now) {
			s.outageStart = s.lastContact
		}
		s.connectedAt = time.Time{}
	}
	if err == nil {
		s.lastContact = now
	}
}

// connectedFor returns how long the database has been available without interruption.
func (s *Service) connectedFor() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.connectedAt.IsZero() {
		return 0
	}
	return time.Since(s.connectedAt)
}
