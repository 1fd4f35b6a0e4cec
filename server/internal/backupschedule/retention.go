package backupschedule

import (
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// The numbers of safety backups (taken before a restore or import) and of failed
// backups that are retained for each subject, such as a database or volume. Schedules
// do not affect them.
const (
	KeepSafety = 5
	KeepFailed = 10
)

// Expired returns the backups of one subject that retention deletes. backups must
// be sorted newest first, and inUse is from [backuprecord.InUse].
//
// A schedule limits only its own backups. Safety backups and records of failures
// have fixed limits. Other backups, including those of a deleted schedule, never
// expire.
func Expired(backups []backuprecord.Record, schedules []Schedule, inUse map[string]string) []backuprecord.Record {
	failed := filter(backups, func(r backuprecord.Record) bool { return r.State == api.BackupFailed })
	succeeded := filter(backups, func(r backuprecord.Record) bool { return r.State == api.BackupSucceeded })
	safety := filter(succeeded, func(r backuprecord.Record) bool { return r.Kind == api.BackupSafety })
	expired := slices.Concat(failed[min(KeepFailed, len(failed)):],
		expiredByPolicy(safety, api.BackupPolicy{Keep: KeepSafety}))
	for _, s := range schedules {
		own := filter(succeeded, func(r backuprecord.Record) bool {
			return r.Schedule == s.Name && backuprecord.SubjectKey(r.Subject) == backuprecord.SubjectKey(s.Subject)
		})
		expired = append(expired, expiredByPolicy(own, s.BackupPolicy)...)
	}
	return filter(expired, func(r backuprecord.Record) bool {
		copying := r.UploadID != "" || r.Uploaded() && r.Copy.State == api.BackupPending
		return inUse[r.ID] == "" && !copying
	})
}

// expiredByPolicy returns the successful backups that p does not retain.
func expiredByPolicy(backups []backuprecord.Record, p api.BackupPolicy) (expired []backuprecord.Record) {
	usable := func(r backuprecord.Record) bool { return r.Available() && r.Verification.State != api.BackupFailed }
	// The newest backup with each of these properties is retained beyond the limit.
	protected := []int{
		slices.IndexFunc(backups, usable),
		slices.IndexFunc(backups, backuprecord.Record.HasCopy),
		slices.IndexFunc(backups, func(r backuprecord.Record) bool { return usable(r) && r.HasCopy() }),
		slices.IndexFunc(backups, func(r backuprecord.Record) bool {
			return usable(r) && p.Verify && r.VerifiedAt != 0
		}),
	}
	kept := 0
	for i, r := range backups {
		if kept >= p.Keep && !slices.Contains(protected, i) {
			expired = append(expired, r)
		}
		if r.Available() {
			kept++
		}
	}
	return expired
}

func filter(list []backuprecord.Record, keep func(backuprecord.Record) bool) []backuprecord.Record {
	return slices.DeleteFunc(slices.Clone(list), func(r backuprecord.Record) bool { return !keep(r) })
}

// SubjectsOverLimit returns the keys of the subjects that may have expired backups.
// See [Expired].
func SubjectsOverLimit(tx *store.Tx) ([]string, error) {
	return tx.QueryStrings(`
		SELECT subject_key FROM backups WHERE deleted_at = 0 AND state = 'failed'
		GROUP BY subject_key HAVING COUNT(*) > $1
		UNION
		SELECT subject_key FROM backups WHERE deleted_at = 0 AND state = 'succeeded' AND kind = 'safety'
		GROUP BY subject_key HAVING COUNT(*) > $2
		UNION
		SELECT s.subject_key FROM backup_schedules s
		WHERE s.keep < (SELECT COUNT(*) FROM backups b
			WHERE b.subject_key = s.subject_key AND b.schedule = s.name
				AND b.deleted_at = 0 AND b.state = 'succeeded')`,
		KeepFailed, KeepSafety)
}
