// Package dbrecord stores the records and passwords of managed databases, and
// decides which apps may link to them. Package database implements their lifecycle.
package dbrecord

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Record is a row of the databases table. Times are Unix milliseconds, or 0 if
// unset.
type Record struct {
	ID string
	api.DatabaseSpec
	NodeID, Node         string
	AllowedApps          []string
	WantStopped          bool // an operator stopped it
	CreatedAt, RemovedAt int64
	// AwaitingRestore is set on a database that is created from a backup, until a
	// restore or import succeeds. Apps cannot link to it in the meantime.
	AwaitingRestore bool

	// HasRun is true if the database may hold data. The server sets it once the node
	// reports the database as running or provisioned, and never clears it.
	HasRun bool

	// As last reported by the node.
	Running    bool
	Message    string
	Usage      api.DatabaseUsage
	ReportedAt int64 // when the server stored that report

	ProvisionedBy  string // ID of the last db.provision command known to be applied
	PasswordStale  bool   // the node may not have the current password
	CommandID      string // latest provision, stop, remove or purge command; empty once it has ended
	CommandEndedAt int64
	RetryAt        int64 // earliest time of the next automatic command

	// PasswordCutoffID (column password_since) is a deployment ID generated when the
	// password last changed. IDs are ordered by time, so deployments with lower IDs
	// have an old password.
	PasswordCutoffID string
	// Redeploying is set until the linked apps have been redeployed after that change.
	Redeploying bool
	// NameConflictNode (column duplicate_node) names a node that reported another
	// database with the same name after a server restore.
	NameConflictNode string

	// State is computed when the record is read. An unfinished operation takes
	// precedence over what the node reported, so a state such as "restoring" lasts
	// until the operation ends.
	State                    api.DatabaseState
	NodeActive, NodeDraining bool // if the node is not active (e.g. revoked), State is "lost"
}

const selectRecords = `
	SELECT d.id, d.name, d.node_id, COALESCE(n.name, d.node), d.version, d.image, d.storage_bytes, d.mem_bytes,
		d.allowed_apps, d.want_stopped, d.awaiting_restore, d.created_at, d.removed_at,
		d.running, d.has_run, d.message, d.usage, d.reported_at,
		d.provisioned_by, d.password_stale, d.password_since, d.command_id, d.command_ended_at, d.retry_at,
		d.redeploying, d.duplicate_node, COALESCE(n.status, '') = 'active', COALESCE(n.availability, '') = 'draining',
		COALESCE((SELECT kind FROM operations
			WHERE database_id = d.id AND ended_at = 0
				AND kind IN ('create', 'start', 'stop', 'restore', 'import', 'remove')
			ORDER BY id DESC LIMIT 1), '')
	FROM databases d LEFT JOIN nodes n ON n.id = d.node_id `

var operationStates = map[api.OperationKind]api.DatabaseState{
	api.OperationCreate:  api.DatabaseCreating,
	api.OperationStart:   api.DatabaseStarting,
	api.OperationStop:    api.DatabaseStopping,
	api.OperationRestore: api.DatabaseRestoring,
	api.OperationImport:  api.DatabaseImporting,
	api.OperationRemove:  api.DatabaseRemoving,
}

func scan(row store.Scanner) (r Record, err error) {
	var unfinished api.OperationKind
	err = row.Scan(&r.ID, &r.Name, &r.NodeID, &r.Node, &r.Version, &r.Image, &r.StorageBytes, &r.MemBytes,
		store.JSON(&r.AllowedApps), &r.WantStopped, &r.AwaitingRestore, &r.CreatedAt, &r.RemovedAt,
		&r.Running, &r.HasRun, &r.Message, store.JSON(&r.Usage), &r.ReportedAt,
		&r.ProvisionedBy, &r.PasswordStale, &r.PasswordCutoffID, &r.CommandID, &r.CommandEndedAt, &r.RetryAt,
		&r.Redeploying, &r.NameConflictNode, &r.NodeActive, &r.NodeDraining, &unfinished)
	switch {
	case r.RemovedAt != 0:
		r.State = api.DatabaseRemoved
	case !r.NodeActive:
		r.State = api.DatabaseLost
	case unfinished != "":
		r.State = operationStates[unfinished]
	case r.Running:
		r.State = api.DatabaseRunning
	case r.HasRun:
		r.State = api.DatabaseStopped
	default:
		r.State = api.DatabaseFailed
	}
	return r, err
}

// Select returns the records that match an SQL clause, in which the table is
// named d.
func Select(tx *store.Tx, clause string, args ...any) ([]Record, error) {
	rows, err := tx.Query(selectRecords+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("read databases: %w", err)
	}
	return store.Collect(rows, scan)
}

// Find returns the database with the given ID or name, or [api.NotFound]. If no
// current database has the name, Find returns the most recently removed one that had it.
func Find(tx *store.Tx, ref string) (Record, error) {
	list, err := Select(tx, `WHERE d.id = $1 OR (d.name = $1 AND d.removed_at = 0)`, ref)
	if err == nil && len(list) == 0 {
		list, err = Select(tx, `WHERE d.name = $1 ORDER BY d.removed_at DESC LIMIT 1`, ref)
	}
	if len(list) == 0 {
		return Record{}, cmp.Or[error](err, api.Errorf(api.NotFound, "database %q not found", ref))
	}
	return list[0], err
}

// OnNode returns a node's databases, other than removed ones, sorted by name.
func OnNode(tx *store.Tx, nodeID string) ([]Record, error) {
	return Select(tx, `WHERE d.node_id = $1 AND d.removed_at = 0 ORDER BY d.name`, nodeID)
}

// Save inserts or updates a record.
func Save(tx *store.Tx, r Record) error {
	_, err := tx.Exec(`
		INSERT INTO databases (id, name, node_id, version, created_at, node, image, storage_bytes, mem_bytes,
			allowed_apps, want_stopped, awaiting_restore, removed_at, running, has_run, message, usage, reported_at,
			provisioned_by, password_stale, password_since, command_id, command_ended_at, retry_at,
			redeploying, duplicate_node)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18,
			$19, $20, $21, $22, $23, $24, $25, $26)
		ON CONFLICT (id) DO UPDATE SET node = $6, image = $7, storage_bytes = $8, mem_bytes = $9,
			allowed_apps = $10, want_stopped = $11, awaiting_restore = $12, removed_at = $13,
			running = $14, has_run = $15, message = $16, usage = $17, reported_at = $18,
			provisioned_by = $19, password_stale = $20, password_since = $21,
			command_id = $22, command_ended_at = $23, retry_at = $24, redeploying = $25, duplicate_node = $26`,
		r.ID, r.Name, r.NodeID, r.Version, r.CreatedAt, r.Node, r.Image, r.StorageBytes, r.MemBytes,
		store.JSON(r.AllowedApps), r.WantStopped, r.AwaitingRestore, r.RemovedAt,
		r.Running, r.HasRun, r.Message, store.JSON(r.Usage), r.ReportedAt,
		r.ProvisionedBy, r.PasswordStale, r.PasswordCutoffID, r.CommandID, r.CommandEndedAt, r.RetryAt,
		r.Redeploying, r.NameConflictNode)
	if err != nil {
		return fmt.Errorf("store database: %w", err)
	}
	return nil
}

// MarkRestored records that a restore or import succeeded. See
// [Record.AwaitingRestore].
func MarkRestored(tx *store.Tx, id string) error {
	if _, err := tx.Exec(`UPDATE databases SET awaiting_restore = FALSE WHERE id = $1`, id); err != nil {
		return fmt.Errorf("mark database as restored: %w", err)
	}
	return nil
}

// PurgeTime returns when the backups of a removed database are deleted.
func (r Record) PurgeTime() time.Time {
	return time.UnixMilli(r.RemovedAt).UTC().Add(api.DatabasePurgeDelay)
}

// Subject returns the database as the subject of an operation or backup.
func (r Record) Subject() api.Subject {
	return api.Subject{
		Type: api.SubjectDatabase, DatabaseID: r.ID, Database: r.Name, NodeID: r.NodeID, Node: r.Node,
	}
}

// RequireState returns [api.InvalidState], with a remedy, unless the database is in
// one of the given states. With no states, it always returns the error that
// describes the current state.
func (r Record) RequireState(states ...api.DatabaseState) error {
	if slices.Contains(states, r.State) {
		return nil
	}
	problem := fmt.Sprintf("is %s; wait for that operation to finish", r.State)
	switch r.State {
	case api.DatabaseStopped:
		problem = fmt.Sprintf("is stopped; run `beckon db start %s` first", r.Name)
	case api.DatabaseFailed:
		problem = fmt.Sprintf("could not be created; run `beckon db start %s` to try again", r.Name)
	case api.DatabaseLost:
		problem = fmt.Sprintf("was lost with node %s; if that machine is joining again with a token from "+
			"`beckon token create --replaces`, wait for it to take over the database; "+
			"otherwise run `beckon db remove %s`, then `beckon db create --from-backup`", r.Node, r.Name)
	case api.DatabaseRemoved:
		problem = "was removed; recover it with `beckon db create --from-backup`"
	}
	return api.Errorf(api.InvalidState, "database %s %s", r.Name, problem)
}
