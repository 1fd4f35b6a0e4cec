package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// superviseInterval is how often each database is repaired and measured. A
	// database can exceed its storage limit by what it writes in that time.
	superviseInterval = 10 * time.Second
	observeTimeout    = 30 * time.Second
	repairTimeout     = 5 * time.Minute
)

// Run keeps the databases in their recorded state until ctx is done. It does not
// need the server.
func (m *Manager) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	for ctx.Err() == nil {
		for _, db := range m.all() {
			if db.supervising.CompareAndSwap(false, true) { // a slow database must not delay the others
				wg.Go(func() {
					defer db.supervising.Store(false)
					m.supervise(ctx, db)
				})
			}
		}
		retry.Sleep(ctx, superviseInterval)
	}
	return nil
}

func (m *Manager) supervise(ctx context.Context, db *database) {
	if !db.busy.TryLock() {
		m.observeBusy(ctx, db)
		return
	}
	defer db.busy.Unlock()
	if r := m.recordOf(db); r != nil {
		repairCtx, cancel := context.WithTimeout(ctx, repairTimeout)
		defer cancel()
		m.observe(ctx, db, m.converge(repairCtx, db, *r))
	}
}

// converge starts, stops or removes a database's container to match r, the desired
// state stored on this node. It also removes what interrupted commands left behind.
// The caller must hold db.busy.
func (m *Manager) converge(ctx context.Context, db *database, r record) error {
	switch {
	case r.Removed && db.clean:
		return nil
	case r.Removed:
		err := m.destroy(ctx, r.ID)
		db.clean = err == nil
		return err
	case r.Stopped:
		// Keep a stopped container, so that the database's network remains for the apps
		// that are attached to it.
		_, err := m.ensureContainer(ctx, r)
		return errors.Join(err, m.stop(ctx, r.ID))
	}
	c, err := m.start(ctx, r)
	if err != nil {
		return err
	}
	// Allow for a normal start, but do not delay commands during a long recovery.
	readyCtx, cancel := context.WithTimeout(ctx, superviseInterval)
	defer cancel()
	if db.clean && m.statusOf(db).State == api.DatabaseRunning || c.waitReady(readyCtx, r.Spec.Version) != nil {
		return nil // nothing to clean up, or not ready (observe reports that)
	}
	return m.cleanUp(ctx, db, c, r)
}

// observe measures a database, enforces its storage limit, and stores and returns
// its status. repairErr is the error of the preceding repair, if any.
func (m *Manager) observe(ctx context.Context, db *database, repairErr error) api.DatabaseStatus {
	db.observeMu.Lock()
	defer db.observeMu.Unlock()
	status, err := m.measure(ctx, db)
	if err = cmp.Or(repairErr, err); err != nil {
		status.Message = cmp.Or(status.Message, api.Truncate(errorDetail(err), api.MaxMessage))
	}
	if ctx.Err() == nil {
		m.setStatus(db, status)
	}
	return status
}

// observeBusy is like observe for a database that a command is using. It ignores
// downtime, because the command may be the cause and reports the status when it
// finishes.
func (m *Manager) observeBusy(ctx context.Context, db *database) {
	db.observeMu.Lock()
	defer db.observeMu.Unlock()
	if status, err := m.measure(ctx, db); err == nil && status.State == api.DatabaseRunning {
		m.setStatus(db, status)
	}
}

// measure returns a database's status, and an error that explains why it is not
// running as it should.
func (m *Manager) measure(ctx context.Context, db *database) (status api.DatabaseStatus, err error) {
	ctx, cancel := context.WithTimeout(ctx, observeTimeout)
	defer cancel()
	status = api.DatabaseStatus{DatabaseID: db.id, State: api.DatabaseStopped}
	r := m.recordOf(db)
	if r == nil {
		return status, nil
	}
	status.Spec, status.ProvisionedBy = &r.Spec, r.ProvisionedBy
	if r.Stopped || r.Removed {
		return status, nil
	}
	containers, err := m.cfg.Engine.List(ctx, db.id)
	if err != nil || len(containers) == 0 {
		return status, cmp.Or(err, errors.New("the database's container is missing"))
	}
	c := cluster{m.cfg.Engine, containers[0].ID} // the newest
	if containers[0].State != workload.Running {
		return status, c.exitError(ctx)
	}
	usage, err := c.usage(ctx)
	if err != nil {
		return status, cmp.Or(c.checkData(ctx, r.Spec.Version), err)
	}
	status.State, status.DatabaseUsage = api.DatabaseRunning, usage
	if full := *usage.UsedBytes >= r.Spec.StorageBytes; full != usage.ReadOnly {
		if err := c.setReadOnly(ctx, full); err != nil {
			return status, fmt.Errorf("enforce the storage limit: %w", err)
		}
		status.ReadOnly = full
	}
	if status.ReadOnly {
		status.Message = fmt.Sprintf("read-only because the storage limit of %s was reached; "+
			"raise it with 'beckon db update %s --storage SIZE'", formatSize(r.Spec.StorageBytes), r.Spec.Name)
	}
	return status, nil
}

func (m *Manager) statusOf(db *database) api.DatabaseStatus {
	m.mu.Lock()
	defer m.mu.Unlock()
	return db.status
}

// setStatus stores a status, and triggers a report if more than the usage changed.
func (m *Manager) setStatus(db *database, status api.DatabaseStatus) {
	m.mu.Lock()
	defer m.mu.Unlock()
	old := db.status
	db.status = status
	if old.State == status.State && old.Message == status.Message {
		return
	}
	if status.Message != "" {
		m.cfg.Log.Warn("database needs attention", "database", db.id, "state", status.State,
			"reason", status.Message)
	}
	m.changed.Notify()
}

func formatSize(n int64) string { return humanize.IBytes(uint64(max(n, 0))) }
