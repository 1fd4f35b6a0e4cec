package store_test

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

const settingCache store.KeyedCache[string] = "setting"

// keyedFixture caches the rows "a" and "b" of the settings table.
type keyedFixture struct {
	*store.Store
	t         *testing.T
	now       time.Time
	loads     int
	afterLoad func()
}

func newKeyedFixture(t *testing.T, url string) *keyedFixture {
	f := &keyedFixture{t: t, now: time.Now(), afterLoad: func() {}}
	f.Store = storetest.Open(t, url, func() time.Time { return f.now })
	f.VerifyCacheHits(false)
	return f
}

func loadSetting(tx *store.Tx, key string) (value string, err error) {
	err = tx.QueryRow(`SELECT COALESCE((SELECT value FROM settings WHERE name = $1), '')`, key).Scan(&value)
	return value, err
}

// want checks the value of key and the number of queries needed to get it.
func (f *keyedFixture) want(key, want string, wantLoads int) {
	f.t.Helper()
	f.loads = 0
	got, err := settingCache.Get(f.t.Context(), f.Store, key, func(tx *store.Tx, key string) (string, error) {
		f.loads++
		defer f.afterLoad()
		return loadSetting(tx, key)
	})
	if got != want || f.loads != wantLoads || err != nil {
		f.t.Errorf("Get(%s) = %q, %v with %d queries; want %q with %d", key, got, err, f.loads, want, wantLoads)
	}
}

// set stores a value for "a" and calls notify in the same transaction.
func (f *keyedFixture) set(value string, notify func(*store.Tx)) {
	f.t.Helper()
	err := f.Update(f.t.Context(), func(tx *store.Tx) error {
		notify(tx)
		_, err := tx.Exec(`
			INSERT INTO settings (name, value) VALUES ('a', $1)
			ON CONFLICT (name) DO UPDATE SET value = excluded.value`, value)
		return err
	})
	if err != nil {
		f.t.Error(err)
	}
}

func invalidateA(tx *store.Tx) { settingCache.Invalidate(tx, "a") }

// applyMaxToA returns a function that sets the cached value of "a" to the greater of
// its current value and to.
func applyMaxToA(to string) func(*store.Tx) {
	return func(tx *store.Tx) { settingCache.Apply(tx, "a", func(v string) string { return max(v, to) }) }
}

func TestKeyedCache(t *testing.T) {
	t.Parallel()
	storetest.EachMigratedURL(t, func(t *testing.T, url string) {
		f := newKeyedFixture(t, url)
		storetest.RunBus(t, f.Store)
		f.want("a", "", 1)
		f.want("b", "", 1)
		f.want("a", "", 0)

		f.set("1", invalidateA)
		f.want("a", "1", 1)
		f.want("b", "", 0)

		f.set("2", applyMaxToA("2"))
		f.want("a", "2", 0)

		rollback := errors.New("rollback")
		if err := f.Update(t.Context(), func(tx *store.Tx) error { applyMaxToA("9")(tx); return rollback }); err == nil {
			t.Error("Update() = nil, want an error")
		}
		f.want("a", "2", 0)

		f.set("3", (*store.Tx).InvalidateKeyedCaches)
		f.want("b", "", 1)

		// A value that was read before a write must not be cached after it.
		f.afterLoad = sync.OnceFunc(func() { f.set("4", applyMaxToA("4")) })
		f.want("a", "3", 1)
		f.want("a", "4", 1)

		f.set("5", func(*store.Tx) {})
		f.VerifyCacheHits(true)
		if _, err := settingCache.Get(t.Context(), f.Store, "a", loadSetting); err == nil ||
			!strings.Contains(err.Error(), "stale cache entry") {
			t.Errorf("Get() after a write without invalidation = %v, want a stale cache entry", err)
		}
		f.VerifyCacheHits(false)
		f.want("a", "4", 0)
		f.now = f.now.Add(5 * time.Minute)
		f.want("a", "5", 1)
	})
}

func TestKeyedCacheNeverLagsDatabase(t *testing.T) {
	t.Parallel()
	storetest.EachMigratedURL(t, func(t *testing.T, url string) {
		f := newKeyedFixture(t, url)
		storetest.RunBus(t, f.Store)
		done := make(chan struct{})
		go func() {
			defer close(done)
			for c := 'a'; c <= 'z'; c++ {
				f.set(string(c), []func(*store.Tx){invalidateA, applyMaxToA(string(c))}[c%2])
			}
		}()
		for running := true; running; {
			select {
			case <-done:
				running = false
			default:
			}
			var stored string
			viewErr := f.View(t.Context(), func(tx *store.Tx) (err error) {
				stored, err = loadSetting(tx, "a")
				return err
			})
			cached, err := settingCache.Get(t.Context(), f.Store, "a", loadSetting)
			if err := errors.Join(viewErr, err); err != nil || cached < stored {
				t.Errorf("Get() = %q, %v after the database had %q", cached, err, stored)
			}
		}
	})
}

func TestKeyedCacheWithTwoServers(t *testing.T) {
	t.Parallel()
	storetest.EachMigratedURL(t, func(t *testing.T, url string) {
		f := newKeyedFixture(t, url)
		if !f.Bus().MultiServer() {
			return
		}
		other := newKeyedFixture(t, url)
		t.Run("connected", func(t *testing.T) {
			storetest.RunBus(t, f.Store)
			f.want("a", "", 1)
			f.want("a", "", 0)
			other.set("1", applyMaxToA("1"))
			f.want("a", "1", 1)
		})
		other.set("2", invalidateA)
		f.want("a", "2", 1) // disconnected
		f.want("a", "2", 1)

		storetest.RunBus(t, f.Store)
		f.want("a", "2", 1)
		f.want("a", "2", 0)
	})
}
