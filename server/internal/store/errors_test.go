package store_test

import (
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

func TestErrorClassification(t *testing.T) {
	for name, c := range map[string]struct {
		err                        error
		full, unavailable, ioError bool
	}{
		"nil":                       {},
		"unrelated":                 {err: errors.New("unrelated")},
		"no space":                  {err: fmt.Errorf("write file: %w", syscall.ENOSPC), full: true},
		"quota":                     {err: syscall.EDQUOT, full: true},
		"postgres disk full":        {err: &pgconn.PgError{Code: "53100"}, full: true},
		"postgres unique":           {err: &pgconn.PgError{Code: "23505"}},
		"postgres shutdown":         {err: fmt.Errorf("x: %w", &pgconn.PgError{Code: "57P01"}), unavailable: true},
		"postgres connection limit": {err: &pgconn.PgError{Code: "53300"}, unavailable: true},
		"postgres connection lost":  {err: &pgconn.PgError{Code: "08006"}, unavailable: true},
		"closed":                    {err: store.ErrClosed, unavailable: true},
		"read-only disk":            {err: fmt.Errorf("write file: %w", syscall.EROFS), ioError: true},
		"bad disk":                  {err: syscall.EIO, ioError: true},
		"postgres standby":          {err: &pgconn.PgError{Code: "25006"}, ioError: true},
		"postgres bad disk":         {err: &pgconn.PgError{Code: "58030"}, ioError: true},
	} {
		if store.IsDiskFull(c.err) != c.full || store.IsUnavailable(c.err) != c.unavailable ||
			store.IsIOError(c.err) != c.ioError {
			t.Errorf("%s: IsDiskFull, IsUnavailable, IsIOError = %v, %v, %v; want %v, %v, %v", name,
				store.IsDiskFull(c.err), store.IsUnavailable(c.err), store.IsIOError(c.err), c.full, c.unavailable, c.ioError)
		}
	}
}

// A full disk loses no committed writes, and writes resume once space is freed.
func TestFullDisk(t *testing.T) {
	dir := durabletest.SmallDisk(t, 4<<20)
	filler := filepath.Join(dir, "filler")
	if err := os.WriteFile(filler, make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	s := openWithMigrations(t, "sqlite:"+filepath.Join(dir, "state.db"), schemaV1)
	defer closeStore(t, s)
	add := func(a int, text string) error {
		return s.Update(t.Context(), func(tx *store.Tx) error {
			_, err := tx.Exec(`INSERT INTO t (a, b) VALUES ($1, $2)`, a, text)
			return err
		})
	}
	var mu sync.Mutex
	var stored, full int64
	var wg sync.WaitGroup
	for i := range 400 {
		wg.Go(func() {
			err := add(i, strings.Repeat("x", 16<<10))
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				stored++
			case store.IsDiskFull(err):
				full++
			default:
				t.Errorf("Update() = %v, want nil or a disk full error", err)
			}
		})
	}
	wg.Wait()
	if n := queryInt(t, s, `SELECT COUNT(*) FROM t`); n != stored || stored == 0 || full == 0 {
		t.Errorf("got %d rows, %d successes and %d failures; want one row per success and some of each", n, stored, full)
	}
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	if err := add(1000, "small"); err != nil {
		t.Errorf("Update() after freeing space: %v", err)
	}
}

func TestLockedSQLiteIsUnavailable(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.db")
	s := openWithMigrations(t, "sqlite:"+path, schemaV1)
	defer closeStore(t, s)
	other, err := sql.Open("sqlite", "file:"+path+"?_pragma=busy_timeout(0)")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	err = s.Update(t.Context(), func(tx *store.Tx) error {
		_, err := other.Exec(`INSERT INTO t (a) VALUES (1)`)
		return err
	})
	if !store.IsUnavailable(err) || store.IsDiskFull(err) {
		t.Errorf("write to a locked database = %v, want an unavailable error", err)
	}
}

func TestDisconnectedPostgresIsUnavailable(t *testing.T) {
	_, err := store.Open(t.Context(), "postgres://b@127.0.0.1:1/x?sslmode=disable", time.Now)
	if !store.IsUnavailable(err) {
		t.Errorf("Open() on a closed port = %v, want an unavailable error", err)
	}
	s := openWithMigrations(t, storetest.Postgres(t), schemaV1)
	defer closeStore(t, s)
	kill := func(tx *store.Tx) error {
		_, err := tx.Exec(`SELECT pg_terminate_backend(pg_backend_pid())`)
		return err
	}
	if err := s.Update(t.Context(), kill); !store.IsUnavailable(err) || store.IsDiskFull(err) {
		t.Errorf("Update() on a terminated connection = %v, want an unavailable error", err)
	}
	if err := s.View(t.Context(), kill); !store.IsUnavailable(err) {
		t.Errorf("View() on a terminated connection = %v, want an unavailable error", err)
	}
	mustExec(t, s, `INSERT INTO t (a) VALUES (1)`)
}
