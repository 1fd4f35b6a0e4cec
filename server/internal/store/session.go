package store

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"
)

// SessionInterval is how often a [Session] must be used to stay open.
const SessionInterval = time.Second

// sessionTimeout is how long a statement may take before the database counts as
// unreachable. A leader that loses its connection therefore detects that within five
// seconds, before PostgreSQL ends its idle session and releases the lock.
const sessionTimeout = 4 * time.Second

const sessionSettings = `
	SET idle_session_timeout = '6s';
	SET lock_timeout = '2s';
	SET synchronous_commit = off`

const (
	leaderLockID = `100`
	leaderLock   = schemaOID + `, ` + leaderLockID
)

// advisoryLocks selects the advisory locks that are held on the current schema. A lock's
// key is a pair: the schema's OID (classid in pg_locks) and a lock ID (objid).
const advisoryLocks = ` FROM pg_locks
	WHERE locktype = 'advisory' AND granted AND objsubid = 2 AND classid = ` + schemaOID + `::oid
		AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`

// LeaderPIDSQL is a query for the process ID of the [Session] that holds the leader
// lock, if any.
const LeaderPIDSQL = `SELECT pid` + advisoryLocks + ` AND objid = ` + leaderLockID

// A Session is a server's dedicated connection to PostgreSQL, which can hold the leader
// lock. PostgreSQL ends it after six idle seconds, so a frozen or partitioned server
// loses the lock. Its writes are not durable.
//
// If a statement times out, all operations on the store fail until a new session
// opens. After any error, the caller must close the session. It is not safe for
// concurrent use.
type Session struct {
	connector *postgresConnector
	conn      *pgx.Conn
}

// OpenSession returns a new session. The store must be on PostgreSQL.
func (s *Store) OpenSession() (*Session, error) {
	d, ok := s.dialect.(postgres)
	if !ok {
		return nil, errors.New("a session requires PostgreSQL")
	}
	config, err := d.connector.config(d.url)
	if err != nil {
		return nil, err
	}
	// With several hosts in the URL, each has its own connect timeout.
	ctx, cancel := context.WithTimeout(context.Background(),
		config.ConnectTimeout*time.Duration(1+len(config.Fallbacks)))
	defer cancel()
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		if errors.Is(err, context.DeadlineExceeded) {
			d.connector.setUnreachable(true)
		}
		return nil, err
	}
	session := &Session{connector: d.connector, conn: conn}
	err = session.run(func(ctx context.Context) error {
		_, err := conn.Exec(ctx, sessionSettings)
		return err
	})
	if err != nil {
		session.Close()
		return nil, err
	}
	d.connector.setUnreachable(false)
	return session, nil
}

// run calls fn with a context that expires after sessionTimeout. Callers cannot pass
// their own context, because canceling a statement would close the connection and
// release the leader lock.
func (s *Session) run(fn func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), sessionTimeout)
	defer cancel()
	err := fn(ctx)
	if err != nil && ctx.Err() != nil || errors.Is(err, ErrDatabaseChanged) {
		s.connector.setUnreachable(true)
	}
	return err
}

// QueryRow returns a Scanner for a statement that yields one row. The statement does
// not run until Scan is called.
func (s *Session) QueryRow(query string, args ...any) Scanner {
	return scannerFunc(func(dest ...any) error {
		return s.run(func(ctx context.Context) error { return s.conn.QueryRow(ctx, query, args...).Scan(dest...) })
	})
}

// Check returns [ErrDatabaseChanged] if the store can no longer use the database.
func (s *Session) Check() error {
	return s.run(func(ctx context.Context) error { return s.connector.checkIdentity(ctx, s.conn) })
}

// TryLockLeader takes the leader lock if it is free, and reports whether it did.
func (s *Session) TryLockLeader() (locked bool, err error) {
	err = s.QueryRow(`SELECT pg_try_advisory_lock(` + leaderLock + `)`).Scan(&locked)
	return locked, err
}

// UnlockLeader releases the leader lock.
func (s *Session) UnlockLeader() error {
	return s.QueryRow(`SELECT pg_advisory_unlock(` + leaderLock + `)`).Scan(new(bool))
}

// Close ends the session, which releases the leader lock.
func (s *Session) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	s.conn.Close(ctx)
}
