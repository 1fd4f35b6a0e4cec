package alert

import (
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/backupschedule"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// serverTarget represents the server's own backups. It never shares an alert with
// nodes.
var serverTarget = target{Group: "server"}

// problems lists the names of what is failing, by node ID. The empty ID stands for
// the server.
type problems map[string][]string

// findings returns a failing finding for each active node, or the server, that has
// problems.
func (p problems) findings(tx *store.Tx) (map[target]finding, error) {
	found := map[target]finding{}
	for id, names := range p {
		t := target{ID: id}
		if id == "" {
			t = serverTarget
		}
		f, err := checkBackupTarget(tx, t)
		if err != nil {
			return nil, err
		}
		if f.status != obsolete {
			slices.Sort(names)
			f.status, f.detail = failing, api.Abbreviate(slices.Compact(names))
			found[t] = f
		}
	}
	return found, nil
}

// checkBackupTarget returns the finding for a target that has no problems. An
// offline node counts as healthy, because the records of its backups are stored on
// the server.
func checkBackupTarget(tx *store.Tx, t target) (f finding, err error) {
	if t != serverTarget {
		f, err = checkNode(tx, t.ID)
	}
	if f.status == unknown {
		f.status = healthy
	}
	return f, err
}

// backupLocation completes a phrase such as "Backups are overdue".
func backupLocation(a api.Alert, detail string) string {
	if a.NodeCount == 0 {
		return " for the server"
	}
	return " on " + describeNodes(a, detail)
}

// backupFailed detects a database, volume or server whose latest backup, off-node copy
// or verification failed.
type backupFailed struct{}

func (backupFailed) defaults() api.AlertRule {
	return api.AlertRule{
		Kind: api.AlertBackupFailed, Title: "Backup failed", Enabled: true, DelayS: 300,
		Description: "The latest backup, off-node copy or verification of a database, a volume or the server failed.",
	}
}

func (backupFailed) scan(tx *store.Tx, _ api.AlertRule) (map[target]finding, error) {
	// For a removed database, report only a failed off-node copy, because that is the
	// only step that can still succeed.
	failed, err := backuprecord.Select(tx, `
		WHERE b.id IN (
			SELECT MAX(id) FROM backups
			WHERE deleted_at = 0 AND 'failed' IN (state, copy_state, verify_state) GROUP BY subject_key)
		AND (b.database_id = '' OR b.copy_state = 'failed'
			OR b.database_id IN (SELECT id FROM databases WHERE removed_at = 0))`)
	if err != nil {
		return nil, err
	}
	found := problems{}
	for _, r := range failed {
		summary, err := backuprecord.Summary(tx, r.Subject)
		if err != nil {
			return nil, err
		}
		name := r.Subject.String()
		if r.Subject.Type == api.SubjectVolume {
			name = "a volume of " + r.Subject.App // omit the volume key, which is free-form text from the node
		}
		if summary.Error != "" {
			found[r.Subject.NodeID] = append(found[r.Subject.NodeID], name)
		}
	}
	return found.findings(tx)
}

func (backupFailed) check(tx *store.Tx, _ api.AlertRule, t target) (finding, error) {
	return checkBackupTarget(tx, t)
}

func (backupFailed) describe(a api.Alert, detail string) (summary, remedy string) {
	return "A backup, copy or verification failed" + backupLocation(a, detail),
		"Find it with `beckon backup list` and read the error with `beckon backup show ID`."
}

// backupOverdue detects schedules that have not produced a backup, or an off-node
// copy of one, in time.
type backupOverdue struct{}

func (backupOverdue) defaults() api.AlertRule {
	return api.AlertRule{
		Kind: api.AlertBackupOverdue, Title: "Backup overdue", Enabled: true, DelayS: 300,
		Description: "A scheduled backup or its off-node copy is late.",
	}
}

func (backupOverdue) scan(tx *store.Tx, _ api.AlertRule) (map[target]finding, error) {
	schedules, err := backupschedule.DescribeAll(tx)
	if err != nil {
		return nil, err
	}
	found := problems{}
	for _, s := range schedules {
		if s.Overdue {
			found[s.Subject.NodeID] = append(found[s.Subject.NodeID], "schedule "+s.Name)
		}
	}
	return found.findings(tx)
}

func (backupOverdue) check(tx *store.Tx, _ api.AlertRule, t target) (finding, error) {
	return checkBackupTarget(tx, t)
}

func (backupOverdue) describe(a api.Alert, detail string) (summary, remedy string) {
	return "A backup or its off-node copy is overdue" + backupLocation(a, detail),
		"See `beckon backup schedule list`. Check that the node is online and that backup storage is reachable."
}

// scanDatabases returns a failing finding for each online node that has a database
// for which isFailing returns true.
func scanDatabases(tx *store.Tx, isFailing func(dbrecord.Record) bool) (map[target]finding, error) {
	databases, err := dbrecord.Select(tx, `WHERE d.removed_at = 0 AND n.online`)
	if err != nil {
		return nil, err
	}
	found := problems{}
	for _, db := range databases {
		if isFailing(db) {
			found[db.NodeID] = append(found[db.NodeID], db.Name)
		}
	}
	return found.findings(tx)
}

// showDatabase returns the command that shows the first database in an alert's
// detail.
func showDatabase(detail string) string {
	if name, _, _ := strings.Cut(detail, ","); name != "" {
		return "`beckon db show " + name + "`"
	}
	return "`beckon db list`"
}

// databaseDown detects databases that should be running but are not.
type databaseDown struct{}

func (databaseDown) defaults() api.AlertRule {
	return api.AlertRule{
		Kind: api.AlertDatabaseDown, Title: "Database down", Enabled: true, DelayS: 120,
		Description: "A managed database is lost, or is not running although no operator stopped it.",
	}
}

func (databaseDown) scan(tx *store.Tx, _ api.AlertRule) (map[target]finding, error) {
	found, err := scanDatabases(tx, func(db dbrecord.Record) bool {
		down := []api.DatabaseState{api.DatabaseStopped, api.DatabaseFailed, api.DatabaseStarting}
		return !db.WantStopped && !db.Running && slices.Contains(down, db.State)
	})
	if err != nil {
		return nil, err
	}
	lost, err := dbrecord.Select(tx,
		`WHERE d.removed_at = 0 AND COALESCE(n.status, '') <> 'active' ORDER BY d.name`)
	names := problems{}
	for _, db := range lost {
		names[db.NodeID] = append(names[db.NodeID], db.Name)
		found[target{ID: db.NodeID}] = finding{status: failing, node: db.Node, detail: api.Abbreviate(names[db.NodeID])}
	}
	return found, err
}

func (databaseDown) check(tx *store.Tx, _ api.AlertRule, t target) (finding, error) {
	return checkNode(tx, t.ID)
}

func (databaseDown) describe(a api.Alert, detail string) (summary, remedy string) {
	return "A database is down on " + describeNodes(a, detail),
		"Find the cause with " + showDatabase(detail) + " and `beckon db logs NAME`."
}

// databaseReadOnly detects databases that have reached their storage limit.
type databaseReadOnly struct{}

func (databaseReadOnly) defaults() api.AlertRule {
	return api.AlertRule{
		Kind: api.AlertDatabaseReadOnly, Title: "Database read-only", Enabled: true,
		Description: "A managed database has reached its storage limit and refuses writes.",
	}
}

func (databaseReadOnly) scan(tx *store.Tx, _ api.AlertRule) (map[target]finding, error) {
	return scanDatabases(tx, func(db dbrecord.Record) bool { return db.Running && db.Usage.ReadOnly })
}

func (databaseReadOnly) check(tx *store.Tx, _ api.AlertRule, t target) (finding, error) {
	return checkNode(tx, t.ID)
}

func (databaseReadOnly) describe(a api.Alert, detail string) (summary, remedy string) {
	return "A database is full and read-only on " + describeNodes(a, detail),
		"Check its size with " + showDatabase(detail) + ", then run `beckon db update NAME --storage SIZE`."
}
