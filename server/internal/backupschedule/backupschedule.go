// Package backupschedule stores backup schedules, and computes when they run, when
// they are overdue and which backups they retain. Package catalog runs them.
package backupschedule

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Schedule is a row of the backup_schedules table. Times are Unix milliseconds.
type Schedule struct {
	Name    string
	Subject api.Subject
	api.BackupPolicy
	CreatedAt   int64
	ActiveSince int64 // when the timing or the destination last changed
	NextRunAt   int64 // stays in the past while a due run cannot start yet
}

// Select returns the schedules that match an SQL clause in which the table is
// named s.
func Select(tx *store.Tx, clause string, args ...any) ([]Schedule, error) {
	rows, err := tx.Query(`
		SELECT s.name, s.subject, COALESCE(n.name, ''), s.policy, s.created_at, s.active_since, s.next_run_at
		FROM backup_schedules s LEFT JOIN nodes n ON n.id = s.node_id `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("read backup schedules: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (s Schedule, err error) {
		var node string
		err = row.Scan(&s.Name, store.JSON(&s.Subject), &node, store.JSON(&s.BackupPolicy),
			&s.CreatedAt, &s.ActiveSince, &s.NextRunAt)
		s.Subject.Node = cmp.Or(node, s.Subject.Node)
		return s, err
	})
}

// Find returns the named schedule, or [api.NotFound].
func Find(tx *store.Tx, name string) (Schedule, error) {
	list, err := Select(tx, `WHERE s.name = $1`, name)
	if len(list) == 0 {
		return Schedule{}, cmp.Or[error](err, api.Errorf(api.NotFound,
			"backup schedule %.64q not found; see `beckon backup schedule list`", name))
	}
	return list[0], err
}

// Save inserts or updates a schedule. It never changes the subject.
func Save(tx *store.Tx, s Schedule) error {
	_, err := tx.Exec(`
		INSERT INTO backup_schedules (name, subject, subject_key, database_id, node_id, created_at,
			policy, keep, active_since, next_run_at)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10)
		ON CONFLICT (name) DO UPDATE SET policy = $7, keep = $8, active_since = $9, next_run_at = $10`,
		s.Name, store.JSON(s.Subject), backuprecord.SubjectKey(s.Subject), s.Subject.DatabaseID, s.Subject.NodeID,
		s.CreatedAt, store.JSON(s.BackupPolicy), s.Keep, s.ActiveSince, s.NextRunAt)
	if err != nil {
		return fmt.Errorf("store backup schedule: %w", err)
	}
	return nil
}

// Move reassigns all schedules of a subject (the thing that is backed up) to another
// node. from and to describe the same subject on the old and the new node.
func Move(tx *store.Tx, from, to api.Subject) error {
	_, err := tx.Exec(`UPDATE backup_schedules SET subject_key = $2, node_id = $3, subject = $4 WHERE subject_key = $1`,
		backuprecord.SubjectKey(from), backuprecord.SubjectKey(to), to.NodeID, store.JSON(to))
	if err != nil {
		return fmt.Errorf("move backup schedules: %w", err)
	}
	return nil
}

// Delete deletes the named schedule, but not its backups.
func Delete(tx *store.Tx, name string) error {
	if _, err := tx.Exec(`DELETE FROM backup_schedules WHERE name = $1`, name); err != nil {
		return fmt.Errorf("delete backup schedule: %w", err)
	}
	return nil
}

// Backups returns the schedule's backups, newest first.
func (s Schedule) Backups(tx *store.Tx) ([]backuprecord.Record, error) {
	list, err := backuprecord.OfSubject(tx, s.Subject)
	return slices.DeleteFunc(list, func(r backuprecord.Record) bool { return r.Schedule != s.Name }), err
}

// Describe returns the schedule as the operator API reports it.
func (s Schedule) Describe(tx *store.Tx) (api.BackupSchedule, error) {
	list, err := s.Backups(tx)
	if err != nil {
		return api.BackupSchedule{}, err
	}
	summary := backuprecord.Summarize(list)
	var nodeActive bool
	err = tx.QueryRow(`SELECT COUNT(*) > 0 FROM nodes WHERE id = $1 AND status = 'active'`, s.Subject.NodeID).
		Scan(&nodeActive)
	switch {
	case err != nil:
		return api.BackupSchedule{}, fmt.Errorf("read the node of a backup schedule: %w", err)
	case nodeActive || s.Subject.Type == api.SubjectServer:
	case s.Subject.Type == api.SubjectDatabase:
		summary.Error = "the database was lost with its node"
	default:
		summary.Error = "its node was revoked or removed; remove the schedule and set it again"
	}
	overdue, err := s.Overdue(summary, tx.Now)
	return api.BackupSchedule{
		Name: s.Name, Subject: s.Subject, BackupPolicy: s.BackupPolicy, Backups: summary, Overdue: overdue,
		NextRunAt: time.UnixMilli(s.NextRunAt).UTC(), CreatedAt: time.UnixMilli(s.CreatedAt).UTC(),
	}, err
}

// DescribeAll calls [Schedule.Describe] for all schedules, sorted by name.
func DescribeAll(tx *store.Tx) ([]api.BackupSchedule, error) {
	list, err := Select(tx, `ORDER BY s.name`)
	described := make([]api.BackupSchedule, len(list))
	for i := 0; i < len(list) && err == nil; i++ {
		described[i], err = list[i].Describe(tx)
	}
	return described, err
}
