package store_test

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// forEachStore runs fn on SQLite and PostgreSQL stores that contain table t.
func forEachStore(t *testing.T, fn func(*testing.T, *store.Store)) {
	t.Helper()
	storetest.EachURL(t, func(t *testing.T, url string) {
		s := openWithMigrations(t, url, schemaV1)
		defer closeStore(t, s)
		fn(t, s)
	})
}

func TestReadModifyWriteIsAtomic(t *testing.T) {
	forEachStore(t, func(t *testing.T, s *store.Store) {
		mustExec(t, s, `CREATE TABLE counter (n BIGINT)`)
		mustExec(t, s, `INSERT INTO counter (n) VALUES (0)`)
		const callers, times = 50, 20
		var wg sync.WaitGroup
		for range callers {
			wg.Go(func() {
				for range times {
					err := s.Update(t.Context(), func(tx *store.Tx) error {
						var n int64
						if err := tx.QueryRow(`SELECT n FROM counter`).Scan(&n); err != nil {
							return err
						}
						_, err := tx.Exec(`UPDATE counter SET n = $1`, n+1)
						return err
					})
					if err != nil {
						t.Errorf("Update() = %v, want nil", err)
					}
				}
			})
		}
		wg.Wait()
		if n := queryInt(t, s, `SELECT n FROM counter`); n != callers*times {
			t.Errorf("counter = %d, want %d", n, callers*times)
		}
	})
}

// A failed update does not affect concurrent updates, whatever the cause.
func TestFailedUpdateDoesNotAffectOthers(t *testing.T) {
	errRejected := errors.New("rejected")
	failures := map[string]func(tx *store.Tx, cancel func()) error{
		"invalid statement": func(tx *store.Tx, _ func()) error {
			_, err := tx.Exec(`INSERT INTO nowhere (a) VALUES (1)`)
			return err
		},
		"duplicate key": func(tx *store.Tx, _ func()) error {
			_, err := tx.Exec(`INSERT INTO t (a) VALUES (-1)`)
			return err
		},
		"returned error": func(*store.Tx, func()) error { return errRejected },
		"panic":          func(*store.Tx, func()) error { panic("a bug") },
		"goexit":         func(*store.Tx, func()) error { exitGoroutine(); return nil },
		"unclosed rows": func(tx *store.Tx, _ func()) error {
			_, err := tx.Query(`INSERT INTO t (a) VALUES (1000000), (1000001) RETURNING a`)
			return errors.Join(err, errRejected)
		},
		"canceled": func(tx *store.Tx, cancel func()) error {
			go cancel() // cancel during a write statement
			_, err := tx.Exec(`
				INSERT INTO t (a) WITH RECURSIVE r (n) AS (SELECT 1000 UNION ALL SELECT n + 1 FROM r WHERE n < 3000)
				SELECT n FROM r`)
			return errors.Join(err, errRejected)
		},
	}
	for name, fn := range failures {
		t.Run(name, func(t *testing.T) {
			forEachStore(t, func(t *testing.T, s *store.Store) {
				mustExec(t, s, `INSERT INTO t (a) VALUES (-1)`)
				var wg sync.WaitGroup
				for i := range 60 {
					wg.Go(func() {
						ctx, cancel := context.WithCancel(t.Context())
						defer cancel()
						err := s.Update(ctx, func(tx *store.Tx) error {
							if _, err := tx.Exec(`INSERT INTO t (a) VALUES ($1)`, i); err != nil {
								return err
							}
							if i%6 == 0 {
								return fn(tx, cancel)
							}
							return nil
						})
						if (err != nil) != (i%6 == 0) {
							t.Errorf("caller %d: %v", i, err)
						}
					})
				}
				wg.Wait()
				if n := queryInt(t, s, `SELECT COUNT(*) FROM t`); n != 51 {
					t.Errorf("got %d rows, want 51", n)
				}
			})
		})
	}
}

// exitGoroutine calls runtime.Goexit the way t.Fatal does, without failing the
// test.
func exitGoroutine() { new(testing.T).SkipNow() }

func TestRowsLeftOpenAreClosedByTheCommit(t *testing.T) {
	forEachStore(t, func(t *testing.T, s *store.Store) {
		for i := range int64(20) {
			err := s.Update(t.Context(), func(tx *store.Tx) error {
				rows, err := tx.Query(`INSERT INTO t (a) VALUES ($1), ($2) RETURNING a`, 2*i, 2*i+1)
				if err == nil {
					rows.Next()
				}
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		if n := queryInt(t, s, `SELECT COUNT(*) FROM t`); n != 40 {
			t.Errorf("got %d rows, want 40", n)
		}
	})
}

func TestViewIsReadOnlySnapshot(t *testing.T) {
	forEachStore(t, func(t *testing.T, s *store.Store) {
		count := func(tx *store.Tx) (n int) {
			if err := tx.QueryRow(`SELECT COUNT(*) FROM t`).Scan(&n); err != nil {
				t.Error(err)
			}
			return n
		}
		mustExec(t, s, `INSERT INTO t (a) VALUES (1)`)
		err := s.View(t.Context(), func(tx *store.Tx) error {
			before := count(tx)
			mustExec(t, s, `INSERT INTO t (a) VALUES (2)`)
			if after := count(tx); before != 1 || after != 1 {
				t.Errorf("got %d rows before and %d after a concurrent insert, want 1 and 1", before, after)
			}
			tx.AfterCommit(func() { t.Error("AfterCommit callback ran for a View") })
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, query := range []string{`INSERT INTO t (a) VALUES (3)`, `DELETE FROM t`, `CREATE TABLE u (a BIGINT)`} {
			err := s.View(t.Context(), func(tx *store.Tx) error { _, err := tx.Exec(query); return err })
			if err == nil || store.IsUnavailable(err) || store.IsDiskFull(err) {
				t.Errorf("%s in View = %v, want a read-only error", query, err)
			}
		}
		if n := queryInt(t, s, `SELECT COUNT(*) FROM t`); n != 2 {
			t.Errorf("got %d rows, want 2", n)
		}
	})
}

func TestViewReportsCancellationAfterItsLastQuery(t *testing.T) {
	forEachStore(t, func(t *testing.T, s *store.Store) {
		ctx, cancel := context.WithCancel(t.Context())
		err := s.View(ctx, func(*store.Tx) error {
			cancel()
			time.Sleep(20 * time.Millisecond) // database/sql rolls back in the background
			return nil
		})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("View() = %v, want context.Canceled", err)
		}
	})
}

func TestViewHonorsCancellation(t *testing.T) {
	forEachStore(t, func(t *testing.T, s *store.Store) {
		ctx, cancel := context.WithCancel(t.Context())
		err := s.View(ctx, func(tx *store.Tx) error {
			cancel()
			var n int64 // the query would run for minutes unless canceled
			return tx.QueryRow(`WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < 4000000000)
				SELECT COUNT(*) FROM r`).Scan(&n)
		})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("View() = %v, want context.Canceled", err)
		}
	})
}

func TestTxHelpers(t *testing.T) {
	now := time.Date(2031, 2, 3, 4, 5, 6, 789_654_321, time.FixedZone("", 3600))
	storetest.EachAt(t, func() time.Time { return now }, func(t *testing.T, s *store.Store) {
		var ids []string
		var afterRan bool
		err := s.Update(t.Context(), func(tx *store.Tx) error {
			if !tx.Now.Equal(time.UnixMilli(now.UnixMilli())) || tx.Now.Location() != time.UTC {
				t.Errorf("Now = %v, want %v in UTC, truncated to milliseconds", tx.Now, now)
			}
			ids = append(ids, tx.NewID("cmd"), tx.NewID("cmd"))
			tx.AfterCommit(func() { afterRan = true })
			for _, want := range []bool{true, false} {
				const query = `UPDATE migrations SET applied_at = $1 WHERE applied_at <> $1 AND name LIKE '0001%'`
				changed, err := tx.ExecAffected(query, int64(1))
				if err != nil || changed != want {
					t.Errorf("ExecAffected() = %v, want %v (error: %v)", changed, want, err)
				}
			}
			_, err := tx.ExecAffected(`UPDATE nowhere SET a = 1`)
			return err
		})
		if err == nil || afterRan {
			t.Errorf("AfterCommit callback ran = %v, Update() = %v; want false and an error", afterRan, err)
		}
		if len(ids) != 2 || !strings.HasPrefix(ids[0], "cmd_") || ids[0] >= ids[1] {
			t.Errorf("IDs = %v, want two increasing IDs with prefix cmd_", ids)
		}
	})
}

func TestIsUniqueViolation(t *testing.T) {
	forEachStore(t, func(t *testing.T, s *store.Store) {
		add := func(value any) error {
			return s.Update(t.Context(), func(tx *store.Tx) error {
				_, err := tx.Exec(`INSERT INTO t (a, b) VALUES (1, $1)`, value)
				return err
			})
		}
		first, duplicate, null := add("x"), add("x"), add(nil)
		if first != nil || !s.IsUniqueViolation(duplicate) ||
			s.IsUniqueViolation(nil) || s.IsUniqueViolation(null) || null == nil {
			t.Errorf("insert errors = %v, %v, %v; want nil, a unique violation and another error", first, duplicate, null)
		}
	})
}

func TestCloseWaitsForTransactionsAndLeavesOnlyDatabaseFile(t *testing.T) {
	for name, call := range map[string]func(*store.Store, context.Context, func(*store.Tx) error) error{
		"Update": (*store.Store).Update, "View": (*store.Store).View,
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			url := "sqlite:" + filepath.Join(dir, "state.db")
			fsys := migrationFS(t, url, schemaV1)
			synctest.Test(t, func(t *testing.T) {
				s, err := store.OpenWithMigrations(t.Context(), url, fsys)
				if err != nil {
					t.Fatal(err)
				}
				closeDuring(t, s, call)
			})
			if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
				t.Errorf("ReadDir() = %v, %v; want only the database file", entries, err)
			}
			s := openWithMigrations(t, url, schemaV1)
			defer closeStore(t, s)
			if n := queryInt(t, s, `SELECT COUNT(*) FROM t`); n != 1 {
				t.Errorf("got %d rows, want 1", n)
			}
		})
	}
}

// closeDuring closes s while call is in progress and checks that call succeeds.
func closeDuring(t *testing.T, s *store.Store, call func(*store.Store, context.Context, func(*store.Tx) error) error) {
	mustExec(t, s, `INSERT INTO t (a) VALUES (1)`)
	release, called, closed := make(chan struct{}), make(chan error, 1), make(chan error, 1)
	go func() {
		called <- call(s, t.Context(), func(tx *store.Tx) error {
			var n int
			<-release
			return tx.QueryRow(`SELECT COUNT(*) FROM t`).Scan(&n)
		})
	}()
	synctest.Wait()
	go func() { closed <- s.Close() }()
	synctest.Wait()
	select {
	case err := <-closed:
		t.Errorf("Close did not wait: %v", err)
	default:
	}
	for _, err := range []error{
		s.Update(t.Context(), func(*store.Tx) error { return nil }),
		s.View(t.Context(), func(*store.Tx) error { return nil }),
	} {
		if !errors.Is(err, store.ErrClosed) {
			t.Errorf("operation after Close = %v, want ErrClosed", err)
		}
	}
	close(release)
	if err := errors.Join(<-called, <-closed, s.Close()); err != nil {
		t.Error(err)
	}
}

// The pragmas in the DSN must take effect on the write connection.
func TestSQLiteIsDurableAndStrict(t *testing.T) {
	s := openWithMigrations(t, "sqlite:"+filepath.Join(t.TempDir(), "state.db"), schemaV1)
	defer closeStore(t, s)
	got := map[string]string{}
	err := s.Update(t.Context(), func(tx *store.Tx) error {
		for _, name := range []string{"journal_mode", "synchronous", "foreign_keys", "busy_timeout"} {
			var value sql.NullString
			if err := tx.QueryRow(`PRAGMA ` + name).Scan(&value); err != nil {
				return err
			}
			got[name] = value.String
		}
		_, err := tx.Exec(`UPDATE t SET b = "text"`)
		if err == nil {
			t.Error("SQLite accepted a double-quoted string, which PostgreSQL rejects")
		}
		return nil
	})
	if err != nil || got["journal_mode"] != "wal" || got["synchronous"] != "2" ||
		got["foreign_keys"] != "1" || got["busy_timeout"] != "10000" {
		t.Errorf("pragmas = %v, %v; want WAL, full sync, foreign keys and a 10s timeout", got, err)
	}
}
