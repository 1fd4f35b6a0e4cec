package store_test

import (
	"bytes"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// migrationFS returns the given migrations together with their golden file for
// the type of database at url.
func migrationFS(t *testing.T, url string, migrations map[string]string) fs.FS {
	t.Helper()
	all := fstest.MapFS{}
	for name, text := range migrations {
		all["sql/"+name] = &fstest.MapFile{Data: []byte(text)}
	}
	scratch := "sqlite:" + filepath.Join(t.TempDir(), "scratch.db")
	if strings.HasPrefix(url, "postgres") {
		scratch = storetest.Postgres(t)
	}
	name, text, err := store.Golden(t.Context(), scratch, all)
	if err != nil {
		t.Fatal(err)
	}
	all[name] = &fstest.MapFile{Data: []byte(text)}
	return all
}

func openWithMigrations(t *testing.T, url string, migrations map[string]string) *store.Store {
	t.Helper()
	s, err := store.OpenWithMigrations(t.Context(), url, migrationFS(t, url, migrations))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func closeStore(t *testing.T, s *store.Store) {
	t.Helper()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

func mustExec(t *testing.T, s *store.Store, query string, args ...any) {
	t.Helper()
	err := s.Update(t.Context(), func(tx *store.Tx) error {
		_, err := tx.Exec(query, args...)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func queryInt(t *testing.T, s *store.Store, query string, args ...any) (n int64) {
	t.Helper()
	err := s.View(t.Context(), func(tx *store.Tx) error { return tx.QueryRow(query, args...).Scan(&n) })
	if err != nil {
		t.Fatal(err)
	}
	return n
}

var (
	schemaV1 = map[string]string{
		"0001_table.sql": "-- one, two\nCREATE TABLE t (a BIGINT PRIMARY KEY, b TEXT NOT NULL DEFAULT 'x,y');",
	}
	secondMigration = map[string]string{
		"0002_more.sql": "ALTER TABLE t ADD COLUMN c BIGINT; CREATE INDEX t_c ON t (c) WHERE c > 0; " +
			"INSERT INTO t (a, c) VALUES (7, 7);",
	}
)

func schemaV2() map[string]string {
	all := maps.Clone(schemaV1)
	maps.Copy(all, secondMigration)
	return all
}

func TestEachMigrationRunsOnce(t *testing.T) {
	t.Parallel()
	storetest.EachURL(t, func(t *testing.T, url string) {
		closeStore(t, openWithMigrations(t, url, schemaV1))
		for range 2 {
			s := openWithMigrations(t, url, schemaV2())
			if n := queryInt(t, s, `SELECT SUM(c) FROM t`); n != 7 {
				t.Errorf("SUM(c) = %d, want 7", n)
			}
			closeStore(t, s)
		}
	})
}

func TestFailedMigrationRollsBack(t *testing.T) {
	t.Parallel()
	storetest.EachURL(t, func(t *testing.T, url string) {
		valid := migrationFS(t, url, schemaV2()).(fstest.MapFS)
		broken := maps.Clone(valid)
		broken["sql/0002_more.sql"] = &fstest.MapFile{
			Data: []byte("ALTER TABLE t ADD COLUMN c BIGINT; INSERT INTO nowhere (a) VALUES (1);"),
		}
		_, err := store.OpenWithMigrations(t.Context(), url, broken)
		if err == nil || !strings.Contains(err.Error(), "0002_more.sql") {
			t.Fatalf("Open() = %v, want an error that names 0002_more.sql", err)
		}
		s, err := store.OpenWithMigrations(t.Context(), url, valid)
		if err != nil {
			t.Fatalf("Open() after a failed migration: %v", err)
		}
		closeStore(t, s)
	})
}

func TestConcurrentMigration(t *testing.T) {
	t.Parallel()
	url := storetest.Postgres(t)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			s, err := store.Open(t.Context(), url, time.Now)
			if err != nil {
				t.Error(err)
				return
			}
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

func TestMigrationNumbersMustBeContiguous(t *testing.T) {
	t.Parallel()
	for name, names := range map[string][]string{
		"gap":            {"0001_a.sql", "0003_b.sql"},
		"duplicate":      {"0001_a.sql", "0001_b.sql"},
		"letter suffix":  {"0001_a.sql", "0002b_b.sql"},
		"starts at zero": {"0000_a.sql", "0001_b.sql"},
		"starts at two":  {"0002_a.sql"},
	} {
		fsys := fstest.MapFS{}
		for _, file := range names {
			fsys["sql/"+file] = &fstest.MapFile{Data: []byte("SELECT 1")}
		}
		_, err := store.OpenWithMigrations(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "state.db"), fsys)
		if err == nil || !strings.Contains(err.Error(), "must be contiguous") {
			t.Errorf("%s: Open() = %v, want a numbering error", name, err)
		}
	}
}

func TestOpenRejectsMismatchedSchema(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		createWith map[string]string
		change     string
		openWith   map[string]string
		want       string
	}{
		"changed migration": {
			schemaV1, "",
			map[string]string{"0001_table.sql": schemaV1["0001_table.sql"] + "\n"},
			"migration 0001_table.sql differs",
		},
		"skipped migration": {
			schemaV2(), `DELETE FROM migrations WHERE name = '0001_table.sql'`, schemaV2(),
			"migration 0001_table.sql was skipped",
		},
		"legacy schema":  {schemaV1, `UPDATE migrations SET name = '0001_init.sql'`, schemaV1, "pre-release version"},
		"newer database": {schemaV2(), "", schemaV1, "a newer version has used this database (schema version 2,"},
		"extra column":   {schemaV1, `ALTER TABLE t ADD COLUMN extra BIGINT`, schemaV1, "is unexpected"},
		"missing column": {schemaV1, `ALTER TABLE t DROP COLUMN b`, schemaV1, "`table t: b "},
		"missing index":  {schemaV2(), `DROP INDEX t_c`, schemaV2(), "`index t_c: CREATE INDEX t_c ON t "},
		"extra table":    {schemaV1, `CREATE TABLE extra (a BIGINT)`, schemaV1, "`table extra: "},
	} {
		t.Run(name, func(t *testing.T) {
			storetest.EachURL(t, func(t *testing.T, url string) {
				s := openWithMigrations(t, url, c.createWith)
				if c.change != "" {
					mustExec(t, s, c.change)
				}
				closeStore(t, s)
				s, err := store.OpenWithMigrations(t.Context(), url, migrationFS(t, url, c.openWith))
				if err == nil {
					s.Close()
				}
				if err == nil || !strings.Contains(err.Error(), c.want) {
					t.Errorf("Open() = %v, want an error containing %q", err, c.want)
				}
			})
		})
	}
}

func TestOpenErrors(t *testing.T) {
	t.Parallel()
	garbage := filepath.Join(t.TempDir(), "state.db")
	if err := os.WriteFile(garbage, bytes.Repeat([]byte("garbage "), 1000), 0o600); err != nil {
		t.Fatal(err)
	}
	for url, want := range map[string]string{
		"":                                       "must be sqlite:PATH",
		"sqlite:":                                "must be sqlite:PATH",
		"state.db":                               "must be sqlite:PATH",
		"mysql://root:sesame@127.0.0.1/":         "must be sqlite:PATH",
		"sqlite:/nowhere/state.db":               "open database /nowhere/state.db: ",
		"sqlite:" + t.TempDir():                  "open database /",
		"sqlite:" + garbage:                      "the file is corrupt; restore it from a backup",
		"postgres://b:sesame@127.0.0.1:1/x":      "open PostgreSQL database: ",
		"postgres://b:sesame@127.0.0.1:notaport": "open PostgreSQL database: ",
	} {
		s, err := store.Open(t.Context(), url, time.Now)
		if err == nil {
			s.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "sesame") {
			t.Errorf("Open(%q) = %v, want an error containing %q and no password", url, err, want)
		}
	}
}

func TestOpenEscapesSQLitePath(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "a b?#%20.db")
	s, err := store.Open(t.Context(), "sqlite:"+path, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	closeStore(t, s)
	if _, err := os.Stat(path); err != nil {
		t.Error(err)
	}
}
