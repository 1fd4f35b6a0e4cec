// Package backuprecord stores the records of backups. Package catalog takes,
// copies, verifies and deletes the backups themselves.
//
// Code that queues a backup command calls [Begin] to get the backup's ID, and
// [Complete] with the command's result.
package backuprecord

import (
	"cmp"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Record is a row of the backups table. Times are Unix milliseconds, or 0 if
// unset.
type Record struct {
	ID       string
	Subject  api.Subject
	Kind     api.BackupKind
	Schedule string // name of the schedule that created the backup, if any
	State    api.BackupState
	Error    string

	Version    int
	SizeBytes  int64
	SHA256     string
	DurationMS int64

	CreatedAt, DeletedAt int64
	OnNode               bool // the file was last known to be on the node
	NodeActive           bool // computed when the record is read

	Copy        Step
	CopyID      string // transfer that holds the copy of a database or volume backup
	CopyMissing bool   // the last scan of backup storage did not find the copy
	UploadID    string // transfer that the node is uploading

	Verification Step
	VerifiedAt   int64 // last successful verification
	AutoVerify   bool  // a verification is due once the copy has been made

	CommandID string // unfinished backup.upload or backup.prune command
	Failures  int    // consecutive failed attempts to copy or delete the backup
	RetryAt   int64  // earliest time of the next attempt
}

// Step is the progress of copying or verifying a backup. State is empty if the
// step is not planned.
type Step struct {
	State   api.BackupState
	Error   string
	EndedAt int64
}

// EndedStep returns a step that ended now. It succeeded if failure is empty.
func EndedStep(tx *store.Tx, failure string) Step {
	step := Step{State: api.BackupSucceeded, EndedAt: tx.Now.UnixMilli()}
	if failure != "" {
		step.State, step.Error = api.BackupFailed, api.Truncate(failure, api.MaxMessage)
	}
	return step
}

func (s Step) toAPI() *api.BackupStep {
	if s.State == "" {
		return nil
	}
	return &api.BackupStep{State: s.State, Error: s.Error, EndedAt: store.Time(s.EndedAt)}
}

// HasLocalFile reports whether an active node has the backup.
func (r Record) HasLocalFile() bool { return r.OnNode && r.NodeActive }

// HasCopy reports whether the backup is in the server's backup storage.
func (r Record) HasCopy() bool { return r.Copy.State == api.BackupSucceeded }

// Uploaded reports whether the node has uploaded a copy of a database or volume
// backup, and the server still has that copy. Unlike [Record.HasCopy], it is also
// true before the server has moved the copy to backup storage.
func (r Record) Uploaded() bool { return r.CopyID != "" && !r.CopyMissing }

// Available reports whether the backup's data exists anywhere.
func (r Record) Available() bool {
	return r.State == api.BackupSucceeded && (r.HasLocalFile() || r.HasCopy() || r.Uploaded())
}

// API converts the record to its operator API representation.
func (r Record) API() api.Backup {
	if r.State == api.BackupFailed {
		r.Copy = Step{} // there is nothing to copy
	}
	return api.Backup{
		ID: r.ID, Subject: r.Subject, Kind: r.Kind, Schedule: r.Schedule, State: r.State, Error: r.Error,
		Version: r.Version, SizeBytes: r.SizeBytes, SHA256: r.SHA256, DurationMS: r.DurationMS,
		OnNode: r.HasLocalFile(), Copy: r.Copy.toAPI(), Verification: r.Verification.toAPI(),
		CreatedAt: time.UnixMilli(r.CreatedAt).UTC(),
	}
}

// SubjectKey returns a unique key for a subject, which is what a backup is taken
// of: a database, a volume or the server. A new database that reuses a name is a
// different subject, and so is a volume of the same app on another node.
func SubjectKey(s api.Subject) string {
	switch s.Type {
	case api.SubjectDatabase:
		return "database/" + s.DatabaseID
	case api.SubjectVolume:
		return "volume/" + s.NodeID + "/" + s.App + "/" + s.Volume
	default:
		return string(s.Type)
	}
}

const selectRecords = `
	SELECT b.id, b.subject_type, b.database_id, b.database_name, b.app, b.volume, b.node_id,
		COALESCE(n.name, b.node), b.kind, b.schedule, b.state, b.error,
		b.version, b.size_bytes, b.sha256, b.duration_ms, b.created_at, b.deleted_at, b.on_node,
		COALESCE(n.status, '') = 'active', b.copy_state, b.copy_error, b.copy_ended_at, b.copy_id,
		b.copy_missing, b.upload_id,
		b.verify_state, b.verify_error, b.verify_ended_at, b.verified_at, b.auto_verify,
		b.command_id, b.failures, b.retry_at
	FROM backups b LEFT JOIN nodes n ON n.id = b.node_id `

func scan(row store.Scanner) (r Record, err error) {
	s, c, v := &r.Subject, &r.Copy, &r.Verification
	err = row.Scan(&r.ID, &s.Type, &s.DatabaseID, &s.Database, &s.App, &s.Volume, &s.NodeID,
		&s.Node, &r.Kind, &r.Schedule, &r.State, &r.Error,
		&r.Version, &r.SizeBytes, &r.SHA256, &r.DurationMS, &r.CreatedAt, &r.DeletedAt, &r.OnNode,
		&r.NodeActive, &c.State, &c.Error, &c.EndedAt, &r.CopyID, &r.CopyMissing, &r.UploadID,
		&v.State, &v.Error, &v.EndedAt, &r.VerifiedAt, &r.AutoVerify,
		&r.CommandID, &r.Failures, &r.RetryAt)
	return r, err
}

// Select returns the records, including deleted ones, that match an SQL clause in
// which the table is named b.
func Select(tx *store.Tx, clause string, args ...any) ([]Record, error) {
	rows, err := tx.Query(selectRecords+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("read backups: %w", err)
	}
	return store.Collect(rows, scan)
}

// Lookup returns the record with the given ID, even if it is marked as deleted. It
// returns the zero Record if there is no such record.
func Lookup(tx *store.Tx, id string) (Record, error) {
	list, err := Select(tx, `WHERE b.id = $1`, id)
	if len(list) == 0 {
		return Record{}, err
	}
	return list[0], err
}

// Find returns the backup with the given ID, or [api.NotFound].
func Find(tx *store.Tx, id string) (Record, error) {
	r, err := Lookup(tx, id)
	if err == nil && (r.ID == "" || r.DeletedAt != 0) {
		err = api.Errorf(api.NotFound, "backup %q not found; see `beckon backup list`", id)
	}
	return r, err
}

// OfSubject returns the backups of a subject, newest first.
func OfSubject(tx *store.Tx, s api.Subject) ([]Record, error) {
	return Select(tx, `WHERE b.subject_key = $1 AND b.deleted_at = 0 ORDER BY b.id DESC`, SubjectKey(s))
}

// Save inserts or updates a record. It never changes the subject.
func Save(tx *store.Tx, r Record) error {
	s, c, v := r.Subject, r.Copy, r.Verification
	_, err := tx.Exec(`
		INSERT INTO backups (id, subject_key, subject_type, database_id, database_name, app, volume, node_id, node,
			kind, schedule, state, error, version, size_bytes, sha256, duration_ms, created_at, deleted_at, on_node,
			copy_state, copy_error, copy_ended_at, copy_id,
			verify_state, verify_error, verify_ended_at, verified_at, auto_verify, command_id, failures, retry_at,
			copy_missing, upload_id)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18, $19, $20,
			$21, $22, $23, $24, $25, $26, $27, $28, $29, $30, $31, $32, $33, $34)
		ON CONFLICT (id) DO UPDATE SET node = $9, kind = $10, schedule = $11, state = $12, error = $13,
			version = $14, size_bytes = $15, sha256 = $16, duration_ms = $17, created_at = $18, deleted_at = $19,
			on_node = $20, copy_state = $21, copy_error = $22, copy_ended_at = $23, copy_id = $24,
			verify_state = $25, verify_error = $26, verify_ended_at = $27, verified_at = $28, auto_verify = $29,
			command_id = $30, failures = $31, retry_at = $32, copy_missing = $33, upload_id = $34`,
		r.ID, SubjectKey(s), s.Type, s.DatabaseID, s.Database, s.App, s.Volume, s.NodeID, s.Node,
		r.Kind, r.Schedule, r.State, r.Error, r.Version, r.SizeBytes, r.SHA256, r.DurationMS,
		r.CreatedAt, r.DeletedAt, r.OnNode, c.State, c.Error, c.EndedAt, r.CopyID,
		v.State, v.Error, v.EndedAt, r.VerifiedAt, r.AutoVerify, r.CommandID, r.Failures, r.RetryAt,
		r.CopyMissing, r.UploadID)
	if err != nil {
		return fmt.Errorf("store backup: %w", err)
	}
	return nil
}

// Move reassigns all records of the subject from, including deleted ones, to the
// node of the subject to.
func Move(tx *store.Tx, from, to api.Subject) error {
	_, err := tx.Exec(`UPDATE backups SET subject_key = $2, node_id = $3, node = $4 WHERE subject_key = $1`,
		SubjectKey(from), SubjectKey(to), to.NodeID, to.Node)
	if err != nil {
		return fmt.Errorf("move backups: %w", err)
	}
	return nil
}

// Summary describes how recently a subject was backed up.
func Summary(tx *store.Tx, s api.Subject) (api.BackupSummary, error) {
	list, err := OfSubject(tx, s)
	return Summarize(list), err
}

// Summarize describes backups of one subject, which must be sorted newest first.
func Summarize(list []Record) api.BackupSummary {
	var backupAt, copyAt, verifiedAt int64
	var backupError, copyError, verifyError string
	var superseded bool // a newer backup has succeeded
	var verified Record // has the most recent verification result
	for _, r := range list {
		if r.State == api.BackupFailed && !superseded && r.Kind != api.BackupSafety {
			backupError = cmp.Or(backupError, "backup "+r.ID+" failed: "+r.Error)
		}
		if r.State != api.BackupSucceeded {
			continue
		}
		if r.Copy.State == api.BackupFailed && copyAt == 0 {
			copyError = cmp.Or(copyError, "the off-node copy of backup "+r.ID+" failed: "+r.Copy.Error)
		}
		if r.Verification.EndedAt > verified.Verification.EndedAt {
			verified = r
		}
		if r.HasCopy() {
			copyAt = max(copyAt, r.CreatedAt)
		}
		backupAt, verifiedAt = max(backupAt, r.CreatedAt), max(verifiedAt, r.VerifiedAt)
		// A safety backup is taken just before a restore or import overwrites the data,
		// so its success does not clear the error of an earlier failed backup.
		superseded = superseded || r.Kind != api.BackupSafety
	}
	if verified.Verification.State == api.BackupFailed {
		verifyError = "verification of backup " + verified.ID + " failed: " + verified.Verification.Error
	}
	return api.BackupSummary{
		LastBackupAt: store.Time(backupAt), LastCopyAt: store.Time(copyAt), LastVerifiedAt: store.Time(verifiedAt),
		Error: cmp.Or(backupError, copyError, verifyError),
	}
}
