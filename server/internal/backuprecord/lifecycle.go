package backuprecord

import (
	"cmp"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// maxRecovered limits how many backup records the server creates for one node when
// that node reports backups that the server has no record of.
const maxRecovered = 2000

// New returns an unsaved record of a pending backup for which an off-node copy is
// planned.
func New(tx *store.Tx, subject api.Subject, kind api.BackupKind) Record {
	return Record{
		ID: tx.NewID("bk"), Subject: subject, Kind: kind, State: api.BackupPending,
		Copy: Step{State: api.BackupPending}, CreatedAt: tx.Now.UnixMilli(),
	}
}

// Begin records a pending backup and returns its ID, for a command's payload.
func Begin(tx *store.Tx, subject api.Subject, kind api.BackupKind) (id string, err error) {
	r := New(tx, subject, kind)
	return r.ID, Save(tx, r)
}

// Complete records the outcome of the command that was to take a backup. local is
// the untrusted backup in the command's output, if any, and failure is the
// command's error. If both are unset, no backup was needed and the record is
// discarded. An empty or unknown id is ignored, and a backup that has succeeded is
// never changed.
func Complete(tx *store.Tx, id string, local *api.LocalBackup, failure string) error {
	r, err := Lookup(tx, id)
	if err != nil || r.ID == "" || r.State == api.BackupSucceeded {
		return err
	}
	switch {
	case local != nil && r.matchesLocal(*local):
		return markSucceeded(tx, r, *local)
	case local != nil:
		failure = "the node returned an invalid description of the backup"
	case failure == "":
		_, err := tx.Exec(`DELETE FROM backups WHERE id = $1`, id)
		return err
	}
	r.State, r.Error = api.BackupFailed, api.Truncate(failure, api.MaxMessage)
	if err := Save(tx, r); err != nil {
		return err
	}
	return RecordEvent(tx, r, "backup_failed", r.Error)
}

// matchesLocal reports whether b is a valid description of r.
func (r Record) matchesLocal(b api.LocalBackup) bool {
	b.Subject.NodeID = r.Subject.NodeID
	return b.Validate() == nil && b.BackupID == r.ID && SubjectKey(b.Subject) == SubjectKey(r.Subject)
}

func markSucceeded(tx *store.Tx, r Record, b api.LocalBackup) error {
	r.State, r.Error, r.OnNode = api.BackupSucceeded, "", true
	r.Version, r.SizeBytes, r.SHA256, r.DurationMS = b.Version, b.SizeBytes, b.SHA256, max(0, b.DurationMS)
	r.CreatedAt = max(r.CreatedAt, tx.ClampMillis(b.CreatedAt))
	if err := Save(tx, r); err != nil {
		return err
	}
	if r.Kind == api.BackupRecovered {
		return RecordEvent(tx, r, "backup_recovered", "")
	}
	return RecordEvent(tx, r, "backup_created", "")
}

// RecordEvent records an event about a backup, with an optional detail.
func RecordEvent(tx *store.Tx, r Record, kind, detail string) error {
	message := fmt.Sprintf("%s backup of %s", r.Kind, r.Subject)
	if detail != "" {
		message += ": " + detail
	}
	return event.Record(tx, api.Event{
		Kind: kind, NodeID: r.Subject.NodeID, App: r.Subject.App, Subject: r.ID, Message: message,
	})
}

// Reconcile records the backups in a node's validated report. Call it after storing
// the report's databases. The caller must omit the backups of databases that the
// server never created.
//
// A reported backup that is recorded as failed, because its command's result was
// lost, is marked as succeeded. One that has no record is recorded as
// [api.BackupRecovered]. One that is recorded as deleted is marked as still being on
// the node, so that its file is deleted again.
//
// Reconcile returns [api.NotOwner] for a backup of a database on another active
// node.
func Reconcile(tx *store.Tx, nodeID string, backups []api.LocalBackup) error {
	if len(backups) == 0 {
		return nil
	}
	list, err := Select(tx, `WHERE b.node_id = $1`, nodeID)
	if err != nil {
		return err
	}
	known, recovered := map[string]Record{}, 0
	for _, r := range list {
		known[r.ID] = r
		if r.Kind == api.BackupRecovered {
			recovered++
		}
	}
	for _, b := range backups {
		r, ok := known[b.BackupID]
		switch {
		case !ok && recovered < maxRecovered:
			recovered++
			err = recoverBackup(tx, nodeID, b)
		case !ok || r.OnNode || !r.matchesLocal(b):
		case r.DeletedAt != 0:
			r.OnNode = true
			err = Save(tx, r)
		case r.State == api.BackupFailed: // a pending backup is left to its running command
			err = Complete(tx, r.ID, &b, "")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// recoverBackup records a backup that is not among the node's records, unless its
// ID or its subject belongs to another node.
func recoverBackup(tx *store.Tx, nodeID string, b api.LocalBackup) (err error) {
	subject := api.Subject{Type: b.Subject.Type, NodeID: nodeID}
	if subject.Type == api.SubjectVolume {
		subject.App, subject.Volume, b.Version = b.Subject.App, b.Subject.Volume, 0
		if ok, err := wasDeployedTo(tx, nodeID, subject.App); err != nil || !ok {
			return err
		}
	} else {
		subject.DatabaseID = b.Subject.DatabaseID
		if subject.Database, err = reportedDatabaseName(tx, nodeID, b.Subject); err != nil || subject.Database == "" {
			return err
		}
	}
	if existing, err := Lookup(tx, b.BackupID); err != nil || existing.ID != "" {
		return err
	}
	if err := tx.QueryRow(`SELECT name FROM nodes WHERE id = $1`, nodeID).Scan(&subject.Node); err != nil {
		return fmt.Errorf("read node name: %w", err)
	}
	return markSucceeded(tx, Record{ID: b.BackupID, Subject: subject, Kind: api.BackupRecovered}, b)
}

// wasDeployedTo reports whether the server has a record of deploying an app to a node.
// The volumes that a node reports are not evidence, because the node could forge them.
func wasDeployedTo(tx *store.Tx, nodeID, app string) (ok bool, err error) {
	err = tx.QueryRow(`SELECT EXISTS (SELECT 1 FROM deployments WHERE node_id = $1 AND app = $2)`, nodeID, app).Scan(&ok)
	if err != nil {
		return false, fmt.Errorf("find deployments: %w", err)
	}
	return ok, nil
}

// reportedDatabaseName returns the name of the database whose backup a node has reported.
// It returns [api.NotOwner] if the database belongs to another active node. It returns
// "" if the database belongs to another node that is inactive, or if it is unknown and
// another node has one of the same name. The backup must then be ignored.
func reportedDatabaseName(tx *store.Tx, nodeID string, claimed api.Subject) (name string, err error) {
	var owner string
	var ownerActive, nameTaken bool
	err = tx.QueryRow(`
		SELECT COALESCE((SELECT name FROM databases WHERE id = $1), ''),
			COALESCE((SELECT node_id FROM databases WHERE id = $1), ''),
			EXISTS (SELECT 1 FROM databases d JOIN nodes n ON n.id = d.node_id
				WHERE d.id = $1 AND n.status = 'active'),
			EXISTS (SELECT 1 FROM databases WHERE name = $2 AND node_id <> $3)`,
		claimed.DatabaseID, claimed.Database, nodeID).Scan(&name, &owner, &ownerActive, &nameTaken)
	switch {
	case err != nil:
		return "", fmt.Errorf("find the owner of a database: %w", err)
	case owner == nodeID:
		return name, nil
	case ownerActive:
		return "", api.Errorf(api.NotOwner, "database %s belongs to another node", claimed.DatabaseID)
	case owner != "" || nameTaken:
		// A machine that joined again may still have files from its earlier identity.
		return "", nil
	}
	return claimed.Database, nil
}

// Delete marks a backup as deleted. Package catalog then deletes its files.
func Delete(tx *store.Tx, r Record, reason string) error {
	r.DeletedAt, r.AutoVerify, r.Failures, r.RetryAt = cmp.Or(r.DeletedAt, tx.Now.UnixMilli()), false, 0, 0
	if err := Save(tx, r); err != nil {
		return err
	}
	return RecordEvent(tx, r, "backup_deleted", reason)
}

// PurgeDatabase deletes all backups of a database, including their off-node
// copies. It returns false, and deletes nothing, while an operation such as a
// restore into another database is using one of them.
func PurgeDatabase(tx *store.Tx, databaseID string) (purged bool, err error) {
	list, err := OfSubject(tx, api.Subject{Type: api.SubjectDatabase, DatabaseID: databaseID})
	if err != nil {
		return false, err
	}
	inUse, err := InUse(tx)
	if err != nil {
		return false, err
	}
	for _, r := range list {
		if inUse[r.ID] != "" {
			return false, nil
		}
	}
	for _, r := range list {
		if err := Delete(tx, r, "the database was purged"); err != nil {
			return false, err
		}
	}
	return true, nil
}

// Lock makes a transaction that starts to use a backup conflict with a concurrent
// one that deletes it.
func Lock(tx *store.Tx, id string) error {
	if _, err := tx.Exec(`UPDATE backups SET deleted_at = deleted_at WHERE id = $1`, id); err != nil {
		return fmt.Errorf("lock backup: %w", err)
	}
	return nil
}

// InUse maps the ID of each backup that an unfinished operation creates or reads to
// the ID of that operation.
func InUse(tx *store.Tx) (map[string]string, error) {
	rows, err := tx.Query(`SELECT id, backup_id, safety_backup_id FROM operations WHERE ended_at = 0`)
	if err != nil {
		return nil, fmt.Errorf("list backups in use: %w", err)
	}
	inUse := map[string]string{}
	_, err = store.Collect(rows, func(row store.Scanner) (id string, err error) {
		var backupID, safetyID string
		err = row.Scan(&id, &backupID, &safetyID)
		inUse[backupID], inUse[safetyID] = id, id
		return id, err
	})
	delete(inUse, "")
	return inUse, err
}
