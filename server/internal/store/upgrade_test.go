package store_test

import (
	"database/sql"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
	"github.com/beckon-fleet/beckon/schema"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// backupSuffix names the copy that an upgrade saves next to the database.
const backupSuffix = ".before-upgrade"

// siblingFiles lists the directory that contains path.
func siblingFiles(t *testing.T, path string) (names []string) {
	t.Helper()
	all, err := os.ReadDir(filepath.Dir(path))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range all {
		names = append(names, e.Name())
	}
	return names
}

func TestUpgradeSavesBackup(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "state.db")
	url := "sqlite:" + path
	s := openWithMigrations(t, url, schemaV1)
	mustExec(t, s, `INSERT INTO t (a) VALUES (1)`)
	closeStore(t, s)
	if got := siblingFiles(t, path); len(got) != 1 {
		t.Errorf("files after the first Open = %v, want only the database", got)
	}
	for range 2 {
		closeStore(t, openWithMigrations(t, url, schemaV2()))
		if got := siblingFiles(t, path); !slices.Equal(got, []string{"state.db", "state.db" + backupSuffix}) {
			t.Errorf("files after the upgrade = %v, want the database and its backup", got)
		}
		if info, err := os.Stat(path + backupSuffix); err != nil || info.Mode() != 0o600 {
			t.Errorf("Stat(backup) = %v, %v; want mode 0600", info, err)
		}
	}

	// Roll back by running the old version on the backup.
	if err := os.Rename(path+backupSuffix, path); err != nil {
		t.Fatal(err)
	}
	s = openWithMigrations(t, url, schemaV1)
	if n := queryInt(t, s, `SELECT COUNT(*) FROM t`); n != 1 {
		t.Errorf("backup has %d rows, want 1", n)
	}
	mustExec(t, s, `INSERT INTO t (a) VALUES (2)`)
	closeStore(t, s)
	closeStore(t, openWithMigrations(t, url, schemaV2())) // upgrading again saves a new backup
	s = openWithMigrations(t, "sqlite:"+path+backupSuffix, schemaV1)
	if n := queryInt(t, s, `SELECT COUNT(*) FROM t`); n != 2 {
		t.Errorf("second backup has %d rows, want 2", n)
	}
	closeStore(t, s)
}

func TestUpgradeNeedsSpaceForBackup(t *testing.T) {
	t.Parallel()
	dir := durabletest.SmallDisk(t, 2<<20)
	path := filepath.Join(dir, "state.db")
	url := "sqlite:" + path
	s := openWithMigrations(t, url, schemaV1)
	mustExec(t, s, `INSERT INTO t (a, b) VALUES (1, $1)`, strings.Repeat("x", 600<<10))
	closeStore(t, s)
	filler := filepath.Join(dir, "filler")
	if err := os.WriteFile(filler, make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := store.OpenWithMigrations(t.Context(), url, migrationFS(t, url, schemaV2()))
	if !store.IsDiskFull(err) || !strings.Contains(err.Error(), "back up before upgrade") {
		if err == nil {
			s.Close()
		}
		t.Errorf("Open() = %v, want a disk full error from the backup", err)
	}
	if got := siblingFiles(t, path); !slices.Equal(got, []string{"filler", "state.db"}) {
		t.Errorf("files after the failed upgrade = %v, want no new ones", got)
	}
	closeStore(t, openWithMigrations(t, url, schemaV1)) // the old version can still open it
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	closeStore(t, openWithMigrations(t, url, schemaV2()))
}

// A server killed during an upgrade must be able to start again. Copying the
// files after each statement captures what a kill at that point would leave.
func TestOpenAfterInterruptedUpgrade(t *testing.T) {
	t.Parallel()
	for name, migrations := range map[string]map[string]string{
		"test schema": schemaV2(), "production schema": productionMigrations(t),
	} {
		t.Run(name, func(t *testing.T) {
			if name == "production schema" {
				testenv.SkipUnlessFull(t) // repeats all migrations for each statement
			}
			path := filepath.Join(t.TempDir(), "state.db")
			url := "sqlite:" + path
			names := slices.Sorted(maps.Keys(migrations))
			valid := migrationFS(t, url, migrations)
			closeStore(t, openWithMigrations(t, url, map[string]string{names[0]: migrations[names[0]]}))
			db, err := sql.Open("sqlite", "file:"+path+"?_pragma=cache_spill(1)&_pragma=cache_size(1)")
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			tx, err := db.Begin()
			if err != nil {
				t.Fatal(err)
			}
			defer tx.Rollback()
			for _, name := range names[1:] {
				for _, statement := range splitStatements(migrations[name]) {
					if _, err := tx.Exec(statement); err != nil {
						t.Fatalf("%s: %v", statement, err)
					}
					crashCopy := filepath.Join(t.TempDir(), "state.db")
					copyDatabase(t, path, crashCopy)
					s, err := store.OpenWithMigrations(t.Context(), "sqlite:"+crashCopy, valid)
					if err != nil {
						t.Fatalf("Open() after a kill following %q: %v", statement, err)
					}
					closeStore(t, s)
				}
			}
		})
	}
}

// productionMigrations returns the real migrations followed by a synthetic one,
// so that there is always an upgrade to test.
func productionMigrations(t *testing.T) map[string]string {
	t.Helper()
	names, err := fs.Glob(schema.Files, "sql/*.sql")
	if err != nil {
		t.Fatal(err)
	}
	migrations := map[string]string{}
	for _, name := range names {
		text, err := fs.ReadFile(schema.Files, name)
		if err != nil {
			t.Fatal(err)
		}
		migrations[filepath.Base(name)] = string(text)
	}
	migrations[fmt.Sprintf("%04d_test.sql", len(names)+1)] = `
		ALTER TABLE nodes ADD COLUMN extra TEXT NOT NULL DEFAULT '';
		CREATE INDEX nodes_extra_idx ON nodes (extra);`
	return migrations
}

var comments = regexp.MustCompile(`--.*`)

func splitStatements(text string) (all []string) {
	for statement := range strings.SplitSeq(comments.ReplaceAllString(text, ""), ";") {
		if strings.TrimSpace(statement) != "" {
			all = append(all, statement)
		}
	}
	return all
}

// copyDatabase copies an open SQLite database and its WAL.
func copyDatabase(t *testing.T, from, to string) {
	t.Helper()
	for _, part := range []string{"", "-wal"} {
		data, err := os.ReadFile(from + part)
		if err == nil {
			err = os.WriteFile(to+part, data, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// Rows written with the initial schema survive all later migrations.
func TestUpgradePreservesRows(t *testing.T) {
	t.Parallel()
	storetest.EachURL(t, func(t *testing.T, url string) {
		const initial = "0001_schema.sql"
		s := openWithMigrations(t, url, map[string]string{initial: productionMigrations(t)[initial]})
		tables := map[string]string{
			"nodes":           `(id, name, status, labels, created_at) VALUES ('node_1', 'web-1', 'active', '{}', 1)`,
			"join_tokens":     `(id, hash, node_id, created_at, expires_at) VALUES ('jtk_1', 'h', 'node_1', 1, 2)`,
			"operator_tokens": `(id, hash, created_at) VALUES ('opt_1', 'h', 1)`,
			"commands": `(id, node_id, seq, kind, payload, state, created_at, expires_at)
				VALUES ('cmd_1', 'node_1', 7, 'stop', '{}', 'acked', 1, 2)`,
			"files": `(id, sha256, size_bytes, created_at, last_used_at) VALUES ('file_1', 's', 3, 1, 1)`,
			"deployments": `(id, app_id, app, node_id, revision, spec, state, command_id, created_at, updated_at)
				VALUES ('dep_1', 'app_1', 'web', 'node_1', 1, '{}', 'removed', 'cmd_1', 1, 1)`,
			"events":           `(id, at, kind) VALUES ('evt_1', 1, 'node_joined')`,
			"idempotency_keys": `(scope, idempotency_key, request_hash, created_at) VALUES ('s', 'n', 'h', 1)`,
		}
		for _, table := range []string{
			"nodes", "join_tokens", "operator_tokens", "commands",
			"files", "deployments", "events", "idempotency_keys",
		} {
			mustExec(t, s, `INSERT INTO `+table+` `+tables[table])
		}
		closeStore(t, s)
		s = openWithMigrations(t, url, productionMigrations(t))
		defer closeStore(t, s)
		for table := range tables {
			if n := queryInt(t, s, `SELECT COUNT(*) FROM `+table); n != 1 {
				t.Errorf("%s has %d rows, want 1", table, n)
			}
		}
		if n := queryInt(t, s, `SELECT seq FROM commands WHERE id = 'cmd_1' AND state = 'acked'`); n != 7 {
			t.Errorf("command seq = %d, want 7", n)
		}
	})
}

func TestOpenSharedDoesNotUpgrade(t *testing.T) {
	t.Parallel()
	storetest.EachURL(t, func(t *testing.T, url string) {
		closeStore(t, openWithMigrations(t, url, schemaV1))
		s, err := store.OpenSharedWithMigrations(t.Context(), url, migrationFS(t, url, schemaV2()))
		if err == nil {
			s.Close()
		}
		if err == nil || !strings.Contains(err.Error(), "belongs to an older version") {
			t.Errorf("OpenShared() = %v, want an error about the older schema", err)
		}
		closeStore(t, openWithMigrations(t, url, schemaV1))
		if s, err = store.OpenSharedWithMigrations(t.Context(), url, migrationFS(t, url, schemaV1)); err != nil {
			t.Fatal(err)
		}
		closeStore(t, s)
	})
}

// Apps in the initial schema have a single container and cannot be converted to
// multi-service apps, so the upgrade fails while any exist.
func TestUpgradeRefusesSingleContainerApps(t *testing.T) {
	t.Parallel()
	storetest.EachURL(t, func(t *testing.T, url string) {
		initial := map[string]string{"0001_schema.sql": productionMigrations(t)["0001_schema.sql"]}
		s := openWithMigrations(t, url, initial)
		mustExec(t, s, `INSERT INTO apps (id, name, spec, placement, created_at, updated_at)
			VALUES ('app_1', 'web', '{}', '{}', 1, 1)`)
		closeStore(t, s)
		_, err := store.OpenWithMigrations(t.Context(), url, migrationFS(t, url, productionMigrations(t)))
		if err == nil || !strings.Contains(err.Error(), "remove all apps and orphans with the previous version") {
			t.Errorf("Open() = %v, want an error that explains how to upgrade", err)
		}
		closeStore(t, openWithMigrations(t, url, initial))
	})
}
