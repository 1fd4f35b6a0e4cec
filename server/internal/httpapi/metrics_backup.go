package httpapi

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/backupschedule"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/metric"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// collectBackups adds the backup metrics of each schedule and each database.
func collectBackups(tx *store.Tx, snapshot *metric.Snapshot) error {
	add := func(summary api.BackupSummary, labels ...string) {
		snapshot.AddTime(metric.BackupLastSuccess, summary.LastBackupAt, labels...)
		snapshot.AddTime(metric.BackupLastCopy, summary.LastCopyAt, labels...)
		snapshot.AddTime(metric.BackupLastVerified, summary.LastVerifiedAt, labels...)
		snapshot.Add(metric.BackupFailing, boolToFloat(summary.Error != ""), labels...)
	}
	schedules, err := backupschedule.DescribeAll(tx)
	if err != nil {
		return err
	}
	for _, s := range schedules {
		add(s.Backups, s.Name, s.Subject.Database)
		snapshot.Add(metric.BackupOverdue, boolToFloat(s.Overdue), s.Name, s.Subject.Database)
	}
	databases, err := dbrecord.Select(tx, `WHERE d.removed_at = 0`)
	if err != nil {
		return err
	}
	for _, db := range databases {
		summary, err := backuprecord.Summary(tx, db.Subject())
		if err != nil {
			return err
		}
		add(summary, "", db.Name)
	}
	return nil
}
