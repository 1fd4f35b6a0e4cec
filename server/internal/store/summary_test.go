package store_test

import (
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

func TestSummary(t *testing.T) {
	storetest.EachMigratedURL(t, func(t *testing.T, url string) {
		now, ctx := time.Now(), t.Context()
		st := storetest.Open(t, url, func() time.Time { return now })
		storetest.RunBus(t, st)
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Error(err)
			}
		}

		// The summary holds the settings "a" and "b".
		var reads int // of one setting
		var failure error
		update := func(tx *store.Tx, values map[string]string, _ store.Table, keys []string) error {
			if failure != nil {
				return failure
			}
			for _, key := range keys {
				var value string
				err := tx.QueryRow(`SELECT COALESCE(MAX(value), '') FROM settings WHERE name = $1`, key).Scan(&value)
				if err != nil {
					return err
				}
				values[key] = value
				reads++
			}
			return nil
		}
		load := func(tx *store.Tx) (map[string]string, error) {
			values := map[string]string{}
			return values, update(tx, values, store.Nodes, []string{"a", "b"})
		}
		summary := store.NewSummary(load, update, store.Nodes)
		expect := func(desc, a string, wantReads int) func(*store.Tx) error {
			return func(tx *store.Tx) error {
				reads = 0
				return summary.Read(tx, load, func(got map[string]string) {
					if want := map[string]string{"a": a, "b": ""}; !maps.Equal(got, want) || reads != wantReads {
						t.Errorf("%s: got %v after %d reads, want %v after %d", desc, got, reads, want, wantReads)
					}
				})
			}
		}
		setA := func(value string) func(*store.Tx) error {
			return func(tx *store.Tx) error {
				tx.MarkChanged(store.Nodes, "a")
				tx.MarkChanged(store.Apps, "b") // not a dependency
				_, err := tx.Exec(`INSERT INTO settings (name, value) VALUES ('a', $1)
					ON CONFLICT (name) DO UPDATE SET value = excluded.value`, value)
				return err
			}
		}

		check(st.View(ctx, expect("first read", "", 2)))
		check(st.View(ctx, expect("without changes", "", 0)))
		check(st.Update(ctx, setA("1")))
		check(st.View(ctx, expect("after a change", "1", 1)))
		check(st.Update(ctx, expect("in a write", "1", 2)))

		check(st.View(ctx, func(old *store.Tx) error {
			check(old.QueryRow(`SELECT COUNT(*) FROM settings`).Scan(new(int))) // takes the snapshot
			check(st.Update(ctx, setA("2")))
			return expect("in an older snapshot", "1", 1)(old)
		}))
		failure = errors.New("injected")
		if err := st.View(ctx, expect("failed update", "", 0)); err == nil {
			t.Error("Read() succeeded although Update failed")
		}
		failure = nil
		check(st.View(ctx, expect("after an older snapshot and a failure", "2", 1)))

		check(st.Update(ctx, func(tx *store.Tx) error { tx.MarkAllChanged(); return nil }))
		check(st.View(ctx, expect("after everything changed", "2", 2)))
		now = now.Add(5 * time.Minute)
		check(st.View(ctx, expect("after five minutes", "2", 2)))

		if st.Bus().MultiServer() {
			check(storetest.Open(t, url, time.Now).Update(ctx, setA("3")))
			check(st.View(ctx, expect("after another server's change", "3", 1)))
		}
	})
}
