package store_test

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

func TestCached(t *testing.T) {
	storetest.EachURL(t, func(t *testing.T, url string) {
		now, queries := time.Now(), 0
		st := storetest.Open(t, url, func() time.Time { return now })
		storetest.RunBus(t, st)
		check := func(err error) {
			if err != nil {
				t.Error(err)
			}
		}
		// expect checks which run of the query produced the result.
		expect := func(desc string, want int) func(*store.Tx) error {
			return func(tx *store.Tx) error {
				got, err := store.Cached(tx, "key", func() (int, error) { queries++; return queries, nil })
				if got != want {
					t.Errorf("%s: Cached() = %d, want %d", desc, got, want)
				}
				return err
			}
		}
		ctx := t.Context()
		check(st.View(ctx, expect("first read", 1)))
		check(st.Update(ctx, expect("in a write", 2)))
		check(st.View(ctx, expect("after an unrelated write", 1)))
		check(st.View(ctx, func(old *store.Tx) error {
			check(st.Update(ctx, func(tx *store.Tx) error {
				tx.InvalidateCache()
				tx.AfterCommit(func() { check(st.View(ctx, expect("right after the commit", 3))) })
				return nil
			}))
			return expect("in an older snapshot", 4)(old)
		}))
		check(st.View(ctx, expect("after an older snapshot was read", 3)))
		now = now.Add(time.Minute)
		check(st.View(ctx, expect("after a minute", 5)))
	})
}
