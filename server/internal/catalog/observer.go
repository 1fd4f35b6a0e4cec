package catalog

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/operation"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// maxWarnings limits the warnings that a node can add to an operation.
const maxWarnings = 20

// Observer records the results of backup commands and supplies their secrets. Wrap
// it with [operation.Service.Observe].
type Observer struct{ cfg Config }

// NewObserver returns an Observer.
func NewObserver(cfg Config) *Observer { return &Observer{cfg: cfg} }

// Kinds implements [command.Observer].
func (*Observer) Kinds() []api.AnyKind {
	return []api.AnyKind{
		api.DBBackup, api.DBRestore, api.DBVerify, api.DBImport, api.DBExport,
		api.VolumeBackup, api.VolumeRestore, api.VolumeVerify, api.UploadBackup, api.PruneBackups,
	}
}

// payload is the union of the payloads of the observed kinds.
type payload struct {
	DatabaseID     string           `json:"database_id"`
	BackupID       string           `json:"backup_id"`
	BackupIDs      []string         `json:"backup_ids"`
	SafetyBackupID string           `json:"safety_backup_id"`
	TransferID     string           `json:"transfer_id"`
	Source         api.BackupSource `json:"source"`
	Upload         *api.Download    `json:"upload"`
}

func decodePayload(c command.Command) (p payload, err error) {
	if err := api.Unmarshal([]byte(c.Payload), &p); err != nil {
		return p, fmt.Errorf("decode %s payload: %w", c.Kind, err)
	}
	return p, nil
}

// CommandSecrets implements [command.SecretObserver]. It also permits the node to
// download the file that the command names.
func (o *Observer) CommandSecrets(tx *store.Tx, c command.Command) (*api.CommandSecrets, error) {
	p, err := decodePayload(c)
	if err != nil {
		return nil, err
	}
	if file := cmp.Or(p.Source.Copy, p.Upload); file != nil {
		key, err := o.cfg.Transfers.Grant(tx, file.TransferID, c.NodeID)
		return &api.CommandSecrets{FileKeys: map[string]string{file.TransferID: key}}, err
	}
	if c.Kind != api.DBImport.Name() {
		return nil, nil
	}
	url, err := o.cfg.Vault.Get(tx, importURLKey(c.ID))
	return &api.CommandSecrets{ImportURL: string(url)}, err
}

// commandResult holds the payload and outcome of a command that has finished.
type commandResult struct {
	payload
	commandID string
	state     api.OperationState
	failure   string             // empty if the command succeeded
	notFound  bool               // the node reported that it lacks the backup
	output    api.DBImportResult // untrusted; has the fields of all outputs
}

// CommandChanged implements [command.Observer].
func (o *Observer) CommandChanged(tx *store.Tx, c command.Command, to api.State, result *api.Result) (err error) {
	if !to.Terminal() {
		return nil
	}
	e := commandResult{commandID: c.ID}
	if e.payload, err = decodePayload(c); err != nil {
		return err
	}
	e.state, e.failure = operation.Outcome(c, to, result)
	if result != nil {
		e.notFound = result.Reason == string(api.NotFound)
		if api.Unmarshal(result.Output, &e.output) != nil {
			e.output = api.DBImportResult{}
		}
	}
	o.cfg.wake(tx)
	switch c.Kind {
	case api.DBBackup.Name(), api.VolumeBackup.Name():
		return o.backupEnded(tx, e)
	case api.DBRestore.Name(), api.VolumeRestore.Name():
		return restoreEnded(tx, e)
	case api.DBImport.Name():
		return o.importEnded(tx, e)
	case api.DBExport.Name():
		return o.exportEnded(tx, e)
	case api.DBVerify.Name(), api.VolumeVerify.Name():
		return recordVerification(tx, e.Source.BackupID, e.failure)
	case api.UploadBackup.Name():
		return o.uploadEnded(tx, e)
	default:
		return recordPruneResult(tx, e)
	}
}

// updateOperation adds a command's warnings to its operation, if it still has one,
// and applies edit.
func updateOperation(tx *store.Tx, e commandResult, edit func(*api.Operation)) error {
	op, err := operation.ForCommand(tx, e.commandID)
	if err != nil || op.ID == "" {
		return err
	}
	for _, warning := range e.output.Warnings {
		if len(op.Warnings) < maxWarnings {
			op.Warnings = append(op.Warnings, api.Truncate(warning, api.MaxMessage))
		}
	}
	edit(&op)
	return operation.Save(tx, op)
}

// failOperation fails the operation of a command that reported success but did
// not produce the expected backup or upload.
func (o *Observer) failOperation(tx *store.Tx, e commandResult, reason string) error {
	op, err := operation.ForCommand(tx, e.commandID)
	if err != nil || op.ID == "" || op.State == api.OperationFailed || e.failure != "" {
		return err
	}
	return o.cfg.Operations.Finish(tx, op, api.OperationFailed, reason)
}

func (o *Observer) backupEnded(tx *store.Tx, e commandResult) error {
	failure := cmp.Or(e.failure, "the node reported success but returned no backup")
	if err := backuprecord.Complete(tx, e.BackupID, e.output.Backup, failure); err != nil {
		return err
	}
	if err := updateOperation(tx, e, func(*api.Operation) {}); err != nil {
		return err
	}
	r, err := backuprecord.Lookup(tx, e.BackupID)
	if err != nil || r.State != api.BackupFailed {
		return err
	}
	return o.failOperation(tx, e, r.Error)
}

func restoreEnded(tx *store.Tx, e commandResult) error {
	// If the outcome is unknown, retain the safety backup's record, so that a later
	// report from the node can complete it.
	var failure string
	if e.state == api.OperationUnknown {
		failure = e.failure
	}
	if err := backuprecord.Complete(tx, e.SafetyBackupID, e.output.Backup, failure); err != nil {
		return err
	}
	if e.failure == "" && e.DatabaseID != "" {
		if err := dbrecord.MarkRestored(tx, e.DatabaseID); err != nil {
			return err
		}
	}
	safety, err := backuprecord.Lookup(tx, e.SafetyBackupID)
	if err != nil {
		return err
	}
	return updateOperation(tx, e, func(op *api.Operation) {
		op.SafetyBackupID = safety.ID
		if summary := e.output.ImportSummary; op.Kind == api.OperationImport && summary != (api.ImportSummary{}) {
			summary.Format = api.Truncate(summary.Format, 32)
			summary.SourceVersion = api.Truncate(summary.SourceVersion, 64)
			op.Import = &summary
		}
	})
}

func (o *Observer) importEnded(tx *store.Tx, e commandResult) error {
	if e.Upload != nil {
		if err := o.cfg.Transfers.Delete(tx, e.Upload.TransferID); err != nil {
			return err
		}
	}
	if err := vault.Delete(tx, importURLKey(e.commandID)); err != nil {
		return err
	}
	return restoreEnded(tx, e)
}

func (o *Observer) exportEnded(tx *store.Tx, e commandResult) error {
	r, err := backuprecord.Lookup(tx, e.BackupID)
	if err != nil {
		return err
	}
	failure, err := o.uploadFailure(tx, e, r)
	if err != nil {
		return err
	}
	if failure == "" {
		return updateOperation(tx, e, func(op *api.Operation) { op.TransferID = e.TransferID })
	}
	if err := o.cfg.Transfers.Delete(tx, e.TransferID); err != nil {
		return err
	}
	return o.failOperation(tx, e, failure)
}

// uploadFailure returns why a command did not upload the backup r to the server, or ""
// if it did.
func (o *Observer) uploadFailure(
	tx *store.Tx, e commandResult, r backuprecord.Record,
) (failure string, err error) {
	if e.failure != "" {
		return e.failure, nil
	}
	file, err := o.cfg.Transfers.Find(tx, e.TransferID)
	switch {
	case err != nil && !errors.Is(err, api.NotFound):
		return "", err
	case !file.Complete:
		return "the node reported success, but the server does not have the complete file", nil
	case file.SHA256 != r.SHA256:
		return "the uploaded file does not match the checksum of the backup", nil
	}
	return "", nil
}
