package bus_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/bus"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
	"github.com/jackc/pgx/v5"
)

// openBehindProxy returns a store whose bus is not running yet.
func openBehindProxy(t *testing.T, url string) (*store.Store, *storetest.Proxy) {
	proxy := storetest.NewProxy(t, url)
	st := storetest.Open(t, proxy.URL, time.Now)
	st.VerifyCacheHits(false)
	return st, proxy
}

const settingCache store.KeyedCache[string] = "setting"

func loadSetting(tx *store.Tx, key string) (value string, err error) {
	err = tx.QueryRow(`SELECT COALESCE((SELECT value FROM settings WHERE name = $1), '')`, key).Scan(&value)
	return value, err
}

func insertSetting(tx *store.Tx) error {
	settingCache.Invalidate(tx, "a")
	tx.InvalidateCache()
	_, err := tx.Exec(`INSERT INTO settings (name, value) VALUES ('a', 'new')`)
	return err
}

// expectSetting checks that both [store.KeyedCache] and [store.Cached] return want for
// the setting "a".
func expectSetting(t *testing.T, st *store.Store, want string) {
	t.Helper()
	if got, err := settingCache.Get(t.Context(), st, "a", loadSetting); got != want || err != nil {
		t.Errorf("KeyedCache.Get() = %q, %v; want %q", got, err, want)
	}
	must(t, st.View(t.Context(), func(tx *store.Tx) error {
		got, err := store.Cached(tx, "a", func() (string, error) { return loadSetting(tx, "a") })
		if got != want {
			t.Errorf("Cached() = %q, want %q", got, want)
		}
		return err
	}))
}

// waitUntil polls a SQL query until it returns true.
func waitUntil(t *testing.T, st *store.Store, query string, args ...any) {
	t.Helper()
	for deadline, ok := time.Now().Add(20*time.Second), false; !ok; time.Sleep(5 * time.Millisecond) {
		must(t, st.QueryRow(t.Context(), query, args...).Scan(&ok))
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", query)
		}
	}
}

func TestCachesSeeCommitAppliedAfterConnectionError(t *testing.T) {
	t.Parallel()
	st, proxy := openBehindProxy(t, storetest.MigratedPostgres(t))
	storetest.RunBus(t, st)
	release := proxy.DelayNextCommit()
	if err := st.Update(t.Context(), insertSetting); err == nil {
		t.Error("Update() = nil, want a connection error")
	}
	expectSetting(t, st, "")
	release()
	waitUntil(t, st, `SELECT EXISTS (SELECT 1 FROM settings WHERE name = 'a')`)
	expectSetting(t, st, "new")
}

func TestDisconnectedServerStillPublishes(t *testing.T) {
	t.Parallel()
	url := storetest.MigratedPostgres(t)
	a, proxy := openBehindProxy(t, url)
	b := storetest.Open(t, url, time.Now)
	received := make(chan string, 1)
	b.Bus().Subscribe("test", bus.Handler{Receive: func(payload string) { received <- payload }})
	storetest.RunBus(t, a)
	storetest.RunBus(t, b)
	proxy.BlockBus()
	for a.Bus().Sync(t.Context()) == nil || a.Bus().Connected() {
		time.Sleep(time.Millisecond)
	}
	a.Bus().Publish("test", "sent")
	select {
	case <-received:
	case <-time.After(20 * time.Second):
		t.Error("the message did not arrive")
	}
}

func TestCheckDetectsTransactionPooler(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	st, proxy := openBehindProxy(t, storetest.MigratedPostgres(t))
	must(t, st.Bus().Check(t.Context()))
	proxy.DropNotifications()
	if err := st.Bus().Check(t.Context()); err == nil || !strings.Contains(err.Error(), "pool_mode=session") {
		t.Errorf("Check() = %v, want advice about poolers", err)
	}
}

func TestCachesAreNotStaleWhenBusConnectionFreezes(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	url := storetest.MigratedPostgres(t)
	a, proxy := openBehindProxy(t, url)
	storetest.RunBus(t, a)
	expectSetting(t, a, "")
	proxy.FreezeBus()
	must(t, storetest.Open(t, url, time.Now).Update(t.Context(), insertSetting))
	expectSetting(t, a, "new")
	for a.Bus().Sync(t.Context()) != nil {
		time.Sleep(10 * time.Millisecond)
	}
	expectSetting(t, a, "new")
}

func TestStalledListenerIsTerminated(t *testing.T) {
	testenv.SkipUnlessFull(t)
	url := storetest.MigratedPostgres(t)
	st := storetest.Open(t, url, time.Now)
	stalled, err := pgx.Connect(t.Context(), url+"&application_name=beckon-bus-stalled")
	must(t, err)
	defer stalled.Close(context.Background())
	_, err = stalled.Exec(t.Context(), `LISTEN stalled`)
	must(t, err)
	must(t, st.Update(t.Context(), func(tx *store.Tx) error {
		_, err := tx.Exec(`SELECT pg_notify('stalled', i || repeat('x', 7900)) FROM generate_series(1, 4000) AS i`)
		return err
	}))
	const session = `(SELECT 1 FROM pg_stat_activity WHERE pid = $1`
	pid := stalled.PgConn().PID()
	waitUntil(t, st, `SELECT NOT EXISTS `+session+` AND wait_event IS DISTINCT FROM 'ClientWrite')`, pid)
	storetest.RunBus(t, st)
	waitUntil(t, st, `SELECT NOT EXISTS `+session+`)`, pid)
}
