package catalog

import (
	"context"
	"errors"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/operation"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Verify implements [api.VerifyBackup]. A backup is verified on the node that took
// it, so that verification never sends data to another site.
func (s *Service) Verify(ctx context.Context, req api.BackupActionRequest) (api.OperationResponse, error) {
	return s.cfg.Operations.Start(ctx, req.Wait, func(tx *store.Tx) (api.Operation, error) {
		return s.startVerification(tx, req.ID)
	})
}

func (s *Service) startVerification(tx *store.Tx, backupID string) (op api.Operation, err error) {
	r, err := findUsable(tx, backupID, "")
	if err != nil {
		return op, err
	}
	if r.Verification.State == api.BackupPending {
		return op, api.Errorf(api.InvalidState,
			"backup %s is already being verified; see `beckon operation list`", r.ID)
	}
	r.Verification, r.AutoVerify = backuprecord.Step{State: api.BackupPending}, false
	if err := backuprecord.Save(tx, r); err != nil {
		return op, err
	}
	op = api.Operation{Kind: api.OperationVerify, Subject: r.Subject, BackupID: r.ID}
	if r.Subject.Type == api.SubjectServer {
		if _, err := s.passphrase(tx, r); err != nil {
			return op, err
		}
		return s.startOnServer(tx, op)
	}
	commandID, err := s.queueVerification(tx, r)
	if err != nil {
		return op, err
	}
	return operation.Create(tx, op, commandID)
}

func (s *Service) queueVerification(tx *store.Tx, r backuprecord.Record) (commandID string, err error) {
	subject := r.Subject
	source, err := s.backupSource(tx, r)
	if err != nil {
		return "", err
	}
	if subject.Type == api.SubjectVolume {
		if !r.NodeActive {
			return "", api.Errorf(api.NodeInactive, "node %s was removed; to test the backup, run "+
				"`beckon volume restore %s --node NODE`", subject.Node, r.ID)
		}
		return enqueue(tx, s, subject.NodeID, api.VolumeVerify,
			api.VolumeRestorePayload{App: subject.App, Volume: subject.Volume, Source: source})
	}
	if _, err := findRunning(tx, subject.DatabaseID); errors.Is(err, api.NotFound) {
		return "", api.Errorf(api.InvalidState, "%s no longer exists; to test the backup, run "+
			"`beckon db create NAME --from-backup %s`", subject, r.ID)
	} else if err != nil {
		return "", err
	}
	return enqueue(tx, s, subject.NodeID, api.DBVerify,
		api.DBRestorePayload{DatabaseID: subject.DatabaseID, Source: source})
}

// recordVerification stores the outcome of verifying a backup. failure is empty on
// success.
func recordVerification(tx *store.Tx, id, failure string) error {
	r, err := backuprecord.Lookup(tx, id)
	if err != nil || r.ID == "" {
		return err
	}
	r.Verification, r.AutoVerify = backuprecord.EndedStep(tx, failure), false
	kind := "backup_verification_failed"
	if failure == "" {
		r.VerifiedAt, kind = tx.Now.UnixMilli(), "backup_verified"
	}
	if err := backuprecord.Save(tx, r); err != nil {
		return err
	}
	return backuprecord.RecordEvent(tx, r, kind, r.Verification.Error)
}

// dueVerifications returns the IDs of the scheduled backups that are ready to be
// verified. Verification waits for the off-node copy, because only the copy survives
// the loss of the node.
func dueVerifications(tx *store.Tx) ([]string, error) {
	return tx.QueryStrings(`
		SELECT id FROM backups
		WHERE auto_verify AND state = 'succeeded' AND copy_state IN ('', 'succeeded') ORDER BY id DESC`)
}

// planVerification returns a task that starts the automatic verification of a backup,
// or cancels it if the backup's node or database has been removed. It returns nil
// while the node is offline or the database is not running.
func (s *Service) planVerification(tx *store.Tx, backupID string) (*task, error) {
	r, err := backuprecord.Lookup(tx, backupID)
	if err != nil || !r.AutoVerify {
		return nil, err
	}
	gone := r.Subject.Type != api.SubjectServer && !r.NodeActive
	if r.Subject.Type == api.SubjectDatabase {
		db, err := dbrecord.Find(tx, r.Subject.DatabaseID)
		if err != nil && !errors.Is(err, api.NotFound) {
			return nil, err
		}
		gone = gone || db.ID == "" || db.State == api.DatabaseRemoved
		if !gone && db.State != api.DatabaseRunning {
			return nil, nil
		}
	}
	if gone {
		r.AutoVerify = false
		return &task{run: func() error { return backuprecord.Save(tx, r) }}, nil
	}
	if wait, err := nodeOffline(tx, r.Subject.NodeID); err != nil || wait {
		return nil, err
	}
	return &task{
		run: func() error {
			_, err := s.startVerification(tx, r.ID)
			return err
		},
		fail: func(reason string) error { return recordVerification(tx, r.ID, reason) },
	}, nil
}
