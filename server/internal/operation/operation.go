// Package operation tracks requests that act on a database, a volume or a backup.
//
// The package that handles a request queues all of the request's commands and passes
// their IDs to [Create]. A node runs commands in order if they are in the same lane (a
// serial queue). If the [command.Observer] that handles their results is wrapped with
// [Service.Observe], the operation succeeds once all of the commands have succeeded,
// and ends as soon as one of them does not succeed.
package operation

import (
	"cmp"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/trace"
)

const selectOperations = `
	SELECT o.id, o.kind, o.state, o.subject_type, o.database_id, o.database_name, o.app, o.volume,
		o.node_id, COALESCE(n.name, o.node), o.command_id, o.backup_id, o.safety_backup_id, o.transfer_id,
		o.import_summary, o.waiting_on, o.error, o.warnings, o.requested_by, o.created_at, o.ended_at
	FROM operations o LEFT JOIN nodes n ON n.id = o.node_id `

func scan(row store.Scanner) (op api.Operation, err error) {
	var created, ended int64
	s := &op.Subject
	err = row.Scan(&op.ID, &op.Kind, &op.State, &s.Type, &s.DatabaseID, &s.Database, &s.App, &s.Volume,
		&s.NodeID, &s.Node, &op.CommandID, &op.BackupID, &op.SafetyBackupID, &op.TransferID,
		store.JSON(&op.Import), &op.WaitingOn, &op.Error, store.JSON(&op.Warnings),
		&op.RequestedBy, &created, &ended)
	op.CreatedAt, op.EndedAt = time.UnixMilli(created).UTC(), store.Time(ended)
	return op, err
}

// Create stores an operation that consists of the given commands. It sets the ID
// (unless op has one), state, operator and creation time, and stores the trace
// context of the request for [Origin].
//
// If there are no commands, or op.WaitingOn describes work that follows them, the
// caller must end the operation with [Service.Finish].
func Create(tx *store.Tx, op api.Operation, commandIDs ...string) (api.Operation, error) {
	op.ID, op.State, op.CreatedAt = cmp.Or(op.ID, tx.NewID("op")), api.OperationRunning, tx.Now
	op.RequestedBy = auth.OperatorFrom(tx.CallerContext()).DisplayName()
	if len(commandIDs) > 0 {
		op.State, op.CommandID = api.OperationPending, commandIDs[0]
	}
	if err := Save(tx, op); err != nil {
		return op, err
	}
	for _, id := range commandIDs {
		if err := AddCommand(tx, op.ID, id); err != nil {
			return op, err
		}
	}
	return op, recordEvent(tx, op, "operation_started")
}

// AddCommand adds a newly queued command to an unfinished operation.
func AddCommand(tx *store.Tx, id, commandID string) error {
	_, err := tx.Exec(`INSERT INTO operation_commands (command_id, operation_id, succeeded) VALUES ($1, $2, FALSE)`,
		commandID, id)
	if err != nil {
		return fmt.Errorf("add command to operation: %w", err)
	}
	return nil
}

// Save stores changes to an operation's details, such as its warnings. Use
// [Service.Finish] to end it.
func Save(tx *store.Tx, op api.Operation) error {
	s := op.Subject
	_, err := tx.Exec(`
		INSERT INTO operations (id, kind, subject_type, database_id, database_name, app, volume, node_id, node,
			requested_by, created_at, state, command_id, backup_id, safety_backup_id, transfer_id,
			import_summary, waiting_on, error, warnings, ended_at, trace)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18, $19, $20, $21,
			$22)
		ON CONFLICT (id) DO UPDATE SET state = $12, command_id = $13, backup_id = $14, safety_backup_id = $15,
			transfer_id = $16, import_summary = $17, waiting_on = $18, error = $19, warnings = $20, ended_at = $21`,
		op.ID, op.Kind, s.Type, s.DatabaseID, s.Database, s.App, s.Volume, s.NodeID, s.Node,
		op.RequestedBy, op.CreatedAt.UnixMilli(), op.State, op.CommandID, op.BackupID, op.SafetyBackupID,
		op.TransferID, store.JSON(op.Import), op.WaitingOn, op.Error, store.JSON(op.Warnings),
		store.Millis(op.EndedAt), store.JSON(trace.FromContext(tx.CallerContext())))
	if err != nil {
		return fmt.Errorf("store operation: %w", err)
	}
	return nil
}

// Find returns the operation with the given ID, or [api.NotFound].
func Find(tx *store.Tx, id string) (api.Operation, error) {
	op, err := scan(tx.QueryRow(selectOperations+`WHERE o.id = $1`, id))
	if errors.Is(err, sql.ErrNoRows) {
		return op, api.Errorf(api.NotFound, "operation %q not found", id)
	}
	return op, err
}

// ForCommand returns the operation that a command belongs to. Its ID is empty if
// there is none.
func ForCommand(tx *store.Tx, commandID string) (api.Operation, error) {
	op, err := scan(tx.QueryRow(selectOperations+
		`WHERE o.id = (SELECT operation_id FROM operation_commands WHERE command_id = $1)`, commandID))
	if errors.Is(err, sql.ErrNoRows) {
		return api.Operation{}, nil
	}
	return op, err
}

// Origin returns the operator and the trace of the request that started an
// operation, for the commands that are queued on its behalf later.
func Origin(tx *store.Tx, id string) (command.Origin, error) {
	return findOrigin(tx, `WHERE id = $1`, id)
}

// BackupOrigin is like [Origin] for an operation on a backup. It prefers an
// unfinished operation, and otherwise uses the one that ended first, which normally
// created the backup. The result is zero if there is no such operation.
func BackupOrigin(tx *store.Tx, backupID string) (command.Origin, error) {
	return findOrigin(tx, `WHERE backup_id = $1 ORDER BY ended_at, id LIMIT 1`, backupID)
}

func findOrigin(tx *store.Tx, clause, id string) (o command.Origin, err error) {
	err = tx.QueryRow(`SELECT requested_by, trace FROM operations `+clause, id).Scan(&o.Operator, store.JSON(&o.Trace))
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return o, fmt.Errorf("read origin of operation: %w", err)
	}
	return o, nil
}

// Unfinished returns the operations that have not ended, oldest first.
func Unfinished(tx *store.Tx) ([]api.Operation, error) {
	rows, err := tx.Query(selectOperations + `WHERE o.ended_at = 0 ORDER BY o.id`)
	if err != nil {
		return nil, fmt.Errorf("list unfinished operations: %w", err)
	}
	return store.Collect(rows, scan)
}

// nextCommand returns the ID of the operation's first command that has not
// succeeded, or "".
func nextCommand(tx *store.Tx, id string) (commandID string, err error) {
	err = tx.QueryRow(`
		SELECT COALESCE(MIN(command_id), '') FROM operation_commands WHERE operation_id = $1 AND NOT succeeded`,
		id).Scan(&commandID)
	return commandID, err
}

func recordEvent(tx *store.Tx, op api.Operation, kind string) error {
	message := fmt.Sprintf("%s %s", op.Kind, op.Subject)
	if op.Error != "" {
		message += ": " + op.Error
	}
	return event.Record(tx, api.Event{
		Kind: kind, NodeID: op.Subject.NodeID, App: op.Subject.App, Subject: op.ID, Message: message,
	})
}
