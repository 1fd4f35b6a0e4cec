package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/operation"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/transfer"
)

// CreateDatabase implements [api.CreateDatabase], including from_backup.
func (s *Service) CreateDatabase(
	ctx context.Context, req api.CreateDatabaseRequest,
) (api.OperationResponse, error) {
	return s.cfg.Operations.Start(ctx, req.Wait, func(tx *store.Tx) (api.Operation, error) {
		if req.FromBackup == "" {
			return s.databases.Create(tx, req)
		}
		return s.createFromBackup(tx, req)
	})
}

func (s *Service) createFromBackup(tx *store.Tx, req api.CreateDatabaseRequest) (op api.Operation, err error) {
	if !auth.HasScope(tx.CallerContext(), api.ScopeAdmin) {
		return op, api.Errorf(api.InsufficientScope,
			"creating a database from a backup gives access to its data; use a token with the admin scope")
	}
	r, err := findUsable(tx, req.FromBackup, api.SubjectDatabase)
	if err != nil {
		return op, err
	}
	original, err := dbrecord.Find(tx, r.Subject.DatabaseID)
	if err != nil && !errors.Is(err, api.NotFound) {
		return op, err
	}
	req.Version = cmp.Or(req.Version, r.Version)
	req.StorageBytes = cmp.Or(req.StorageBytes, original.StorageBytes)
	req.MemBytes = cmp.Or(req.MemBytes, original.MemBytes)
	if err := checkVersion(r, req.Version); err != nil {
		return op, err
	}
	if op, err = s.databases.Create(tx, req); err != nil {
		return op, err
	}
	if original.RemovedAt != 0 {
		op.Warnings = []string{fmt.Sprintf("the new database has no backups or schedules, and the backups of "+
			"the removed one will be deleted at %s; run `beckon backup schedule set`",
			original.PurgeTime().Format(time.RFC3339))}
	}
	return op, s.addRestoreToOperation(tx, op, r)
}

// RestoreDatabase implements [api.RestoreDatabase].
func (s *Service) RestoreDatabase(
	ctx context.Context, req api.RestoreDatabaseRequest,
) (api.OperationResponse, error) {
	return s.cfg.Operations.Start(ctx, req.Wait, func(tx *store.Tx) (op api.Operation, err error) {
		db, err := findRunning(tx, req.Database)
		if err != nil {
			return op, err
		}
		r, err := findForDatabase(tx, db.Subject(), req.Backup)
		if err != nil {
			return op, err
		}
		if err := checkVersion(r, db.Version); err != nil {
			return op, err
		}
		return s.createRestoreOperation(tx, db.Subject(), r, req.SkipBackup)
	})
}

// checkVersion refuses to load a dump into an older PostgreSQL version.
func checkVersion(r backuprecord.Record, version int) error {
	if r.Version <= version {
		return nil
	}
	return api.Errorf(api.Invalid, "backup %s is from PostgreSQL %d and cannot be restored into PostgreSQL %d; "+
		"run `beckon db create NAME --version %[2]d --from-backup %[1]s`", r.ID, r.Version, version)
}

// RestoreVolume implements [api.RestoreVolume].
func (s *Service) RestoreVolume(ctx context.Context, req api.RestoreVolumeRequest) (api.OperationResponse, error) {
	return s.cfg.Operations.Start(ctx, req.Wait, func(tx *store.Tx) (op api.Operation, err error) {
		r, err := findUsable(tx, req.Backup, api.SubjectVolume)
		if err != nil {
			return op, err
		}
		if req.Node == "" && !r.NodeActive {
			return op, api.Errorf(api.NodeInactive,
				"node %s, which took the backup, was revoked or removed; choose another one with --node", r.Subject.Node)
		}
		n, err := node.FindMachine(tx, cmp.Or(req.Node, r.Subject.NodeID))
		if err != nil {
			return op, err
		}
		target := api.Subject{
			Type: api.SubjectVolume, App: cmp.Or(req.App, r.Subject.App),
			Volume: cmp.Or(req.Volume, r.Subject.Volume),
			NodeID: n.ID, Node: n.Name,
		}
		if err := s.checkVolumeNode(tx, target); err != nil {
			return op, err
		}
		return s.createRestoreOperation(tx, target, r, req.SkipBackup)
	})
}

// checkVolumeNode checks that a node may restore a volume. Replacing the files of
// an app with host access is equivalent to root on the node.
func (s *Service) checkVolumeNode(tx *store.Tx, v api.Subject) error {
	var hostAccess bool
	err := tx.QueryRow(`
		SELECT EXISTS (SELECT 1 FROM volumes WHERE node_id = $1 AND app = $2 AND host_access)
			OR EXISTS (SELECT 1 FROM apps WHERE name = $2 AND host_access)`, v.NodeID, v.App).Scan(&hostAccess)
	if err != nil {
		return fmt.Errorf("check for host access: %w", err)
	}
	n, err := node.Find(tx, v.NodeID)
	if err != nil {
		return err
	}
	needs := api.Requirements{Tier: api.TierDeploy, Capabilities: []string{api.CapabilityBackups}}
	if hostAccess {
		needs.Tier = api.TierManage
	}
	return s.commands.CheckNode(n, needs)
}

func (s *Service) createRestoreOperation(
	tx *store.Tx, target api.Subject, r backuprecord.Record, skipBackup bool,
) (op api.Operation, err error) {
	op = api.Operation{Kind: api.OperationRestore, Subject: target, BackupID: r.ID}
	if skipBackup {
		tx.AddAuditNote("without a safety backup")
	} else {
		op.SafetyBackupID = backuprecord.New(tx, target, api.BackupSafety).ID // stored by queueRestore
	}
	if op, err = operation.Create(tx, op); err != nil {
		return op, err
	}
	return op, s.addRestoreToOperation(tx, op, r)
}

// addRestoreToOperation adds the restore of r to a new operation. If the target node
// cannot read the backup yet, the operation waits until the backup's node has uploaded
// a copy to the server.
func (s *Service) addRestoreToOperation(tx *store.Tx, op api.Operation, r backuprecord.Record) error {
	tx.AddAuditNote(fmt.Sprintf("from backup %s of %s", r.ID, r.Subject))
	if err := backuprecord.Lock(tx, r.ID); err != nil {
		return err
	}
	if r.Verification.State == api.BackupFailed {
		op.Warnings = append(op.Warnings, "the last verification of backup "+r.ID+" failed")
	}
	if readableOn(r, op.Subject.NodeID) {
		if op.CommandID == "" {
			op.State = api.OperationPending
		}
		return s.queueRestore(tx, op, r)
	}
	if err := checkCopyPossible(tx, r); err != nil {
		return err
	}
	if r.Copy.State == "" {
		op.Warnings = append(op.Warnings,
			"backup "+r.ID+" existed only on its node and is now copied to backup storage")
	}
	r.Copy, r.RetryAt = backuprecord.Step{State: api.BackupPending}, 0
	if err := backuprecord.Save(tx, r); err != nil {
		return err
	}
	op.WaitingOn = "the copy of backup " + r.ID + " from node " + r.Subject.Node
	s.cfg.wake(tx)
	return operation.Save(tx, op)
}

// readableOn reports whether a node has a backup or can download it.
func readableOn(r backuprecord.Record, nodeID string) bool {
	return r.Uploaded() || r.HasLocalFile() && r.Subject.NodeID == nodeID
}

// checkCopyPossible returns [api.InvalidState] if a backup's node is offline.
func checkCopyPossible(tx *store.Tx, r backuprecord.Record) error {
	if down, err := nodeOffline(tx, r.Subject.NodeID); err != nil || !down {
		return err
	}
	return api.Errorf(api.InvalidState, "backup %s has no off-node copy and node %s is offline; "+
		"bring the node back, or choose a copied backup from `beckon backup list`", r.ID, r.Subject.Node)
}

// queueRestore queues the command that restores backup r, adds the command to op and
// stores op.
func (s *Service) queueRestore(tx *store.Tx, op api.Operation, r backuprecord.Record) error {
	source, err := s.backupSource(tx, r)
	if err != nil {
		return err
	}
	target := op.Subject
	if op.SafetyBackupID != "" {
		safety := backuprecord.New(tx, target, api.BackupSafety)
		safety.ID = op.SafetyBackupID
		if err := backuprecord.Save(tx, safety); err != nil {
			return err
		}
	}
	origin, err := operation.Origin(tx, op.ID)
	if err != nil {
		return err
	}
	var commandID string
	if target.Type == api.SubjectVolume {
		commandID, err = enqueueFor(tx, s, origin, target.NodeID, api.VolumeRestore, api.VolumeRestorePayload{
			App: target.App, Volume: target.Volume, Source: source, SafetyBackupID: op.SafetyBackupID,
		})
	} else {
		commandID, err = enqueueFor(tx, s, origin, target.NodeID, api.DBRestore, api.DBRestorePayload{
			DatabaseID: target.DatabaseID, Source: source, SafetyBackupID: op.SafetyBackupID,
		})
	}
	if err != nil {
		return err
	}
	if op.CommandID == "" || op.State == api.OperationRunning {
		op.CommandID = commandID
	}
	op.WaitingOn = ""
	if err := operation.AddCommand(tx, op.ID, commandID); err != nil {
		return err
	}
	return operation.Save(tx, op)
}

// backupSource describes where a node can read a backup.
func (s *Service) backupSource(tx *store.Tx, r backuprecord.Record) (api.BackupSource, error) {
	source := api.BackupSource{BackupID: r.ID, SHA256: r.SHA256}
	if !r.Uploaded() {
		return source, nil
	}
	download, err := s.cfg.Transfers.Download(tx, r.CopyID, transfer.Copy)
	source.Copy = &download
	return source, err
}

// waitingRestores returns the operations that wait for an off-node copy.
func waitingRestores(tx *store.Tx) ([]string, error) {
	return tx.QueryStrings(`
		SELECT id FROM operations
		WHERE ended_at = 0 AND kind IN ('create', 'restore') AND backup_id <> '' AND waiting_on <> '' ORDER BY id`)
}

// planRestore returns the next step of a restore that is waiting for an off-node
// copy, or nil if there is nothing to do yet.
func (s *Service) planRestore(tx *store.Tx, operationID string) (*task, error) {
	op, err := operation.Find(tx, operationID)
	if err != nil || op.State.Terminal() || op.WaitingOn == "" {
		return nil, err
	}
	historyComplete, err := event.HistoryComplete(tx, op.CreatedAt.UnixMilli())
	if err != nil {
		return nil, err
	}
	op.WaitingOn = ""
	finish := func(state api.OperationState, reason string) error {
		op.SafetyBackupID = ""
		return s.cfg.Operations.Finish(tx, op, state, reason)
	}
	if !historyComplete {
		// The restore may have run already, and repeating it would destroy newer data.
		return &task{run: func() error {
			return finish(api.OperationUnknown, "the server was restored from a backup during the operation")
		}}, nil
	}
	r, err := findUsable(tx, op.BackupID, "")
	if err == nil && !readableOn(r, op.Subject.NodeID) {
		if r.Copy.State == api.BackupFailed {
			err = api.Errorf(api.InvalidState, "backup %s could not be copied from node %s: %s",
				r.ID, r.Subject.Node, r.Copy.Error)
		} else if err = checkCopyPossible(tx, r); err == nil {
			return nil, nil
		}
	}
	return &task{
		run: func() error {
			if err != nil {
				return err
			}
			return s.queueRestore(tx, op, r)
		},
		fail: func(reason string) error { return finish(api.OperationFailed, reason) },
	}, nil
}
