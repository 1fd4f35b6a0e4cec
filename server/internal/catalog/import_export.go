package catalog

import (
	"context"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/operation"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/transfer"
)

// importURLKey is the vault ID of the URL that a db.import command downloads.
func importURLKey(commandID string) string { return "import/" + commandID + "/url" }

// ImportDatabase implements [api.ImportDatabase].
func (s *Service) ImportDatabase(
	ctx context.Context, req api.ImportDatabaseRequest,
) (api.OperationResponse, error) {
	return s.cfg.Operations.Start(ctx, req.Wait, func(tx *store.Tx) (op api.Operation, err error) {
		db, err := findRunning(tx, req.Database)
		if err != nil {
			return op, err
		}
		payload := api.DBImportPayload{DatabaseID: db.ID, Mode: req.Mode}
		origin := "a URL"
		if req.TransferID != "" {
			upload, err := s.cfg.Transfers.Download(tx, req.TransferID, transfer.Import)
			if err != nil {
				return op, err
			}
			payload.Upload, origin = &upload, "upload "+req.TransferID
		}
		if req.Mode == api.ImportReplace {
			origin += ", replacing all data"
			if payload.SafetyBackupID, err = backuprecord.Begin(tx, db.Subject(), api.BackupSafety); err != nil {
				return op, err
			}
		}
		commandID, err := enqueue(tx, s, db.NodeID, api.DBImport, payload)
		if err == nil && req.URL != "" {
			err = s.cfg.Vault.Put(tx, importURLKey(commandID), []byte(req.URL))
		}
		if err != nil {
			return op, err
		}
		tx.AddAuditNote("import from " + origin)
		op = api.Operation{
			Kind: api.OperationImport, Subject: db.Subject(), SafetyBackupID: payload.SafetyBackupID,
		}
		return operation.Create(tx, op, commandID)
	})
}

// ExportDatabase implements [api.ExportDatabase].
func (s *Service) ExportDatabase(
	ctx context.Context, req api.ExportDatabaseRequest,
) (api.OperationResponse, error) {
	return s.cfg.Operations.Start(ctx, req.Wait, func(tx *store.Tx) (op api.Operation, err error) {
		db, err := dbrecord.Find(tx, req.Database)
		if err != nil {
			return op, err
		}
		if req.Backup == "" && (db.State == api.DatabaseRemoved || db.State == api.DatabaseLost) {
			return op, api.Errorf(api.InvalidState,
				"database %s is %s; export its newest backup with --backup latest", db.Name, db.State)
		}
		if req.Backup == "" {
			r := backuprecord.New(tx, db.Subject(), api.BackupManual)
			commandID, err := s.queueBackup(tx, r, false)
			if err == nil {
				err = backuprecord.Save(tx, r)
			}
			if err != nil {
				return op, err
			}
			return s.startExport(tx, r, commandID)
		}
		r, err := findForDatabase(tx, db.Subject(), req.Backup)
		if err != nil {
			return op, err
		}
		// Compare names rather than IDs, so that a backup of an earlier database with the
		// same name is accepted too.
		if r.Subject.Database != db.Name {
			return op, api.Errorf(api.Invalid, "backup %s is of %s, not of %s", r.ID, r.Subject, db.Subject())
		}
		return s.startExport(tx, r)
	})
}

// startExport starts the export of r, after the given commands. It needs no node if
// the backup has an off-node copy.
func (s *Service) startExport(tx *store.Tx, r backuprecord.Record, commandIDs ...string) (api.Operation, error) {
	tx.AddAuditNote("export backup " + r.ID)
	op := api.Operation{Kind: api.OperationExport, Subject: r.Subject, BackupID: r.ID}
	if err := backuprecord.Lock(tx, r.ID); err != nil {
		return op, err
	}
	createdAt := time.UnixMilli(r.CreatedAt).UTC().Format("20060102-150405")
	fileName := fmt.Sprintf("%s-%s.dump", r.Subject.Database, createdAt)
	if r.Uploaded() {
		export, err := s.cfg.Transfers.Export(tx, r.CopyID, fileName)
		if err != nil {
			return op, err
		}
		op.TransferID = export.ID
		if op, err = operation.Create(tx, op); err != nil {
			return op, err
		}
		return op, s.cfg.Operations.Finish(tx, op, api.OperationSucceeded, "")
	}
	upload, err := s.cfg.Transfers.Expect(tx, transfer.Expected{
		Purpose: transfer.Export, NodeID: r.Subject.NodeID, SizeBytes: r.SizeBytes,
		SHA256: r.SHA256, FileName: fileName,
	})
	if err != nil {
		return op, err
	}
	commandID, err := enqueue(tx, s, r.Subject.NodeID, api.DBExport, api.UploadBackupPayload{
		BackupID: r.ID, Upload: upload,
	})
	if err != nil {
		return op, err
	}
	return operation.Create(tx, op, append(commandIDs, commandID)...)
}
