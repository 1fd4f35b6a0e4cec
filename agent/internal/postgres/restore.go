package postgres

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/sqldump"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

// A loader provides the new contents of a database.
type loader struct {
	// open returns the dump and its size, or 0 if the size is unknown.
	open func(context.Context) (io.ReadCloser, int64, error)
	// load loads the dump into the scratch database, a temporary database that can
	// then be swapped with the live one.
	load func(cluster, context.Context, *sqldump.Dump) (api.ImportSummary, error)
	// fallback, if set, is tried if load fails with a "does not exist" error from
	// PostgreSQL.
	fallback func(cluster, context.Context, *sqldump.Dump) (api.ImportSummary, error)
	// maxExpansion limits the uncompressed dump to a multiple of the storage limit.
	// Zero means no limit.
	maxExpansion int64
}

// loadOptions is the PGOPTIONS value for the session that loads a dump as loadRole.
// Asynchronous commit is safe, because the later commit that swaps the scratch and live
// databases flushes all earlier writes to disk.
const loadOptions = "-c role=" + appRole + " -c default_transaction_read_only=off -c synchronous_commit=off"

// Restore handles the db.restore command.
func (m *Manager) Restore(
	ctx context.Context, p api.DBRestorePayload, secrets api.CommandSecrets,
) (api.BackupResult, error) {
	l := m.backupLoader(p.Source, secrets, m.cfg.Backups.Open)
	res, err := m.replaceContents(ctx, p.DatabaseID, l, p.SafetyBackupID, api.ImportReplace)
	return res.BackupResult, dispatch.WithOutput(err, res.BackupResult)
}

// Verify handles the db.verify command.
func (m *Manager) Verify(
	ctx context.Context, p api.DBRestorePayload, secrets api.CommandSecrets,
) (api.EmptyResult, error) {
	return api.EmptyResult{}, m.withCluster(ctx, p.DatabaseID, func(c cluster, r record) error {
		_, err := c.loadScratch(ctx, r.Spec, m.backupLoader(p.Source, secrets, m.cfg.Backups.OpenForVerification))
		return err
	})
}

func (m *Manager) backupLoader(
	src api.BackupSource, secrets api.CommandSecrets,
	open func(context.Context, api.BackupSource, api.CommandSecrets) (io.ReadCloser, error),
) loader {
	var size int64
	if b := m.cfg.Backups.Get(src.BackupID); b != nil {
		size = b.SizeBytes
	} else if src.Copy != nil {
		size = src.Copy.SizeBytes
	}
	// Try pg_restore first, because it is faster than importDump. It always sets an empty
	// search path, however, which breaks functions that use unqualified names.
	l := loader{load: cluster.restoreArchive, fallback: cluster.importDump}
	l.open = func(ctx context.Context) (io.ReadCloser, int64, error) {
		content, err := open(ctx, src, secrets)
		return content, size, err
	}
	return l
}

// restoreArchive loads a backup into the scratch database.
func (c cluster) restoreArchive(ctx context.Context, dump *sqldump.Dump) (api.ImportSummary, error) {
	_, err := c.output(ctx, dump, taskArgs("PGOPTIONS="+loadOptions,
		"pg_restore", "--format=custom", "--exit-on-error",
		"--no-owner", "--no-privileges", "--enable-row-security", "--no-password",
		"--username="+loadRole, "--dbname="+scratchDB)...)
	if err != nil {
		return dump.Summary(), fmt.Errorf("restore the backup: %w", err)
	}
	return dump.Summary(), nil
}

// replaceContents atomically replaces the contents of a database. The safety backup
// is taken after the load, so that it includes the app's writes in the meantime.
func (m *Manager) replaceContents(
	ctx context.Context, id string, l loader, safetyBackupID string, mode api.ImportMode,
) (res api.DBImportResult, err error) {
	mayHaveSwapped := dispatch.IsRerun(ctx)
	err = m.withCluster(ctx, id, func(c cluster, r record) error {
		last, err := c.lastSwap(ctx)
		if err != nil {
			return err
		}
		mayHaveSwapped = false
		if last.CommandID != "" && last.CommandID == dispatch.CommandID(ctx) {
			res.ImportSummary = last.Summary // an earlier attempt succeeded
			return nil
		}
		if err := c.checkEmptyUnlessReplacing(ctx, mode); err != nil {
			return err
		}
		if res.ImportSummary, err = c.loadScratch(ctx, r.Spec, l); err != nil {
			return err
		}
		fault.CrashPoint("database loaded")
		if err := c.checkEmptyUnlessReplacing(ctx, mode); err != nil {
			return err
		}
		if safetyBackupID != "" {
			if _, err := m.dumpFresh(ctx, c, r, safetyBackupID); err != nil {
				return fmt.Errorf("nothing was replaced, because the safety backup failed: %w", err)
			}
		}
		fault.CrashPoint("database safety backup taken")
		if err := c.commit(ctx, r, swapMarker{dispatch.CommandID(ctx), res.ImportSummary}); err != nil {
			return err
		}
		fault.CrashPoint("database swapped")
		return nil
	})
	if mayHaveSwapped { // for example, the engine is still down after a reboot
		err = fmt.Errorf("check whether the interrupted attempt replaced the data: %v: %w",
			err, dispatch.ErrOutcomeUnknown)
	}
	if safetyBackupID != "" {
		res.Backup = m.cfg.Backups.Get(safetyBackupID)
	}
	return res, err
}

func (c cluster) checkEmptyUnlessReplacing(ctx context.Context, mode api.ImportMode) error {
	if mode == api.ImportReplace {
		return nil
	}
	return c.checkEmpty(ctx)
}

// commit swaps in the scratch database. After an error, it finds out whether the
// swap took effect, because PostgreSQL may have crashed just after committing.
func (c cluster) commit(ctx context.Context, r record, marker swapMarker) error {
	swapErr := c.swap(ctx, marker)
	if swapErr == nil {
		return nil
	}
	var last swapMarker
	err := c.waitReady(ctx, r.Spec.Version)
	if err == nil {
		err = c.cleanUp(ctx, r.Verifier) // ends the swap if it is still running
	}
	if err == nil {
		last, err = c.lastSwap(ctx)
	}
	switch {
	case err != nil:
		return fmt.Errorf("switch to the new data: %v: %w", swapErr, dispatch.ErrOutcomeUnknown)
	case last != marker:
		return fmt.Errorf("switch to the new data: %w", swapErr)
	}
	return nil
}

// loadScratch creates the scratch database and fills it.
func (c cluster) loadScratch(ctx context.Context, spec api.DatabaseSpec, l loader) (api.ImportSummary, error) {
	summary, err := c.attemptLoad(ctx, spec, l)
	if err == nil || l.fallback == nil || !strings.Contains(err.Error(), "does not exist") {
		return summary, err
	}
	if _, err := c.admin(ctx, "DROP DATABASE IF EXISTS "+scratchDB+" WITH (FORCE);\n"); err != nil {
		return summary, fmt.Errorf("drop the scratch database: %w", err)
	}
	l.load = l.fallback
	return c.attemptLoad(ctx, spec, l)
}

func (c cluster) attemptLoad(
	ctx context.Context, spec api.DatabaseSpec, l loader,
) (summary api.ImportSummary, err error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	content, size, err := l.open(ctx)
	if err != nil {
		return summary, err
	}
	defer content.Close()
	dump, err := sqldump.Open(content, sqldump.Limits{
		MajorVersion: spec.Version, MaxBytes: l.maxExpansion * spec.StorageBytes,
	})
	if err != nil {
		return summary, err
	}
	free, err := c.freeBytes(ctx)
	if err = cmp.Or(err, checkSpace(free, size)); err == nil {
		err = c.createScratch(ctx)
	}
	if err != nil {
		return dump.Summary(), err
	}
	fault.CrashPoint("database scratch created")

	wg.Go(func() { cancel(c.watchSpace(ctx, free)) })
	summary, err = l.load(c, ctx, dump)
	if err != nil {
		err = cmp.Or(context.Cause(ctx), err)
	}
	return summary, err
}

// reserveBytes is the disk space that a load must leave free. PostgreSQL shuts down
// if it cannot write its write-ahead log, which would also stop the live database.
const reserveBytes = 64 << 20

// checkSpace rejects a dump that clearly does not fit. Its rows are written twice,
// to the tables and to the write-ahead log.
func checkSpace(free, dumpBytes int64) error {
	if dumpBytes > (free-reserveBytes)/2 || free < reserveBytes {
		return fmt.Errorf("not enough disk space on this node: loading the dump next to the current data "+
			"needs at least %s, but only %s are free",
			formatSize(2*min(dumpBytes, 1<<60)+reserveBytes), formatSize(free))
	}
	return nil
}

// watchSpace returns an error when the disk is almost full, or nil when ctx is done.
func (c cluster) watchSpace(ctx context.Context, free int64) error {
	const maxBytesPerMS = 500 << 10 // the fastest that a load is assumed to write
	for free >= reserveBytes {
		delayMS := min(max((free-reserveBytes)/maxBytesPerMS, 100), 10_000)
		if retry.Sleep(ctx, time.Duration(delayMS)*time.Millisecond); ctx.Err() != nil {
			return nil
		}
		if current, err := c.freeBytes(ctx); err == nil { // if the container is gone, the load itself fails
			free = current
		}
	}
	return fmt.Errorf("not enough disk space on this node: the load was stopped with %s free", formatSize(free))
}
