// Package postgres runs managed PostgreSQL databases in containers. It handles
// the db.* commands, repairs drift, enforces storage limits and reports to the
// server. See PROTOCOL.md, "Managed databases".
//
// The agent never connects to a database over the network. It runs the client
// tools of the database's own image inside the container.
package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/beckon-fleet/beckon/agent/internal/backup"
	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/api"
)

// Firewall isolates the networks of databases.
type Firewall interface {
	// Network returns the settings of a database's network.
	Network(databaseID string) api.NetworkSpec
	// EnsureRules installs or repairs the rules for all such networks.
	EnsureRules(ctx context.Context) error
}

// Config holds the dependencies of a [Manager].
type Config struct {
	Dir       string         // holds a record for each database; created on first use
	Engine    *docker.Driver // in [docker.DatabaseNamespace]
	Firewall  Firewall
	Backups   *backup.Store
	Transfers backup.Transfers // downloads uploaded dumps
	HTTP      *http.Client     // downloads dumps from untrusted URLs
	Log       *slog.Logger
}

// Manager runs the databases of a node. Its command handlers are idempotent, and
// must be called one at a time.
type Manager struct {
	cfg     Config
	records recordStore
	changed loop.Signal // wakes the Reporter

	mu        sync.Mutex
	databases map[string]*database // by ID
}

// database is the in-memory state of a database that exists or is named by a
// command.
type database struct {
	id string
	// busy is held by a command, or by the supervisor while it repairs drift.
	busy sync.Mutex
	// clean is false while an interrupted command may have left something behind.
	// It is guarded by busy.
	clean bool
	// observeMu keeps an older observation from overwriting a newer one.
	observeMu sync.Mutex
	// supervising is set during an iteration of the supervisor.
	supervising atomic.Bool

	// Guarded by Manager.mu.
	record *record            // nil until the database has run
	status api.DatabaseStatus // zero until the first observation
}

// New returns a Manager for the databases recorded in cfg.Dir. It does not contact
// the engine.
func New(cfg Config) (*Manager, error) {
	m := &Manager{
		cfg: cfg, records: recordStore(cfg.Dir), changed: loop.NewSignal(), databases: map[string]*database{},
	}
	records, err := m.records.load(cfg.Log)
	if err != nil {
		return nil, fmt.Errorf("load databases: %w", err)
	}
	for _, r := range records {
		m.databases[r.ID] = &database{id: r.ID, record: r}
	}
	return m, nil
}

// acquire locks a database for a command, and returns it with its record, which
// is nil if there is none. The caller must call release.
func (m *Manager) acquire(id string) (*database, *record) {
	m.mu.Lock()
	db := m.databases[id]
	if db == nil {
		db = &database{id: id}
		m.databases[id] = db
	}
	m.mu.Unlock()
	db.busy.Lock()
	return db, m.recordOf(db)
}

// release unlocks a database after a command, triggers a report, and returns the
// database's new status.
func (m *Manager) release(ctx context.Context, db *database) api.DatabaseStatus {
	defer db.busy.Unlock()
	defer m.changed.Notify()
	return m.observe(ctx, db, nil)
}

func (m *Manager) all() []*database {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Values(m.databases))
}

// recordOf returns a copy of the database's record, or nil if it has none.
func (m *Manager) recordOf(db *database) *record {
	m.mu.Lock()
	defer m.mu.Unlock()
	if db.record == nil {
		return nil
	}
	return new(*db.record)
}

// save durably replaces the database's record.
func (m *Manager) save(db *database, r record) error {
	if err := m.records.save(r); err != nil {
		return fmt.Errorf("store the state of the database: %w", err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	db.record = &r
	return nil
}

// withCluster runs fn on the PostgreSQL server ([cluster]) of a database, and then
// cleans up after fn. It fails if the database is unknown, stopped or removed.
func (m *Manager) withCluster(ctx context.Context, id string, fn func(cluster, record) error) error {
	db, r := m.acquire(id)
	defer m.release(ctx, db)
	switch {
	case r == nil:
		return errNoRecord(id)
	case r.Removed:
		return errRemoved(r.Spec.Name)
	case r.Stopped:
		return api.Errorf(api.InvalidState, "database %s is stopped; start it first", r.Spec.Name)
	}
	return m.runTask(ctx, db, *r, fn)
}

// prepare starts a database's PostgreSQL server if necessary, waits until it is ready,
// and cleans up after any interrupted command. The caller must hold db.busy.
func (m *Manager) prepare(ctx context.Context, db *database, r record) (cluster, error) {
	c, err := m.start(ctx, r)
	if err == nil {
		err = c.waitReady(ctx, r.Spec.Version)
	}
	if err == nil {
		err = m.cleanUp(ctx, db, c, r)
	}
	return c, err
}

// runTask starts the database if necessary and runs fn. The caller must hold
// db.busy.
func (m *Manager) runTask(ctx context.Context, db *database, r record, fn func(cluster, record) error) error {
	c, err := m.prepare(ctx, db, r)
	if err != nil {
		return err
	}
	db.clean = false
	err = fn(c, r)

	cleanupCtx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	if err := m.cleanUp(cleanupCtx, db, c, r); err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		m.cfg.Log.Warn("database cleanup failed; it will be retried", "database", r.Spec.Name, "err", err)
	}
	return err
}

// cleanUp removes what an interrupted or failed command left behind. c must have
// been started from r.
func (m *Manager) cleanUp(ctx context.Context, db *database, c cluster, r record) error {
	if db.clean {
		return nil
	}
	err := c.cleanUp(ctx, r.Verifier)
	if err == nil && r.Replacing {
		r.Replacing = false
		err = m.save(db, r)
	}
	db.clean = err == nil
	return err
}

func errNoRecord(id string) error {
	return api.Errorf(api.NotFound, "this node has no record of database %s; "+
		"if the agent's state was lost, run 'beckon db start' to take over the data", id)
}

func errRemoved(name string) *api.Error {
	return api.Errorf(api.InvalidState,
		"database %s was removed from this node; run 'beckon db remove %[1]s' to remove it from the server", name)
}
