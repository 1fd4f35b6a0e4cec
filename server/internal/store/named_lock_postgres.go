package store

import (
	"context"
	"errors"
	"net/url"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/beckon-fleet/beckon/server/internal/admission"
)

// Each named lock has a second advisory lock, its gate. A request for the exclusive
// lock takes the gate first, and a request for the shared lock needs the gate to be
// free. Shared holders therefore cannot starve an exclusive request.
const (
	lockKey = `hashtextextended(current_schema() || '/' || $1::text, 0)`
	gateKey = `hashtextextended(current_schema() || '/' || $1::text, 1)`
)

// lockStep holds the queries that try to take an advisory lock and that release it.
type lockStep struct{ try, release string }

var (
	exclusiveSteps = []lockStep{
		{`SELECT pg_try_advisory_lock(` + gateKey + `)`, `SELECT pg_advisory_unlock(` + gateKey + `)`},
		{`SELECT pg_try_advisory_lock(` + lockKey + `)`, `SELECT pg_advisory_unlock(` + lockKey + `)`},
	}
	sharedSteps = []lockStep{{
		`SELECT CASE WHEN pg_try_advisory_xact_lock_shared(` + gateKey + `)
			THEN pg_try_advisory_lock_shared(` + lockKey + `) ELSE FALSE END`,
		`SELECT pg_advisory_unlock_shared(` + lockKey + `)`,
	}}
)

// remoteLocks holds a server's named locks as advisory locks. All locks share one
// connection, and waiters poll instead of blocking, so they cannot exhaust a
// connection pool. PostgreSQL lets a session take a lock that it already holds, so
// callers must first hold the [localLock] to exclude other goroutines.
type remoteLocks struct {
	database postgres

	mu      sync.Mutex
	session *lockSession // nil until the first use
	closed  bool
}

// acquire takes a lock and returns the session that holds it.
func (l *remoteLocks) acquire(
	ctx context.Context, name string, mode LockMode,
) (session *lockSession, release func(), err error) {
	name = url.QueryEscape(name) // invalid text would fail a query, which closes the session
	for range 2 {                // the connection may have broken while it was idle
		if session, err = l.connect(ctx); err != nil {
			break
		}
		if release, err = session.acquire(ctx, name, mode); session.ctx.Err() == nil {
			break
		}
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, ErrLockBusy) {
		err = lockUnavailable(err)
	}
	return session, release, err
}

// connect returns the current session, or a new one if it has failed.
func (l *remoteLocks) connect(ctx context.Context) (*lockSession, error) {
	ctx, cancel := context.WithTimeout(ctx, lockQueryTimeout) // includes the wait for mu
	defer cancel()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, ErrClosed
	}
	if l.session != nil && l.session.ctx.Err() == nil {
		return l.session, nil
	}
	// Use the store's application name, so that the leader (the server that holds the
	// leader lock) can find and terminate this session if this server freezes.
	config, err := l.database.connector.config(l.database.url)
	if err != nil {
		return nil, err
	}
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Exec(ctx, lockSessionSettings); err != nil {
		return nil, errors.Join(err, conn.Close(ctx))
	}
	l.session = &lockSession{conn: conn}
	l.session.ctx, l.session.cancel = context.WithCancel(context.Background())
	return l.session, nil
}

func (l *remoteLocks) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	if s := l.session; s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.close()
	}
}

// lockSession is a connection that holds advisory locks.
type lockSession struct {
	ctx    context.Context // done once the locks are lost
	cancel context.CancelFunc

	mu   sync.Mutex
	conn *pgx.Conn
}

func (s *lockSession) acquire(ctx context.Context, name string, mode LockMode) (release func(), err error) {
	steps, taken := exclusiveSteps, 0
	if mode&LockShared != 0 {
		steps = sharedSteps
	}
	release = func() {
		for i := taken - 1; i >= 0; i-- {
			_, _ = s.query(steps[i].release, name) // on failure, query closes the session, which unlocks
		}
	}
	for attempt := 0; taken < len(steps) && err == nil; attempt++ {
		var ok bool
		switch ok, err = s.query(steps[taken].try, name); {
		case err != nil:
		case ok:
			taken++
		case mode&LockNoWait != 0:
			err = ErrLockBusy
		default:
			admission.ReleaseSlot(ctx)
			backoff(ctx, attempt)
			err = ctx.Err()
		}
	}
	if err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// query runs a query that returns a boolean. It closes the session on failure,
// because the state of its locks is then unknown.
func (s *lockSession) query(query string, args ...any) (result bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.ctx.Err(); err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), lockQueryTimeout)
	defer cancel()
	if err = s.conn.QueryRow(ctx, query, args...).Scan(&result); err != nil {
		s.close()
	}
	return result, err
}

// close releases all locks. The caller must hold s.mu.
func (s *lockSession) close() {
	s.cancel()
	ctx, cancel := context.WithTimeout(context.Background(), lockQueryTimeout)
	defer cancel()
	s.conn.Close(ctx)
}

// watch returns when ctx is done or the session has failed.
func (s *lockSession) watch(ctx context.Context) {
	ticker := time.NewTicker(lockCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.ctx.Done():
			return
		case <-ticker.C:
			_, _ = s.query(`SELECT TRUE`) // a failure cancels s.ctx
		}
	}
}
