package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/operation"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// leaseDuration is how long the lease on a server backup lasts without renewal.
// Its expiry time is stored as the record's RetryAt.
const leaseDuration = time.Minute

// startOnServer starts an operation that [Service.ProcessServerBackups] carries out.
func (s *Service) startOnServer(tx *store.Tx, op api.Operation) (api.Operation, error) {
	op.WaitingOn = "the server"
	s.cfg.wake(tx)
	return operation.Create(tx, op)
}

// passphrase returns the current passphrase of the schedule that created the
// backup r.
func (s *Service) passphrase(tx *store.Tx, r backuprecord.Record) (string, error) {
	passphrase, err := s.cfg.Vault.Get(tx, passphraseKey(r.Schedule))
	if errors.Is(err, vault.ErrNotFound) {
		err = api.Errorf(api.InvalidState, "the server does not have the passphrase of backup %s, "+
			"which belongs to no current schedule; test it with `beckon restore` in an empty data directory", r.ID)
	}
	return string(passphrase), err
}

// ProcessServerBackups writes, verifies and deletes the server backups that are
// due. Several servers may call it concurrently.
func (s *Service) ProcessServerBackups(ctx context.Context) error {
	var ids []string
	var paused bool
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		pausedAt, err := fleetpause.Since(tx)
		if err != nil {
			return err
		}
		paused = !pausedAt.IsZero()
		ids, err = tx.QueryStrings(`SELECT b.id FROM backups b WHERE `+serverBackupDue+` ORDER BY b.id`,
			tx.Now.UnixMilli(), paused)
		return err
	})
	for _, id := range ids {
		err = errors.Join(err, s.processServerBackup(ctx, id, paused))
	}
	return err
}

// serverBackupDue matches the server backups that are not leased at time $1 and
// must be written, verified or deleted. $2 is whether the fleet is paused.
const serverBackupDue = `b.subject_key = 'server' AND b.retry_at <= $1 AND (
	b.deleted_at = 0 AND (b.state = 'pending' OR b.verify_state = 'pending')
	OR b.deleted_at <> 0 AND b.copy_state <> '' AND NOT $2)`

func (s *Service) processServerBackup(ctx context.Context, id string, paused bool) error {
	var claimed []backuprecord.Record
	err := s.cfg.Store.Update(ctx, func(tx *store.Tx) (err error) {
		claimed, err = backuprecord.Select(tx, `WHERE `+serverBackupDue+` AND b.id = $3`,
			tx.Now.UnixMilli(), paused, id)
		if len(claimed) == 0 {
			return err
		}
		return renewLease(tx, id)
	})
	if err != nil || len(claimed) == 0 {
		return err
	}
	r := claimed[0]
	var written api.Backup
	workErr := s.whileLeased(ctx, id, func() (err error) {
		written, err = s.workOnServerBackup(ctx, r)
		return err
	})
	if ctx.Err() != nil || errors.Is(workErr, store.ErrUnavailable) {
		return cmp.Or(ctx.Err(), workErr) // the work is repeated once the lease expires
	}
	return s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
		s.cfg.wake(tx)
		return s.recordServerWork(tx, r, written, workErr)
	})
}

func renewLease(tx *store.Tx, id string) error {
	_, err := tx.Exec(`UPDATE backups SET retry_at = $2 WHERE id = $1`, id, tx.Now.Add(leaseDuration).UnixMilli())
	return err
}

// whileLeased runs work and renews the lease on a backup until it returns.
func (s *Service) whileLeased(ctx context.Context, id string, work func() error) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		for sleep(ctx, leaseDuration/3) {
			err := s.cfg.Store.Update(ctx, func(tx *store.Tx) error { return renewLease(tx, id) })
			if err != nil && ctx.Err() == nil {
				s.cfg.Log.Warn("failed to renew the lease on a backup", "backup", id, "err", err)
			}
		}
	})
	return work()
}

// workOnServerBackup deletes, writes or verifies the backup r in backup storage,
// depending on its state. If r is pending, it returns the stored backup.
func (s *Service) workOnServerBackup(ctx context.Context, r backuprecord.Record) (b api.Backup, err error) {
	b = r.API()
	if r.DeletedAt != 0 {
		return b, s.cfg.ServerBackups.Delete(ctx, b)
	}
	if r.State == api.BackupPending {
		if stored, err := s.findWritten(ctx, r); err != nil || stored.ID != "" {
			return stored, err
		}
	}
	var passphrase string
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		passphrase, err = s.passphrase(tx, r)
		return err
	})
	switch {
	case err != nil:
		return b, err
	case r.State == api.BackupPending:
		return s.cfg.ServerBackups.Write(ctx, b, passphrase)
	}
	return b, s.cfg.ServerBackups.Verify(ctx, b, passphrase)
}

// findWritten looks in backup storage for the pending backup r, which an earlier
// attempt may have written. It returns the zero value if r should be written now.
//
// A restored server never writes a backup that was started before the restore. The
// original server may be writing that backup under the same name, and only the
// original server has the data as of the timestamp in that name.
func (s *Service) findWritten(ctx context.Context, r backuprecord.Record) (b api.Backup, err error) {
	var startedHere bool // the server has not been restored since r was created
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		startedHere, err = event.HistoryComplete(tx, r.CreatedAt)
		return err
	})
	if err != nil || startedHere && r.RetryAt == 0 {
		return b, err
	}
	stored, err := s.cfg.ServerBackups.List(ctx)
	if i := slices.IndexFunc(stored, func(b api.Backup) bool { return b.ID == r.ID }); i >= 0 {
		return stored[i], nil
	}
	if err == nil && !startedHere {
		err = api.Errorf(api.NotFound,
			"the backup was started before the server was restored, and is not in backup storage")
	}
	return b, err
}

// recordServerWork releases the lease and stores the outcome of
// [Service.workOnServerBackup]. claimed is the record as it was when the lease was
// acquired.
func (s *Service) recordServerWork(tx *store.Tx, claimed backuprecord.Record, b api.Backup, workErr error) error {
	r, err := backuprecord.Lookup(tx, claimed.ID)
	if err != nil || r.ID == "" {
		return err
	}
	if claimed.State == api.BackupPending && r.State == api.BackupSucceeded {
		return nil // the lease expired, and another server has stored the backup
	}
	var failure string
	if e, ok := errors.AsType[*api.Error](workErr); ok {
		failure = e.Detail
	} else if workErr != nil {
		failure = workErr.Error()
	}
	r.RetryAt = 0
	switch {
	case claimed.DeletedAt != 0 && workErr != nil:
		s.cfg.Log.Warn("failed to delete a backup of the server; will retry", "backup", r.ID, "err", workErr)
		retryLater(tx, &r)
		return backuprecord.Save(tx, r)
	case claimed.DeletedAt != 0:
		r.Copy, r.RetryAt = backuprecord.Step{}, tx.Now.UnixMilli()
		return backuprecord.Save(tx, r)
	case claimed.State != api.BackupPending:
		if err = backuprecord.Save(tx, r); err == nil {
			err = recordVerification(tx, r.ID, failure)
		}
	case workErr != nil:
		if err = backuprecord.Save(tx, r); err == nil {
			err = backuprecord.Complete(tx, r.ID, nil, failure)
		}
	default:
		err = recordStored(tx, r, b, "backup_created")
	}
	if err != nil {
		return err
	}
	return s.finishServerOperations(tx, r.ID, failure)
}

// recordStored marks r as succeeded, with the size, hash and duration of the stored
// backup b, and records an event.
func recordStored(tx *store.Tx, r backuprecord.Record, b api.Backup, eventKind string) error {
	r.State, r.Error, r.Copy = api.BackupSucceeded, "", backuprecord.EndedStep(tx, "")
	r.SizeBytes, r.SHA256, r.DurationMS = b.SizeBytes, b.SHA256, b.DurationMS
	if err := backuprecord.Save(tx, r); err != nil {
		return err
	}
	return backuprecord.RecordEvent(tx, r, eventKind, "")
}

func (s *Service) finishServerOperations(tx *store.Tx, backupID, failure string) error {
	state := api.OperationSucceeded
	if failure != "" {
		state = api.OperationFailed
	}
	unfinished, err := operation.Unfinished(tx)
	for _, op := range unfinished {
		if op.BackupID != backupID {
			continue
		}
		if err := s.cfg.Operations.Finish(tx, op, state, failure); err != nil {
			return fmt.Errorf("end operation %s: %w", op.ID, err)
		}
	}
	return err
}
