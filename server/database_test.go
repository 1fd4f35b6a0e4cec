package server

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/memnet"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
	"github.com/beckon-fleet/beckon/server/internal/backup"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

func execSQL(t *testing.T, st *store.Store, query string, args ...any) {
	t.Helper()
	err := st.Update(t.Context(), func(tx *store.Tx) error {
		tx.InvalidateKeyedCaches()
		tx.MarkAllChanged()
		_, err := tx.Exec(query, args...)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func countRows(t *testing.T, st *store.Store, table string) (n int) {
	t.Helper()
	err := st.View(t.Context(), func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT COUNT(*) FROM ` + table).Scan(&n)
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func openUnchecked(t *testing.T, url string) *store.Store {
	t.Helper()
	st, err := store.OpenUnchecked(url, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { st.Close() })
	return st
}

func TestSecondServerOnSameDatabaseIsRejected(t *testing.T) {
	t.Parallel()
	storetest.EachURL(t, func(t *testing.T, url string) {
		first := startServer(t, Config{Database: url})
		second := Config{DataDir: t.TempDir(), Database: url}
		if _, err := New(t.Context(), second); !errors.Is(err, store.ErrLocked) {
			t.Errorf("New() = %v, want ErrLocked", err)
		}
		// Backup and CreateAdminToken work while a server holds the database lock.
		createBackup(t, first.cfg, "")
		if _, err := CreateAdminToken(t.Context(), first.cfg); err != nil {
			t.Errorf("CreateAdminToken() = %v, want nil", err)
		}
	})
}

func TestRestoreRejectsDatabaseInUse(t *testing.T) {
	t.Parallel()
	for _, database := range []string{"sqlite", "postgres"} {
		t.Run(database, func(t *testing.T) {
			target := Config{DataDir: t.TempDir()}
			target.Database = "sqlite:" + filepath.Join(target.DataDir, backup.DatabaseFile)
			if database == "postgres" {
				target.Database = storetest.Postgres(t)
			}
			running := startServer(t, Config{Database: target.Database}) // has its own data directory
			data := createBackup(t, running.cfg, "")
			_, err := Restore(t.Context(), target, bytes.NewReader(data), RestoreOptions{Replace: true})
			if !errors.Is(err, store.ErrLocked) {
				t.Errorf("Restore() = %v, want ErrLocked", err)
			}
		})
	}
}

func TestServerStopsWhenAnotherTakesItsLock(t *testing.T) {
	t.Parallel()
	url := storetest.Postgres(t)
	s, err := New(t.Context(), Config{DataDir: t.TempDir(), Database: url, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	storetest.TerminateLockSession(t, url)
	other, err := store.AcquireLock(t.Context(), t.TempDir(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Release()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := s.Run(ctx, Listeners{Agents: listen(t), Operators: listen(t)}); !errors.Is(err, store.ErrLocked) {
		t.Errorf("Run() = %v, want ErrLocked", err)
	}
}

// markLegacySQL makes a database look as if a pre-release version had created it.
const markLegacySQL = `UPDATE migrations SET name = '0001_init.sql' WHERE name LIKE '0001%'`

// wantLegacyRejected checks that the server and the maintenance commands reject
// cfg's database without changing any file in its data directory.
func wantLegacyRejected(t *testing.T, cfg Config) {
	t.Helper()
	// A normal start would delete the first file and recreate the second.
	err := errors.Join(
		os.WriteFile(filepath.Join(cfg.DataDir, ".tmp-1"), nil, 0o600),
		os.Remove(filepath.Join(cfg.DataDir, store.DirLockFile)))
	if err != nil {
		t.Fatal(err)
	}
	before := durabletest.Files(t, cfg.DataDir)
	_, newErr := New(t.Context(), cfg)
	_, tokenErr := CreateAdminToken(t.Context(), cfg)
	_, backupErr := Backup(t.Context(), cfg, io.Discard, "")
	for name, err := range map[string]error{"New": newErr, "CreateAdminToken": tokenErr, "Backup": backupErr} {
		if !errors.Is(err, store.ErrLegacySchema) {
			t.Errorf("%s() = %v, want ErrLegacySchema", name, err)
		}
	}
	if !maps.Equal(before, durabletest.Files(t, cfg.DataDir)) {
		t.Error("the data directory was modified")
	}
}

func TestLegacySQLiteDatabaseIsLeftUntouched(t *testing.T) {
	t.Parallel()
	dir := populatedDataDir(t)
	st := openUnchecked(t, "sqlite:"+filepath.Join(dir, backup.DatabaseFile))
	execSQL(t, st, markLegacySQL)
	crashed := durabletest.Copy(t, dir) // the change is still in the WAL
	st.Close()
	t.Run("after a crash", func(t *testing.T) { wantLegacyRejected(t, Config{DataDir: crashed}) })
	t.Run("after a clean shutdown", func(t *testing.T) { wantLegacyRejected(t, Config{DataDir: dir}) })
}

func TestLegacyPostgresDatabaseIsLeftUntouched(t *testing.T) {
	t.Parallel()
	url := storetest.Postgres(t)
	st := openUnchecked(t, url)
	execSQL(t, st, `CREATE TABLE migrations (name TEXT PRIMARY KEY, checksum TEXT, applied_at BIGINT)`)
	execSQL(t, st, `INSERT INTO migrations VALUES ('0001_init.sql', 'x', 1)`)
	wantLegacyRejected(t, Config{DataDir: populatedDataDir(t), Database: url})
	tables, err := store.PostgresTables(t.Context(), url)
	if n := countRows(t, st, "migrations"); err != nil || n != 1 || !slices.Equal(tables, []string{"migrations"}) {
		t.Errorf("got tables %v and %d migrations, %v; want the database unchanged", tables, n, err)
	}
}

func TestRestoreRejectsLegacyBackup(t *testing.T) {
	t.Parallel()
	dir := populatedDataDir(t)
	target := durabletest.Copy(t, dir)
	st := openUnchecked(t, "sqlite:"+filepath.Join(dir, backup.DatabaseFile))
	execSQL(t, st, markLegacySQL)
	var data bytes.Buffer
	source := backup.Source{
		Store: st, Blobs: blob.Dir(dir), Dir: dir, SecretKeyPath: filepath.Join(dir, backup.SecretKeyFile), Clock: time.Now,
	}
	if _, err := source.Write(t.Context(), &data, ""); err != nil {
		t.Fatal(err)
	}
	before := durabletest.Files(t, target)
	_, err := Restore(t.Context(), Config{DataDir: target}, &data, RestoreOptions{Replace: true})
	if !errors.Is(err, api.Invalid) || !errors.Is(err, store.ErrLegacySchema) {
		t.Errorf("Restore() = %v, want ErrLegacySchema", err)
	}
	if !maps.Equal(before, durabletest.Files(t, target)) {
		t.Error("the data directory was modified")
	}
}

func TestHistoryIsPrunedSoonAfterStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startServerOn(t, Config{}, Listeners{Agents: memnet.New(), Operators: memnet.New()})
		want := countRows(t, s.store, "events")
		execSQL(t, s.store, `INSERT INTO events (id, at, kind) VALUES ('evt_0', 1, 'old')`)
		time.Sleep(time.Minute)
		if got := countRows(t, s.store, "events"); got != want {
			t.Errorf("got %d events a minute after start, want %d", got, want)
		}
	})
}

func TestShutdownStoresTokenLastUseDespiteStalledClient(t *testing.T) {
	t.Parallel()
	url := "sqlite:" + filepath.Join(t.TempDir(), backup.DatabaseFile)
	synctest.Test(t, func(t *testing.T) {
		operators := memnet.New()
		s := startServerOn(t, Config{Database: url}, Listeners{Agents: memnet.New(), Operators: operators})
		request := &http.Request{Header: http.Header{"Authorization": {"Bearer " + s.token}}}
		if _, err := s.svc.Operators.Authenticate(request); err != nil {
			t.Fatal(err)
		}
		// A connection that sends no request uses up the shutdown timeout.
		if _, err := operators.Dial(t.Context(), "tcp", operators.Addr().String()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
	})
	if n := countRows(t, openUnchecked(t, url), "operator_tokens WHERE used_at > 0"); n != 1 {
		t.Errorf("got %d tokens with a last-used time, want 1", n)
	}
}
