package postgres

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

// Backup handles the db.backup command.
func (m *Manager) Backup(ctx context.Context, p api.DBBackupPayload) (res api.BackupResult, err error) {
	if res.Backup = m.cfg.Backups.Get(p.BackupID); res.Backup != nil {
		return res, nil
	}
	err = m.withCluster(ctx, p.DatabaseID, func(c cluster, r record) (err error) {
		res.Backup, err = m.dump(ctx, c, r, p.BackupID)
		return err
	})
	return res, err
}

// dump stores a backup of the live database, unless one with that ID exists.
func (m *Manager) dump(ctx context.Context, c cluster, r record, backupID string) (*api.LocalBackup, error) {
	b := api.LocalBackup{
		BackupID: backupID, Version: r.Spec.Version,
		Subject: api.Subject{Type: api.SubjectDatabase, DatabaseID: r.ID, Database: r.Spec.Name},
	}
	return m.cfg.Backups.Create(b, func(w io.Writer) error {
		if err := c.dump(ctx, w, dumpLockTimeout); err != nil {
			return fmt.Errorf("dump the database: %w", err)
		}
		fault.CrashPoint("database dumped")
		return nil
	})
}

// dumpLockTimeout keeps an app that holds an exclusive lock from blocking all of the
// node's database commands.
const dumpLockTimeout = 10 * time.Minute

// dump writes an archive of the live database. It fails once it has waited for one
// lock for lockTimeout. The --lock-wait-timeout option of pg_dump covers only tables,
// and not views or sequences.
func (c cluster) dump(ctx context.Context, w io.Writer, lockTimeout time.Duration) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	blocked := fmt.Sprintf(`SELECT EXISTS (SELECT FROM pg_locks JOIN pg_stat_activity USING (pid)
  WHERE usename = '%s' AND waitstart < now() - interval '%d ms');
`, dumpRole, lockTimeout.Milliseconds())
	wg.Go(func() {
		for retry.Sleep(ctx, lockTimeout/10); ctx.Err() == nil; retry.Sleep(ctx, lockTimeout/10) {
			if out, _ := c.query(ctx, blocked); out == "t" { // ignore errors: pg_dump fails too if PostgreSQL is down
				cancel(fmt.Errorf("another session has held an exclusive lock for %v; end its transaction",
					lockTimeout))
			}
		}
	})
	return c.stream(ctx, w, nil, "pg_dump", "--format=custom", "--no-password",
		"--username="+dumpRole, "--dbname="+liveDB)
}

// dumpFresh is like dump, but replaces any existing backup with that ID. Use it before
// deleting data: a backup left by an interrupted attempt would lack the writes made
// since that attempt.
func (m *Manager) dumpFresh(ctx context.Context, c cluster, r record, backupID string) (*api.LocalBackup, error) {
	if err := m.cfg.Backups.Delete(backupID); err != nil {
		return nil, err
	}
	return m.dump(ctx, c, r, backupID)
}
