package store_test

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
	"github.com/beckon-fleet/beckon/schema"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// withMigration returns schemaV1 and one more migration, which adds a column.
func withMigration(name string) map[string]string {
	all := maps.Clone(schemaV1)
	all[name] = `ALTER TABLE t ADD COLUMN c BIGINT`
	return all
}

func wantErrorText(t *testing.T, what string, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s = %v, want an error containing %q", what, err, want)
	}
}

func checkSession(t *testing.T, s *store.Store) error {
	t.Helper()
	session, err := s.OpenSession()
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close()
	return session.Check()
}

func TestOlderServerRunsOnCompatibleSchema(t *testing.T) {
	t.Parallel()
	url := storetest.Postgres(t)
	old := openWithMigrations(t, url, schemaV1)
	defer closeStore(t, old)
	store.HoldSchemaVersion(t, url, 1)
	closeStore(t, openWithMigrations(t, url, withMigration("0002_c.compatible.sql")))
	mustExec(t, old, `INSERT INTO t (a) VALUES (1)`)
	if err := checkSession(t, old); err != nil {
		t.Errorf("Check() = %v, want nil", err)
	}
	closeStore(t, openWithMigrations(t, url, schemaV1)) // the older server restarts

	mustExec(t, old, `ALTER TABLE t DROP COLUMN b`)
	_, err := store.OpenWithMigrations(t.Context(), url, migrationFS(t, url, schemaV1))
	wantErrorText(t, "Open() without a known column", err, "is missing")
}

func TestIncompatibleMigrationWaitsForOlderServers(t *testing.T) {
	t.Parallel()
	url := storetest.Postgres(t)
	old := openWithMigrations(t, url, schemaV1)
	defer closeStore(t, old)
	stopOld := store.HoldSchemaVersion(t, url, 1)
	store.HoldSchemaVersion(t, url, 2) // the new server itself
	newer := withMigration("0002_c.sql")
	_, err := store.OpenWithMigrations(t.Context(), url, migrationFS(t, url, newer))
	wantErrorText(t, "Open() beside an older server", err, "0002_c.sql is incompatible with older servers")

	stopOld() // as when the older server stops or loses its database connection
	closeStore(t, openWithMigrations(t, url, newer))
	if err := checkSession(t, old); !errors.Is(err, store.ErrDatabaseChanged) {
		t.Errorf("Check() = %v, want ErrDatabaseChanged", err)
	}
	if err := old.View(t.Context(), func(*store.Tx) error { return nil }); !errors.Is(err, api.Unavailable) {
		t.Errorf("View() = %v, want unavailable", err)
	}
}

// nextRelease returns the real migrations and an empty one with the given suffix.
func nextRelease(t *testing.T, suffix string) fs.FS {
	t.Helper()
	files := fstest.MapFS{
		fmt.Sprintf("sql/%04d_next%s", store.SchemaVersion()+1, suffix): {Data: []byte(`SELECT 1`)},
	}
	paths, err := fs.Glob(schema.Files, "sql/*.sql")
	for _, path := range append(paths, "sql.postgres.golden") {
		data, readErr := schema.Files.ReadFile(path)
		files[path], err = &fstest.MapFile{Data: data}, errors.Join(err, readErr)
	}
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func TestRollingUpgradeOfCurrentSchema(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	url := storetest.Postgres(t)
	lock, err := store.AcquireSharedLock(t.Context(), t.TempDir(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Release()
	old := storetest.Open(t, url, time.Now)
	_, err = store.OpenWithMigrations(t.Context(), url, nextRelease(t, ".sql"))
	wantErrorText(t, "Open() with an incompatible migration", err, "incompatible with older servers")
	newer, err := store.OpenWithMigrations(t.Context(), url, nextRelease(t, ".compatible.sql"))
	if err != nil {
		t.Fatal(err)
	}
	closeStore(t, newer)
	path := filepath.Join(t.TempDir(), "snapshot.db")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_, err = old.Snapshot(t.Context(), path)
	wantErrorText(t, "Snapshot() by the older server", err, "back it up with that version")
}

func TestWaitingMigrationDoesNotBlockQueries(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	url := storetest.Postgres(t)
	old := openWithMigrations(t, url, schemaV1)
	defer closeStore(t, old)
	files, migrated := migrationFS(t, url, withMigration("0002_c.compatible.sql")), make(chan error, 1)
	err := old.View(t.Context(), func(tx *store.Tx) error { // a long-running reader, such as a backup
		if _, err := tx.Exec(`SELECT COUNT(*) FROM t`); err != nil {
			return err
		}
		go func() {
			s, err := store.OpenWithMigrations(t.Context(), url, files)
			if err == nil {
				err = s.Close()
			}
			migrated <- err
		}()
		wait.For(t, "the migration to wait for its lock", func() error {
			return old.QueryRow(t.Context(),
				`SELECT 1 FROM pg_locks WHERE relation = 't'::regclass AND NOT granted`).Scan(new(int))
		})
		return old.Update(t.Context(), func(tx *store.Tx) error {
			_, err := tx.Exec(`SET LOCAL lock_timeout = '5s'; INSERT INTO t (a) VALUES (1)`)
			return err
		})
	})
	if err := errors.Join(err, <-migrated); err != nil {
		t.Fatal(err)
	}
}

var (
	sqlComment = regexp.MustCompile(`--.*`)
	additive   = regexp.MustCompile(`^(CREATE TABLE|CREATE INDEX|ALTER TABLE \w+ ADD COLUMN) `)
)

// nonAdditive returns the first statement that could break an older server, or "".
func nonAdditive(migration string) string {
	for text := range strings.SplitSeq(sqlComment.ReplaceAllString(migration, ""), ";") {
		text = strings.Join(strings.Fields(text), " ")
		has := func(s string) bool { return strings.Contains(text, s) }
		if text != "" && !additive.MatchString(text) ||
			has("ADD COLUMN") && has("NOT NULL") && !has("DEFAULT") ||
			strings.Count(text, "REFERENCES") > strings.Count(text, "ON DELETE CASCADE") {
			return text
		}
	}
	return ""
}

func TestCompatibleMigrationsAreAdditive(t *testing.T) {
	for text, want := range map[string]bool{
		"-- a; b\nCREATE TABLE a (b TEXT NOT NULL);\nCREATE INDEX c ON a (b);": true,
		"ALTER TABLE a ADD COLUMN b TEXT NOT NULL DEFAULT ''":                  true,
		"ALTER TABLE a ADD COLUMN b TEXT NOT NULL":                             false,
		"ALTER TABLE a DROP COLUMN b":                                          false,
		"CREATE UNIQUE INDEX c ON a (b)":                                       false,
		"CREATE TABLE a (b TEXT REFERENCES nodes (id))":                        false,
	} {
		if got := nonAdditive(text) == ""; got != want {
			t.Errorf("%q is additive = %v, want %v", text, got, want)
		}
	}
	paths, err := fs.Glob(schema.Files, "sql/*.compatible.sql")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		text, err := schema.Files.ReadFile(path)
		if statement := nonAdditive(string(text)); err != nil || statement != "" {
			t.Errorf("%s is not compatible with older servers: %s (error: %v)", path, statement, err)
		}
	}
}
