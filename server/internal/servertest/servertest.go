// Package servertest builds the server's services for tests, with a real
// database, real keys and a fake clock, but without HTTP.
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
	"github.com/beckon-fleet/beckon/server/internal/backup"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/helm"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
	"github.com/beckon-fleet/beckon/server/internal/vault"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

// Clock is a fake clock that changes only when it is advanced.
type Clock struct {
	mu  sync.Mutex
	now time.Time
}

// Now returns the current fake time.
func (c *Clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now
}

// Advance moves the clock by d, which may be negative.
func (c *Clock) Advance(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now = c.now.Add(d)
}

// Fleet holds the services of one test server and the resources they use.
type Fleet struct {
	Clock     *Clock
	Store     *store.Store
	Authority *pki.Authority
	Config    wiring.Config // used to build Services
	*wiring.Services

	dir string
}

// EachDB marks t as parallel and runs fn with a new fleet on SQLite and on
// PostgreSQL.
func EachDB(t *testing.T, fn func(*testing.T, *Fleet)) {
	t.Helper()
	t.Parallel()
	storetest.EachMigratedURL(t, func(t *testing.T, url string) { fn(t, New(t, url)) })
}

// EachDBSynctest is like [EachDB] but runs fn under [synctest.Test], so that it
// can wait for goroutines to block.
func EachDBSynctest(t *testing.T, fn func(*testing.T, *Fleet)) {
	t.Helper()
	t.Parallel()
	storetest.EachMigratedURL(t, func(t *testing.T, url string) {
		synctest.Test(t, func(t *testing.T) { fn(t, New(t, url)) })
	})
}

// New returns a fleet that uses the database at url.
func New(t *testing.T, url string) *Fleet {
	t.Helper()
	clock := &Clock{now: time.Date(2026, 11, 30, 12, 0, 0, 0, time.UTC)}
	return open(t, url, t.TempDir(), clock)
}

// Pair returns two servers that share a PostgreSQL database, keys, storage and a
// clock, and that exchange messages over the message bus. It marks t as parallel.
// Background jobs do not run.
func Pair(t *testing.T) (a, b *Fleet) {
	t.Helper()
	t.Parallel()
	url := storetest.MigratedPostgres(t)
	a = New(t, url)
	b = open(t, url, a.dir, a.Clock)
	a.connect(t)
	b.connect(t)
	return a, b
}

// connect runs the loops that receive messages from other servers until the test ends.
func (f *Fleet) connect(t *testing.T) {
	t.Helper()
	storetest.RunBus(t, f.Store)
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	services := f.Services // Reconfigure may replace f.Services before the loops start
	wg.Go(func() { services.Hub.Run(t.Context()) })
	wg.Go(func() { services.Presence.Run(t.Context()) })
}

// open returns a fleet whose keys and storage are in dir.
func open(t *testing.T, url, dir string, clock *Clock) *Fleet {
	t.Helper()
	keyFile := filepath.Join(dir, backup.SecretKeyFile)
	st := storetest.Open(t, url, clock.Now)
	v, err := vault.Open(t.Context(), st, keyFile)
	if err != nil {
		t.Fatal(err)
	}
	authority, err := pki.Open(t.Context(), pki.Config{Store: st, Vault: v, Dir: dir, Clock: clock.Now, Generate: true})
	if err != nil {
		t.Fatal(err)
	}
	blobs := blob.Dir(filepath.Join(dir, "blobs"))
	if err := blobs.Init(); err != nil {
		t.Fatal(err)
	}
	kubeAgent, err := helm.ParseSource("", "", "1.2.3")
	if err != nil {
		t.Fatal(err)
	}
	images := blob.DirBucket(filepath.Join(dir, "registry"))
	f := &Fleet{Clock: clock, Store: st, Authority: authority, dir: dir, Config: wiring.Config{
		Store:         st,
		Authority:     authority,
		Vault:         v,
		Blobs:         blobs,
		BackupStorage: blob.DirBucket(filepath.Join(dir, "backups")),
		ServerBackup: backup.Source{
			Store: st, Blobs: blobs, Registry: images, Dir: dir, SecretKeyPath: keyFile, Clock: clock.Now,
		},
		RegistryStorage:     images,
		CheckoutDir:         filepath.Join(t.TempDir(), "checkouts"),
		TransferStorage:     blob.DirBucket(filepath.Join(dir, "transfers")),
		Clock:               clock.Now,
		Log:                 slog.New(slog.DiscardHandler),
		AuditCheckpointFile: filepath.Join(t.TempDir(), "checkpoint"),
		AgentURL:            "https://server:8443",
		KubeAgent:           kubeAgent,
		HeartbeatInterval:   api.HeartbeatInterval,
		Protocol:            api.SupportedProtocols,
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
// place, discarding their in-memory state. It does not restart the loops that [Pair]
// started.
func (f *Fleet) Reconfigure(edit func(*wiring.Config)) {
	edit(&f.Config)
	f.start()
}

// start builds the services and reloads log leases (time-limited requests for a
// node to send logs). It skips the other startup recovery steps so that tests can
// run them explicitly.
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

// WantCode reports a test error, prefixed with desc, unless err has the given
// code.
func WantCode(t testing.TB, desc string, err error, code api.Code) {
	t.Helper()
	if !errors.Is(err, code) {
		t.Errorf("%s: error = %v, want %s", desc, err, code)
	}
}

// EventKinds returns the kinds of the events for a command, deployment, node or
// app ID, oldest first.
func (f *Fleet) EventKinds(t testing.TB, id string) (kinds []string) {
	t.Helper()
	err := f.Store.View(t.Context(), func(tx *store.Tx) error {
		rows, err := tx.Query(`
			SELECT kind FROM events
			WHERE subject = $1 OR subject = '' AND (node_id = $1 OR app_id = $1) ORDER BY id`, id)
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

// Count returns the result of the query "SELECT COUNT(*) " + from.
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

// Exec runs an SQL statement, to set up state that the API cannot produce.
func (f *Fleet) Exec(t testing.TB, statement string, args ...any) {
	t.Helper()
	err := f.Store.Update(t.Context(), func(tx *store.Tx) error {
		tx.MarkAllChanged()
		tx.InvalidateKeyedCaches()
		_, err := tx.Exec(statement, args...)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// SQLite returns the URL of a new SQLite database.
func SQLite(t testing.TB) string {
	return "sqlite:" + filepath.Join(t.TempDir(), "state.db")
}
