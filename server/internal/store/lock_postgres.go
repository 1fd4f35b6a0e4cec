package store

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"
)

const (
	// serverLockClass ("bckn" in ASCII) is the first half of the advisory lock
	// key. The second is the schema's OID, so that servers using different
	// schemas of one database do not conflict.
	serverLockClass = 0x62636b6e

	lockCheckInterval = time.Second
	lockQueryTimeout  = 10 * time.Second
)

// lockSessionSettings configures the session that holds the lock. lock_timeout
// allows time for PostgreSQL to release the lock of a server that has just exited. The
// TCP settings free the lock about 30 seconds after its holder becomes unreachable.
const lockSessionSettings = `
	SET lock_timeout = '2s';
	SET statement_timeout = 0;
	SET tcp_keepalives_idle = 15;
	SET tcp_keepalives_interval = 5;
	SET tcp_keepalives_count = 3;
	SET tcp_user_timeout = 30000`

// advisoryLock is a PostgreSQL session-level advisory lock, held on a dedicated
// connection.
type advisoryLock struct {
	config *pgx.ConnConfig
	name   string    // unique application_name of this lock's sessions
	shared bool      // conflicts only with exclusive holders
	conn   *pgx.Conn // nil while the lock is not held
}

func acquireAdvisoryLock(ctx context.Context, url string, shared bool) (*advisoryLock, error) {
	config, err := pgx.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	l := &advisoryLock{config: config, name: "beckon-lock-" + rand.Text(), shared: shared}
	config.RuntimeParams["application_name"] = l.name
	if err := l.acquire(ctx); err != nil {
		return nil, err
	}
	return l, nil
}

// acquire opens a new connection and takes the lock on it.
func (l *advisoryLock) acquire(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, lockQueryTimeout)
	defer cancel()
	if l.conn, err = pgx.ConnectConfig(ctx, l.config); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			l.release()
		}
	}()
	if _, err := l.conn.Exec(ctx, lockSessionSettings); err != nil {
		return err
	}
	// After a network failure, our own previous session may still hold the lock.
	_, err = l.conn.Exec(ctx, `
		SELECT pg_terminate_backend(pid) FROM pg_stat_activity
		WHERE application_name = $1 AND pid <> pg_backend_pid()`, l.name)
	if err != nil {
		return err
	}
	function := "pg_advisory_lock"
	if l.shared {
		function += "_shared"
	}
	result, err := l.conn.Exec(ctx, `
		SELECT `+function+`($1, oid::int) FROM pg_namespace WHERE nspname = current_schema()`,
		serverLockClass)
	switch {
	case sqlState(err) == "55P03": // lock_not_available
		return fmt.Errorf("%w: stop it first; servers can share a database only if all of them use --storage", ErrLocked)
	case err == nil && result.RowsAffected() == 0:
		return errors.New("no schema in search_path exists")
	case err != nil:
		return err
	}
	return lockSchemaVersion(ctx, l.conn, SchemaVersion())
}

// maintain implements [Lock.Maintain].
func (l *advisoryLock) maintain(ctx context.Context, log *slog.Logger) error {
	ticker := time.NewTicker(lockCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		if l.conn != nil {
			err := l.ping()
			if err == nil {
				continue
			}
			log.Warn("lost the connection that holds the database lock; reconnecting", "err", err)
			l.release()
		}
		switch err := l.acquire(ctx); {
		case err == nil:
			log.Info("reacquired the database lock")
		case errors.Is(err, ErrLocked):
			return fmt.Errorf("lost the lock on the PostgreSQL database: %w", ErrLocked)
		default:
			log.Debug("failed to reacquire the database lock", "err", err)
		}
	}
}

// ping checks the connection. It cannot be canceled, because that would close
// the connection and release the lock before the server has shut down.
func (l *advisoryLock) ping() error {
	ctx, cancel := context.WithTimeout(context.Background(), lockQueryTimeout)
	defer cancel()
	return l.conn.Ping(ctx)
}

// release closes the connection, which releases the lock.
func (l *advisoryLock) release() {
	if l.conn == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), lockQueryTimeout)
	defer cancel()
	l.conn.Close(ctx)
	l.conn = nil
}
