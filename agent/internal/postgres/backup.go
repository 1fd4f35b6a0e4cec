package postgres

import (
	"context"
	"fmt"
	"io"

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
		// Without a timeout, a session that holds an exclusive lock would block all of
		// the node's database commands.
		err := c.stream(ctx, w, nil, "pg_dump", "--format=custom", "--lock-wait-timeout=10min",
			"--no-password", "--username="+dumpRole, "--dbname="+liveDB)
		if err != nil {
			return fmt.Errorf("dump the database: %w", err)
		}
		fault.CrashPoint("database dumped")
		return nil
	})
}

// dumpFresh is like dump for data that is about to be deleted. It replaces the
// backup of an interrupted attempt, which lacks the writes since then.
func (m *Manager) dumpFresh(ctx context.Context, c cluster, r record, backupID string) (*api.LocalBackup, error) {
	if err := m.cfg.Backups.Delete(backupID); err != nil {
		return nil, err
	}
	return m.dump(ctx, c, r, backupID)
}
