package catalog

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/operation"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/transfer"
)

// This file copies backups from nodes to the server's backup storage, in two stages.
// First the node uploads the backup to the server; the record's UploadID identifies
// that transfer. Once the upload is complete, the transfer's ID is stored in CopyID,
// and package transfer moves the file to backup storage, retrying on its own.

// Delays between attempts to copy or delete a backup.
const (
	minRetryDelay = 30 * time.Second
	maxRetryDelay = time.Hour
)

// retryLater counts a failure and delays the next attempt exponentially.
func retryLater(tx *store.Tx, r *backuprecord.Record) {
	r.RetryAt = tx.Now.Add(min(minRetryDelay<<min(r.Failures, 10), maxRetryDelay)).UnixMilli()
	r.Failures++
}

// unfinishedCopies returns the IDs of the backups whose off-node copy is pending or
// has failed, newest first. It omits backups with an upload in progress.
func unfinishedCopies(tx *store.Tx) ([]string, error) {
	return tx.QueryStrings(`
		SELECT id FROM backups
		WHERE copy_state IN ('pending', 'failed') AND state = 'succeeded' AND subject_type <> 'server'
			AND deleted_at = 0 AND command_id = ''
		ORDER BY id DESC`)
}

func (s *Service) planCopy(tx *store.Tx, backupID string) (*task, error) {
	r, err := backuprecord.Lookup(tx, backupID)
	switch {
	case err != nil || r.ID == "" || r.DeletedAt != 0 || r.HasCopy() || r.CommandID != "":
		return nil, err
	case r.Uploaded():
		return s.planStorageResult(tx, r)
	case !r.HasLocalFile() && r.Copy.State == api.BackupPending:
		return &task{run: func() error {
			return recordCopy(tx, r, "node "+r.Subject.Node+" was removed before the backup was copied")
		}}, nil
	case !r.HasLocalFile() || r.RetryAt > tx.Now.UnixMilli():
		return nil, nil
	}
	if wait, err := nodeOffline(tx, r.Subject.NodeID); err != nil || wait {
		return nil, err
	}
	// Upload one backup per database or volume at a time, so that uploads do not pile
	// up on a slow link.
	uploads, err := tx.QueryStrings(`SELECT id FROM backups WHERE subject_key = $1 AND upload_id <> ''`,
		backuprecord.SubjectKey(r.Subject))
	if err != nil || len(uploads) > 0 {
		return nil, err
	}
	return &task{
		run: func() error { return s.queueUpload(tx, r) },
		fail: func(reason string) error {
			retryLater(tx, &r)
			return recordCopy(tx, r, reason)
		},
	}, nil
}

func (s *Service) queueUpload(tx *store.Tx, r backuprecord.Record) error {
	upload, err := s.cfg.Transfers.Expect(tx, transfer.Expected{
		Purpose: transfer.Copy, NodeID: r.Subject.NodeID, SizeBytes: r.SizeBytes, SHA256: r.SHA256,
	})
	if err != nil {
		return err
	}
	origin, err := operation.BackupOrigin(tx, r.ID)
	if err != nil {
		return err
	}
	r.UploadID = upload.TransferID
	r.CommandID, err = enqueueFor(tx, s, origin, r.Subject.NodeID, api.UploadBackup,
		api.UploadBackupPayload{BackupID: r.ID, Upload: upload})
	if err != nil {
		return err
	}
	return backuprecord.Save(tx, r)
}

func (o *Observer) uploadEnded(tx *store.Tx, e commandResult) error {
	r, err := backuprecord.Lookup(tx, e.BackupID)
	if err != nil || r.CommandID != e.commandID {
		return err
	}
	failure, err := o.uploadFailure(tx, e, r)
	if err != nil {
		return err
	}
	r.CommandID, r.UploadID = "", ""
	if failure != "" || r.DeletedAt != 0 {
		if err := o.cfg.Transfers.Delete(tx, e.TransferID); err != nil {
			return err
		}
		if r.DeletedAt != 0 {
			return backuprecord.Save(tx, r)
		}
		r.OnNode = !e.notFound
		retryLater(tx, &r)
		return recordCopy(tx, r, failure)
	}
	// If an earlier copy went missing from storage, this upload replaces it, so its
	// transfer record can now be deleted.
	if err := o.cfg.Transfers.Delete(tx, r.CopyID); err != nil {
		return err
	}
	r.Copy, r.CopyID, r.CopyMissing = backuprecord.Step{State: api.BackupPending}, e.TransferID, false
	r.Failures, r.RetryAt = 0, 0
	metadata, err := json.Marshal(r.API())
	if err != nil {
		return fmt.Errorf("encode backup metadata: %w", err)
	}
	if err := o.cfg.Transfers.Retain(tx, r.CopyID, metadata); err != nil {
		return err
	}
	return backuprecord.Save(tx, r)
}

// planStorageResult records whether an uploaded backup has reached backup storage.
func (s *Service) planStorageResult(tx *store.Tx, r backuprecord.Record) (*task, error) {
	file, err := s.cfg.Transfers.Find(tx, r.CopyID)
	var failure string
	switch {
	case errors.Is(err, api.NotFound):
		r.CopyID, failure = "", "the server lost the upload before it reached backup storage"
	case err != nil:
		return nil, err
	case file.Stored:
	case file.StoreError != "" && r.Copy.State != api.BackupFailed:
		failure = file.StoreError
	default:
		return nil, nil
	}
	return &task{run: func() error { return recordCopy(tx, r, failure) }}, nil
}

// recordCopy stores r with the outcome of copying it. failure is empty on success.
func recordCopy(tx *store.Tx, r backuprecord.Record, failure string) error {
	r.Copy = backuprecord.EndedStep(tx, failure)
	if err := backuprecord.Save(tx, r); err != nil {
		return err
	}
	if failure != "" {
		return backuprecord.RecordEvent(tx, r, "backup_copy_failed", r.Copy.Error)
	}
	return backuprecord.RecordEvent(tx, r, "backup_copied", "")
}
