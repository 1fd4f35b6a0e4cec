package store_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
	"github.com/google/uuid"
)

var testLog = store.NewLog("events", "evt", []string{"at", "kind"},
	func(kind string) []any { return []any{1, kind} })

func queryTexts(t *testing.T, s *store.Store, query string, args ...any) (texts []string) {
	t.Helper()
	err := s.View(t.Context(), func(tx *store.Tx) error {
		rows, err := tx.Query(query, args...)
		if err == nil {
			texts, err = store.Collect(rows, store.ScanText)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return texts
}

func TestLogKeepsOrderWithinTransaction(t *testing.T) {
	storetest.Each(t, func(t *testing.T, s *store.Store) {
		var want []string
		for i := range 40 {
			want = append(want, fmt.Sprint(i))
		}
		for _, result := range []error{errors.New("rejected"), nil} {
			err := s.Update(t.Context(), func(tx *store.Tx) error {
				for _, kind := range want {
					testLog.Append(tx, kind)
				}
				if got := testLog.Pending(tx); !slices.Equal(got, want) {
					t.Errorf("Pending() = %v, want %v", got, want)
				}
				return result
			})
			if !errors.Is(err, result) {
				t.Fatalf("Update() = %v, want %v", err, result)
			}
		}
		if got := queryTexts(t, s, `SELECT kind FROM events ORDER BY id`); !slices.Equal(got, want) {
			t.Errorf("rows = %v, want %v", got, want)
		}
		for _, text := range queryTexts(t, s, `SELECT id FROM events`) {
			if id, err := uuid.Parse(strings.TrimPrefix(text, "evt_")); err != nil || id.Version() != 7 {
				t.Errorf("ID = %s, want evt_ and a UUIDv7", text)
			}
		}
	})
}

// A reader that polls for greater IDs sees every row of concurrent writers.
func TestLogBecomesVisibleInOrder(t *testing.T) {
	storetest.Each(t, func(t *testing.T, s *store.Store) {
		const writers, times = 8, 10
		var wg sync.WaitGroup
		for i := range writers {
			wg.Go(func() {
				for range times {
					err := s.Update(t.Context(), func(tx *store.Tx) error {
						for range 1 + i%2*20 { // some inserts take longer than others
							testLog.Append(tx, "kind")
						}
						return nil
					})
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
		done := make(chan struct{})
		go func() { wg.Wait(); close(done) }()
		seen, last := 0, ""
		for finished := false; !finished; {
			select {
			case <-done:
				finished = true
			default:
			}
			for _, last = range queryTexts(t, s, `SELECT id FROM events WHERE id > $1 ORDER BY id`, last) {
				seen++
			}
		}
		if want := writers / 2 * times * 22; seen != want {
			t.Errorf("the reader saw %d rows, want %d", seen, want)
		}
	})
}

// Log IDs follow the order in which transactions commit, regardless of when the
// transactions began and of the servers' clocks.
func TestPostgresLogFollowsCommitOrder(t *testing.T) {
	url := storetest.Postgres(t)
	a, b := storetest.Open(t, url, time.Now), storetest.Open(t, url, time.Now)
	err := a.Update(t.Context(), func(tx *store.Tx) error {
		testLog.Append(tx, "second")
		if _, err := tx.Exec(`SELECT 1`); err != nil { // takes the snapshot
			return err
		}
		return b.Update(t.Context(), func(tx *store.Tx) error {
			testLog.Append(tx, "first")
			_, err := tx.Exec(`SELECT setval('log_clock', $1)`, time.Now().Add(time.Hour).UnixMilli()<<12)
			return err
		})
	})
	got := queryTexts(t, a, `SELECT kind FROM events ORDER BY id`)
	if want := []string{"first", "second"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("rows = %v, %v; want %v", got, err, want)
	}
}

// Each call to Mutate sees the writes of the previous call without having to retry,
// even if another server made that call. A call that fails, or is canceled while it
// waits for the lock, does not leave the lock held.
func TestPostgresSerializesMutations(t *testing.T) {
	url := storetest.Postgres(t)
	stores := []*store.Store{storetest.Open(t, url, time.Now), storetest.Open(t, url, time.Now)}
	mustExec(t, stores[0], `CREATE TABLE chain (n BIGINT)`)
	mutate := func(ctx context.Context, s *store.Store, fn func(*store.Tx) error) error {
		return s.Mutate(store.WithPreCommitHook(ctx, func(tx *store.Tx) error {
			_, err := tx.Exec(`INSERT INTO chain SELECT COUNT(*) FROM chain`)
			return err
		}), fn)
	}
	errRejected := errors.New("rejected")
	err := mutate(t.Context(), stores[0], func(tx *store.Tx) error {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		if err := mutate(ctx, stores[1], func(*store.Tx) error { return nil }); err == nil {
			t.Error("a second mutation ran during the first")
		}
		var isolation string
		if err := tx.QueryRow(`SHOW transaction_isolation`).Scan(&isolation); isolation != "repeatable read" {
			t.Errorf("isolation level = %q, %v; want repeatable read", isolation, err)
		}
		return errRejected
	})
	if !errors.Is(err, errRejected) {
		t.Fatalf("Mutate() = %v, want %v", err, errRejected)
	}
	var wg sync.WaitGroup
	for i := range 20 {
		wg.Go(func() {
			if err := mutate(t.Context(), stores[i%2], func(*store.Tx) error { return nil }); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if n := queryInt(t, stores[0], `SELECT COUNT(DISTINCT n) FROM chain`); n != 20 {
		t.Errorf("got %d distinct positions, want 20", n)
	}
}
