package store

import (
	"context"
	"database/sql"
	"errors"
	"io/fs"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
)

// OpenWithMigrations is like Open with custom migrations.
func OpenWithMigrations(ctx context.Context, url string, files fs.FS) (*Store, error) {
	return open(ctx, url, time.Now, files, false)
}

// OpenSharedWithMigrations is like OpenShared with custom migrations.
func OpenSharedWithMigrations(ctx context.Context, url string, files fs.FS) (*Store, error) {
	return open(ctx, url, time.Now, files, true)
}

// Golden migrates an empty database and returns the name and contents of its
// golden schema file.
func Golden(ctx context.Context, url string, files fs.FS) (name, text string, err error) {
	s, err := connect(url, time.Now)
	if err != nil {
		return "", "", err
	}
	if err = s.migrate(ctx, files, false); err == nil {
		text, err = s.schema(ctx)
	}
	return s.dialect.goldenFile(), text, errors.Join(err, s.Close())
}

// AbandonConnection simulates a network failure that PostgreSQL has not
// noticed: l stops using its connection, but the session stays open.
func (l *Lock) AbandonConnection() (cleanup func()) {
	conn := l.postgres.conn
	l.postgres.conn = nil
	return func() { conn.Close(context.Background()) }
}

// TakeStatements returns the SQLite statements that have run since the last call.
// It reads them from the prepared statement caches, which it then empties. It also
// limits the store to one read connection, so that no cache is missed.
func (s *Store) TakeStatements(t *testing.T) (statements []string) {
	t.Helper()
	for _, db := range []*sql.DB{s.read, s.write} {
		db.SetMaxOpenConns(1)
		conn, err := db.Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		err = conn.Raw(func(raw any) (err error) {
			c := raw.(*cachingConn)
			for _, stmt := range c.idle {
				statements = append(statements, stmt.query)
				err = errors.Join(err, stmt.driverStmt.Close())
			}
			c.idle = nil
			return err
		})
		if err := errors.Join(err, conn.Close()); err != nil {
			t.Fatal(err)
		}
	}
	return statements
}

// HoldSchemaVersion takes the PostgreSQL advisory lock that a running server holds
// for its schema version (its number of migrations). stop releases the lock.
func HoldSchemaVersion(t *testing.T, url string, version int) (stop func()) {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), url)
	if err == nil {
		t.Cleanup(func() { conn.Close(context.Background()) })
		err = lockSchemaVersion(t.Context(), conn, version)
	}
	if err != nil {
		t.Fatal(err)
	}
	return func() {
		if _, err := conn.Exec(t.Context(), `SELECT pg_advisory_unlock_all()`); err != nil {
			t.Fatal(err)
		}
	}
}
