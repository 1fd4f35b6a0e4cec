// Package storetest provides empty SQLite and PostgreSQL databases for tests.
package storetest

import (
	"context"
	"crypto/rand"
	"database/sql"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Each runs fn as a subtest on a new SQLite store and a new PostgreSQL store.
// See [Postgres] for when the latter is skipped.
func Each(t *testing.T, fn func(*testing.T, *store.Store)) {
	t.Helper()
	EachAt(t, time.Now, fn)
}

// EachAt is like [Each] with a custom clock.
func EachAt(t *testing.T, clock func() time.Time, fn func(*testing.T, *store.Store)) {
	t.Helper()
	EachMigratedURL(t, func(t *testing.T, url string) { fn(t, Open(t, url, clock)) })
}

// Open opens the database at url and closes it when the test finishes. A new
// SQLite database is copied from a template, which is faster than migrating it.
func Open(t *testing.T, url string, clock func() time.Time) *store.Store {
	t.Helper()
	if path, ok := strings.CutPrefix(url, "sqlite:"); ok && store.CheckExists(url) != nil {
		CopyTemplate(t, path)
	}
	s, err := open(t.Context(), url, clock)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	s.VerifyCacheHits(true)
	return s
}

// open opens the database at url. It skips schema verification for a reused
// PostgreSQL schema (see MigratedPostgres), which was verified when it was created.
func open(ctx context.Context, url string, clock func() time.Time) (*store.Store, error) {
	if strings.Contains(url, "search_path="+pooledPrefix) {
		return store.OpenUnchecked(url, clock)
	}
	return store.Open(ctx, url, clock)
}

// CopyTemplate writes a migrated, empty SQLite database to path.
func CopyTemplate(t *testing.T, path string) {
	t.Helper()
	data, err := sqliteTemplate()
	if err == nil {
		err = os.WriteFile(path, data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// sqliteTemplate returns the contents of a migrated, empty SQLite database.
var sqliteTemplate = sync.OnceValues(func() ([]byte, error) {
	dir, err := os.MkdirTemp("", "storetest")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "template.db")
	s, err := store.Open(context.Background(), "sqlite:"+path, time.Now)
	if err != nil {
		return nil, err
	}
	if err := s.Close(); err != nil {
		return nil, err
	}
	return os.ReadFile(path)
})

// EachURL is like [Each], but passes the URL of an empty database for the test
// to open.
func EachURL(t *testing.T, fn func(t *testing.T, url string)) {
	t.Helper()
	t.Run("sqlite", func(t *testing.T) {
		fn(t, "sqlite:"+filepath.Join(t.TempDir(), "state.db"))
	})
	t.Run("postgres", func(t *testing.T) { fn(t, Postgres(t)) })
}

// EachMigratedURL is like [EachURL], but the database already has its tables,
// which is much faster.
func EachMigratedURL(t *testing.T, fn func(t *testing.T, url string)) {
	t.Helper()
	t.Run("sqlite", func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "state.db")
		CopyTemplate(t, path)
		fn(t, "sqlite:"+path)
	})
	t.Run("postgres", func(t *testing.T) { fn(t, MigratedPostgres(t)) })
}

// Postgres returns the URL of a new, empty schema on the server named by
// BECKON_TEST_POSTGRES. It skips the test under -short and, except in CI, when
// the variable is unset.
func Postgres(t *testing.T) string {
	t.Helper()
	serverURL := postgresServer(t)
	return withSchema(t, serverURL, createSchema(t, serverURL))
}

func postgresServer(t *testing.T) string {
	t.Helper()
	testenv.SkipIfShort(t)
	serverURL := os.Getenv("BECKON_TEST_POSTGRES")
	if serverURL == "" {
		testenv.SkipOrFailInCI(t, "set BECKON_TEST_POSTGRES to a PostgreSQL URL "+
			"(example: postgres://user@127.0.0.1/postgres?sslmode=disable)")
	}
	return serverURL
}

func withSchema(t *testing.T, serverURL, name string) string {
	t.Helper()
	u, err := url.Parse(serverURL)
	if err != nil {
		t.Fatal(err)
	}
	query := u.Query()
	query.Set("search_path", name)
	u.RawQuery = query.Encode()
	return u.String()
}

func createSchema(t *testing.T, serverURL string) (name string) {
	t.Helper()
	db, err := sql.Open("pgx", serverURL)
	if err != nil {
		t.Fatal(err)
	}
	name = "t" + strings.ToLower(rand.Text())
	if _, err := db.Exec("CREATE SCHEMA " + name); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if _, err := db.Exec("DROP SCHEMA " + name + " CASCADE"); err != nil {
			t.Error(err)
		}
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	return name
}

// LockSessionPID returns the process ID of the PostgreSQL session that holds
// the [store.Lock] for url, or 0 if there is none.
func LockSessionPID(t *testing.T, url string) (pid int) {
	t.Helper()
	queryPostgres(t, url, &pid, `
		SELECT COALESCE(MAX(pid), 0) FROM pg_locks
		WHERE locktype = 'advisory' AND granted AND objid = current_schema()::regnamespace::oid`)
	return pid
}

// TerminateLockSession terminates the PostgreSQL session that holds the
// [store.Lock] for url, as a database restart would.
func TerminateLockSession(t *testing.T, url string) {
	t.Helper()
	var terminated bool
	queryPostgres(t, url, &terminated, `SELECT pg_terminate_backend($1)`, LockSessionPID(t, url))
	if !terminated {
		t.Fatal("no session holds the database lock")
	}
}

func queryPostgres(t *testing.T, url string, dest any, query string, args ...any) {
	t.Helper()
	db, err := sql.Open("pgx", url)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := db.QueryRow(query, args...).Scan(dest); err != nil {
		t.Fatal(err)
	}
}
