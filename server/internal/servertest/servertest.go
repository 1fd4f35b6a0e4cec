// Package servertest builds a server's services on a real database
// and with real keys, wired as package server wires them, for tests of their
// rules. Time stands still until the test moves it.
package servertest

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/secret"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

// Clock stands still until it is moved.
type Clock struct {
	mu  sync.Mutex
	now time.Time
}

// Now fits what takes a clock.
func (c *Clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now
}

// Advance moves the clock, back where by is below 0.
func (c *Clock) Advance(by time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now = c.now.Add(by)
}

// Fleet is the services of one server.
type Fleet struct {
	Clock     *Clock
	Store     *store.Store
	Authority *pki.Authority
	Config    wiring.Config // used to build Services
	*wiring.Services
}

// EachDB runs do with a fleet on an empty database of each kind, beside other
// tests.
func EachDB(t *testing.T, do func(*testing.T, *Fleet)) {
	t.Helper()
	t.Parallel()
	storetest.EachURL(t, func(t *testing.T, url string) { do(t, New(t, url)) })
}

// EachDBSynctest is Each in a bubble of package synctest: what waits is told from
// what is still under way.
func EachDBSynctest(t *testing.T, do func(*testing.T, *Fleet)) {
	t.Helper()
	t.Parallel()
	storetest.EachURL(t, func(t *testing.T, url string) {
		synctest.Test(t, func(t *testing.T) { do(t, New(t, url)) })
	})
}

// New opens the database and builds a fleet on it.
func New(t *testing.T, url string) *Fleet {
	t.Helper()
	clock := &Clock{now: time.Date(2026, 11, 30, 12, 0, 0, 0, time.UTC)}
	authority, err := pki.Open(t.TempDir(), clock.Now, nil)
	if err != nil {
		t.Fatal(err)
	}
	st, err := store.Open(t.Context(), url, clock.Now)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := st.Close(); err != nil {
			t.Error(err)
		}
	})
	keys, err := secret.OpenKeys(t.Context(), st, filepath.Join(t.TempDir(), "secret.key"))
	if err != nil {
		t.Fatal(err)
	}
	f := &Fleet{Clock: clock, Store: st, Authority: authority, Config: wiring.Config{
		Store:               st,
		Authority:           authority,
		SecretKeys:          keys,
		Clock:               clock.Now,
		Log:                 slog.New(slog.DiscardHandler),
		FilesDir:            t.TempDir(),
		AuditCheckpointFile: filepath.Join(t.TempDir(), "checkpoint"),
		AgentURL:            "https://server:8443",
		HeartbeatInterval:   api.HeartbeatInterval,
		Protocol:            api.Supported,
	}}
	f.start()
	return f
}

// Restarted returns a fleet with the same database, keys and clock, but none of
// f's in-memory state. f remains usable and can act as a second server.
func (f *Fleet) Restarted() *Fleet {
	next := *f
	next.start()
	return &next
}

// Reconfigure applies edit to the configuration and rebuilds the services in
// place, discarding their in-memory state.
func (f *Fleet) Reconfigure(edit func(*wiring.Config)) {
	edit(&f.Config)
	f.start()
}

// start builds the services and reloads log leases. It skips the other startup
// recovery steps so that tests can run them explicitly.
func (f *Fleet) start() {
	services, err := wiring.New(f.Config)
	if err == nil {
		err = services.Logs.Start(context.Background())
	}
	if err != nil {
		panic(err)
	}
	f.Services = services
}

// WantCode wants what was refused to have been refused with a code.
func WantCode(t testing.TB, what string, err error, code api.Code) {
	t.Helper()
	if !errors.Is(err, code) {
		t.Errorf("%s: want %s, got %v", what, code, err)
	}
}

// EventKinds lists the kinds of the events about a command, a deployment, a node
// or an app, the oldest first.
func (f *Fleet) EventKinds(t testing.TB, about string) (kinds []string) {
	t.Helper()
	err := f.Store.View(t.Context(), func(tx *store.Tx) error {
		rows, err := tx.Query(`
			SELECT kind FROM events WHERE subject = $1 OR subject = '' AND (node_id = $1 OR app_id = $1) ORDER BY id`, about)
		if err != nil {
			return err
		}
		kinds, err = store.Collect(rows, store.ScanText)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return kinds
}

// Count answers SELECT COUNT(*) with what follows it.
func (f *Fleet) Count(t testing.TB, from string, args ...any) (n int) {
	t.Helper()
	err := f.Store.View(t.Context(), func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT COUNT(*) `+from, args...).Scan(&n)
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// Exec runs SQL that stands for what no call does, as another server's work.
func (f *Fleet) Exec(t testing.TB, statement string, args ...any) {
	t.Helper()
	err := f.Store.Update(t.Context(), func(tx *store.Tx) error {
		_, err := tx.Exec(statement, args...)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// SQLite is the address of a new SQLite database, where one kind will do.
func SQLite(t testing.TB) string {
	return "sqlite:" + filepath.Join(t.TempDir(), "state.db")
}
