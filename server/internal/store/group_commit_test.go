package store

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

func openTestStore(t *testing.T, path string) *Store {
	t.Helper()
	s, err := Open(t.Context(), "sqlite:"+path, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	exec(t, s, `CREATE TABLE t (a BIGINT PRIMARY KEY, b TEXT)`)
	return s
}

func exec(t *testing.T, s *Store, query string, args ...any) {
	t.Helper()
	err := s.Update(t.Context(), func(tx *Tx) error {
		_, err := tx.Exec(query, args...)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func count(t *testing.T, s *Store) (n int64) {
	t.Helper()
	err := s.View(t.Context(), func(tx *Tx) error { return tx.QueryRow(`SELECT COUNT(*) FROM t`).Scan(&n) })
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// Some of 200 callers that share commits fail, panic or cancel. Each must get
// its own result, without affecting the others.
func TestGroupCommitReturnsPerCallerResults(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "db")
	synctest.Test(t, func(t *testing.T) {
		s := openTestStore(t, path)
		defer s.Close()
		errRejected := errors.New("rejected")
		var stored, afterCommitCalls atomic.Int64
		var wg sync.WaitGroup
		for i := range 200 {
			wg.Go(func() {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if i%7 == 0 {
					go cancel()
				}
				err := s.Update(ctx, func(tx *Tx) error {
					tx.AfterCommit(func() { afterCommitCalls.Add(1) })
					if _, err := tx.Exec(`INSERT INTO t (a) VALUES ($1)`, i); err != nil {
						return err
					}
					switch {
					case i%5 == 0:
						return errRejected
					case i%11 == 0:
						panic("a bug")
					}
					return nil
				})
				wantErr := i%5 == 0 || i%11 == 0
				if err == nil {
					stored.Add(1)
				}
				if wantErr && err == nil || !wantErr && err != nil && !errors.Is(err, context.Canceled) {
					t.Errorf("caller %d: %v", i, err)
				}
			})
		}
		wg.Wait()
		if n := count(t, s); n != stored.Load() || n != afterCommitCalls.Load() || n < 100 {
			t.Errorf("got %d rows, %d successful updates and %d AfterCommit calls, want equal counts of at least 100",
				n, stored.Load(), afterCommitCalls.Load())
		}
	})
}

func TestUpdateWithCanceledContext(t *testing.T) {
	t.Parallel()
	s := openTestStore(t, filepath.Join(t.TempDir(), "db"))
	defer s.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 100 { // select chooses at random between the queue and ctx.Done
		err := s.Update(ctx, func(*Tx) error { return nil })
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("Update() = %v, want context.Canceled", err)
		}
	}
}

// A full database rolls back the whole shared transaction, including its
// savepoints. Only the update that caused it may fail.
func TestFullDatabaseFailsOnlyOversizedUpdate(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "db")
	synctest.Test(t, func(t *testing.T) {
		s := openTestStore(t, path)
		defer s.Close()
		if _, err := s.write.ExecContext(t.Context(), `PRAGMA max_page_count = 40`); err != nil {
			t.Fatal(err)
		}
		release := make(chan struct{})
		var wg sync.WaitGroup
		wg.Go(func() { s.Update(t.Context(), func(*Tx) error { <-release; return nil }) })
		synctest.Wait() // so that the next three share one transaction
		var errs [3]error
		for i, text := range []string{"small", strings.Repeat("x", 1<<20), "small"} {
			wg.Go(func() {
				errs[i] = s.Update(t.Context(), func(tx *Tx) error {
					_, err := tx.Exec(`INSERT INTO t (a, b) VALUES ($1, $2)`, i, text)
					return err
				})
			})
			synctest.Wait()
		}
		close(release)
		wg.Wait()
		if errs[0] != nil || errs[1] == nil || errs[2] != nil || count(t, s) != 2 {
			t.Errorf("errors = %v with %d rows, want only the second update to fail and 2 rows", errs, count(t, s))
		}
	})
}

// Writes fail with an I/O error while the database is read-only, and succeed
// again afterward.
func TestReadOnlyDatabase(t *testing.T) {
	t.Parallel()
	s := openTestStore(t, filepath.Join(t.TempDir(), "db"))
	defer s.Close()
	add := func(a int) error {
		return s.Update(t.Context(), func(tx *Tx) error {
			_, err := tx.Exec(`INSERT INTO t (a) VALUES ($1)`, a)
			return err
		})
	}
	for i, readOnly := range []int{0, 1, 0} {
		if _, err := s.write.ExecContext(t.Context(), fmt.Sprintf(`PRAGMA query_only = %d`, readOnly)); err != nil {
			t.Fatal(err)
		}
		err := add(i)
		if readOnly == 1 != (IsIOError(err) && errors.Is(err, api.Unavailable)) || readOnly == 0 && err != nil {
			t.Errorf("query_only = %d: Update() = %v, want an I/O error only when read-only", readOnly, err)
		}
	}
	if n := count(t, s); n != 2 {
		t.Errorf("got %d rows, want 2", n)
	}
}

// An update that is alone in its batch has no savepoint, but is still undone.
func TestLoneUpdateIsRolledBack(t *testing.T) {
	t.Parallel()
	s := openTestStore(t, filepath.Join(t.TempDir(), "db"))
	defer s.Close()
	for name, fail := range map[string]func() error{
		"error":  func() error { return errors.New("rejected") },
		"panic":  func() error { panic("a bug") },
		"goexit": func() error { runtime.Goexit(); return nil },
	} {
		err := s.Update(t.Context(), func(tx *Tx) error {
			tx.QueryRow(`INSERT INTO t (a) VALUES (1) RETURNING a`) // never scanned
			return fail()
		})
		exec(t, s, `INSERT INTO t (a) VALUES (2) ON CONFLICT DO NOTHING`)
		if n := count(t, s); err == nil || n != 1 {
			t.Errorf("%s: Update() = %v with %d rows, want an error and 1 row", name, err, n)
		}
	}
}

// On one CPU, updates from goroutines that are ready to run share a batch.
func TestBatchIncludesRunnableCallers(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	g := &groupCommitter{queue: make(chan *update)}
	const callers = 20
	for range callers {
		go func() { g.queue <- &update{} }()
	}
	n := len(g.collectBatch(&update{})) - 1
	if n < callers/2 {
		t.Errorf("the batch has %d of %d updates, want most of them", n, callers)
	}
	for range callers - n {
		<-g.queue
	}
}
