package catalog

import (
	"context"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/operation"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/volume"
)

// BackupDatabase implements [api.BackupDatabase].
func (s *Service) BackupDatabase(
	ctx context.Context, req api.DatabaseActionRequest,
) (api.OperationResponse, error) {
	return s.cfg.Operations.Start(ctx, req.Wait, func(tx *store.Tx) (api.Operation, error) {
		db, err := dbrecord.Find(tx, req.Database)
		if err != nil {
			return api.Operation{}, err
		}
		return s.startBackup(tx, backuprecord.New(tx, db.Subject(), api.BackupManual), false)
	})
}

// BackupVolume implements [api.BackupVolume].
func (s *Service) BackupVolume(ctx context.Context, req api.BackupVolumeRequest) (api.OperationResponse, error) {
	return s.cfg.Operations.Start(ctx, req.Wait, func(tx *store.Tx) (api.Operation, error) {
		subject, err := volumeSubject(tx, req.ID)
		if err != nil {
			return api.Operation{}, err
		}
		return s.startBackup(tx, backuprecord.New(tx, subject, api.BackupManual), req.Live)
	})
}

func volumeSubject(tx *store.Tx, id string) (api.Subject, error) {
	v, err := volume.Get(tx, id)
	return api.Subject{Type: api.SubjectVolume, App: v.App, Volume: v.Key, NodeID: v.NodeID, Node: v.Node}, err
}

// findRunning returns a database, or [api.InvalidState] if it is not running.
func findRunning(tx *store.Tx, ref string) (dbrecord.Record, error) {
	db, err := dbrecord.Find(tx, ref)
	if err != nil {
		return db, err
	}
	return db, db.RequireState(api.DatabaseRunning)
}

// startBackup stores a new record and starts the operation that takes the backup.
// If live is set, a volume is backed up without stopping the services that mount it.
func (s *Service) startBackup(tx *store.Tx, r backuprecord.Record, live bool) (api.Operation, error) {
	op := api.Operation{Kind: api.OperationBackup, Subject: r.Subject, BackupID: r.ID}
	if err := backuprecord.Save(tx, r); err != nil {
		return op, err
	}
	if r.Subject.Type == api.SubjectServer {
		return s.startOnServer(tx, op)
	}
	commandID, err := s.queueBackup(tx, r, live)
	if err != nil {
		return op, err
	}
	return operation.Create(tx, op, commandID)
}

func (s *Service) queueBackup(tx *store.Tx, r backuprecord.Record, live bool) (commandID string, err error) {
	subject := r.Subject
	if subject.Type == api.SubjectVolume {
		return enqueue(tx, s, subject.NodeID, api.VolumeBackup,
			api.VolumeBackupPayload{App: subject.App, Volume: subject.Volume, BackupID: r.ID, Live: live})
	}
	if _, err := findRunning(tx, subject.DatabaseID); err != nil {
		return "", err
	}
	return enqueue(tx, s, subject.NodeID, api.DBBackup,
		api.DBBackupPayload{DatabaseID: subject.DatabaseID, BackupID: r.ID})
}
