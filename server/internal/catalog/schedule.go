package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/backuprecord"
	"github.com/beckon-fleet/beckon/server/internal/backupschedule"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// passphraseKey returns the vault key that stores a schedule's passphrase. Only
// schedules that back up the server itself have a passphrase.
func passphraseKey(schedule string) string { return "backup-schedule/" + schedule + "/passphrase" }

// PutSchedule implements [api.PutBackupSchedule]. It returns [api.NameTaken] if the
// name belongs to a schedule that backs up something else.
func (s *Service) PutSchedule(
	ctx context.Context, req api.PutBackupScheduleRequest,
) (res api.BackupSchedule, err error) {
	policy := req.BackupPolicy
	policy.Keep = cmp.Or(policy.Keep, api.DefaultBackupKeep)
	err = idempotency.Mutate(ctx, s.cfg.Store, &res, func(tx *store.Tx) error {
		next, err := backupschedule.NextRun(policy, tx.Now)
		if err != nil {
			return err
		}
		sched, err := findOrNewSchedule(tx, req)
		if err != nil {
			return err
		}
		if sched.Cron != policy.Cron || sched.TimeZone != policy.TimeZone {
			sched.NextRunAt, sched.ActiveSince = next.UnixMilli(), tx.Now.UnixMilli()
		}
		if sched.LocalOnly != policy.LocalOnly {
			sched.ActiveSince = tx.Now.UnixMilli()
		}
		sched.BackupPolicy = policy
		if req.Passphrase != "" {
			tx.AddAuditNote("set the passphrase")
			if err := s.cfg.Vault.Put(tx, passphraseKey(req.Name), []byte(req.Passphrase)); err != nil {
				return err
			}
		}
		if err := backupschedule.Save(tx, sched); err != nil {
			return err
		}
		if res, err = sched.Describe(tx); err != nil {
			return err
		}
		s.cfg.wake(tx)
		return recordScheduleEvent(tx, sched, "backup_schedule_set")
	})
	return res, err
}

func findOrNewSchedule(tx *store.Tx, req api.PutBackupScheduleRequest) (sched backupschedule.Schedule, err error) {
	subject, err := scheduleSubject(tx, req)
	if err != nil {
		return sched, err
	}
	sched, err = backupschedule.Find(tx, req.Name)
	switch {
	case err == nil && backuprecord.SubjectKey(sched.Subject) != backuprecord.SubjectKey(subject):
		other := sched.Subject.String()
		if sched.Subject.Node != "" {
			other += " on node " + sched.Subject.Node
		}
		return sched, api.Errorf(api.NameTaken, "schedule %s already backs up something else (%s); "+
			"choose another name, or run `beckon backup schedule remove %[1]s` first", req.Name, other)
	case !errors.Is(err, api.NotFound):
		return sched, err
	case req.Server && req.Passphrase == "":
		return sched, api.Errorf(api.Invalid,
			"backups of the server contain its keys, so a passphrase is required")
	}
	return backupschedule.Schedule{Name: req.Name, Subject: subject, CreatedAt: tx.Now.UnixMilli()}, nil
}

func scheduleSubject(tx *store.Tx, req api.PutBackupScheduleRequest) (api.Subject, error) {
	if req.Server {
		return api.Subject{Type: api.SubjectServer}, nil
	}
	if req.VolumeID != "" {
		return volumeSubject(tx, req.VolumeID)
	}
	db, err := dbrecord.Find(tx, req.Database)
	if db.State == api.DatabaseRemoved || db.State == api.DatabaseLost {
		err = db.RequireState(api.DatabaseRunning)
	}
	return db.Subject(), err
}

func recordScheduleEvent(tx *store.Tx, sched backupschedule.Schedule, kind string) error {
	return event.Record(tx, api.Event{
		Kind: kind, NodeID: sched.Subject.NodeID, App: sched.Subject.App, Subject: sched.Name,
		Message: fmt.Sprintf("%s at %q, keeping %d", sched.Subject, sched.Cron, sched.Keep),
	})
}

// ListSchedules implements [api.ListBackupSchedules].
func (s *Service) ListSchedules(
	ctx context.Context, req api.ListBackupsRequest,
) (page api.Page[api.BackupSchedule], err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		var filter store.Filter
		if req.Node != "" {
			n, err := node.Find(tx, req.Node)
			if err != nil {
				return err
			}
			filter.Add("s.node_id = ?", n.ID)
		}
		filter.Add("s.name > ?", req.After)
		clause, args := filter.Clause("ORDER BY s.name")
		list, err := backupschedule.Select(tx, clause, args...)
		if err != nil {
			return err
		}
		items := []api.BackupSchedule{}
		for _, sched := range list {
			if !subjectMatches(req.SubjectFilter, sched.Subject) || len(items) > req.PageLimit() {
				continue
			}
			item, err := sched.Describe(tx)
			if err != nil {
				return err
			}
			items = append(items, item)
		}
		page, err = store.Paginate(items, req.PageLimit(), func(b api.BackupSchedule) string { return b.Name })
		return err
	})
	return page, err
}

// subjectMatches reports whether a filter selects a subject, ignoring the node.
func subjectMatches(f api.SubjectFilter, s api.Subject) bool {
	return cmp.Or(f.Type, s.Type) == s.Type && slices.Contains([]string{"", s.DatabaseID, s.Database}, f.Database) &&
		cmp.Or(f.App, s.App) == s.App && cmp.Or(f.Volume, s.Volume) == s.Volume
}

// DeleteSchedule implements [api.DeleteBackupSchedule].
func (s *Service) DeleteSchedule(
	ctx context.Context, req api.BackupScheduleRequest,
) (res api.BackupSchedule, err error) {
	err = idempotency.Mutate(ctx, s.cfg.Store, &res, func(tx *store.Tx) error {
		sched, err := backupschedule.Find(tx, req.Name)
		if err != nil {
			return err
		}
		if res, err = sched.Describe(tx); err != nil {
			return err
		}
		return deleteSchedule(tx, sched)
	})
	return res, err
}

func deleteSchedule(tx *store.Tx, sched backupschedule.Schedule) error {
	if err := vault.Delete(tx, passphraseKey(sched.Name)); err != nil {
		return err
	}
	if err := backupschedule.Delete(tx, sched.Name); err != nil {
		return err
	}
	return recordScheduleEvent(tx, sched, "backup_schedule_deleted")
}

// RunSchedule implements [api.RunBackupSchedule].
func (s *Service) RunSchedule(ctx context.Context, req api.BackupScheduleRequest) (api.OperationResponse, error) {
	return s.cfg.Operations.Start(ctx, req.Wait, func(tx *store.Tx) (api.Operation, error) {
		sched, err := backupschedule.Find(tx, req.Name)
		if err != nil {
			return api.Operation{}, err
		}
		return s.startBackup(tx, newScheduledBackup(tx, sched), sched.Live)
	})
}

func newScheduledBackup(tx *store.Tx, sched backupschedule.Schedule) backuprecord.Record {
	r := backuprecord.New(tx, sched.Subject, api.BackupScheduled)
	r.Schedule, r.AutoVerify = sched.Name, sched.Verify
	if sched.LocalOnly {
		r.Copy = backuprecord.Step{}
	}
	return r
}

// dueSchedules returns the schedules that are due or whose database was removed.
func dueSchedules(tx *store.Tx) ([]string, error) {
	return tx.QueryStrings(`
		SELECT s.name FROM backup_schedules s
		WHERE s.next_run_at <= $1 OR s.database_id <> '' AND NOT EXISTS (
			SELECT 1 FROM databases d WHERE d.id = s.database_id AND d.removed_at = 0)
		ORDER BY s.next_run_at`, tx.Now.UnixMilli())
}

// planSchedule returns the task that starts a schedule's next backup, or that deletes
// the schedule if its database was removed. It returns nil if the backup must wait, and
// the schedule then stays due. The time of the following run is computed from the
// current time, so any number of missed runs result in one backup.
func (s *Service) planSchedule(tx *store.Tx, name string) (*task, error) {
	list, err := backupschedule.Select(tx, `WHERE s.name = $1`, name)
	if len(list) == 0 {
		return nil, err
	}
	sched := list[0]
	if id := sched.Subject.DatabaseID; id != "" {
		db, err := dbrecord.Find(tx, id)
		if errors.Is(err, api.NotFound) || db.State == api.DatabaseRemoved {
			return &task{run: func() error { return deleteSchedule(tx, sched) }}, nil
		}
		settled := []api.DatabaseState{
			api.DatabaseRunning, api.DatabaseStopped, api.DatabaseFailed, api.DatabaseLost,
		}
		if err != nil || !slices.Contains(settled, db.State) {
			return nil, err
		}
	}
	if wait, err := mustWait(tx, sched); err != nil || wait {
		return nil, err
	}
	next, err := backupschedule.NextRun(sched.BackupPolicy, tx.Now)
	if err != nil {
		return nil, err
	}
	sched.NextRunAt = next.UnixMilli()
	r := newScheduledBackup(tx, sched)
	return &task{
		run: func() error {
			if _, err := s.startBackup(tx, r, sched.Live); err != nil {
				return err
			}
			return backupschedule.Save(tx, sched)
		},
		fail: func(reason string) error {
			if err := backuprecord.Save(tx, r); err != nil {
				return err
			}
			if err := backuprecord.Complete(tx, r.ID, nil, reason); err != nil {
				return err
			}
			return backupschedule.Save(tx, sched)
		},
	}, nil
}

// mustWait reports whether a schedule is not due or cannot run yet.
func mustWait(tx *store.Tx, sched backupschedule.Schedule) (bool, error) {
	if sched.NextRunAt > tx.Now.UnixMilli() {
		return true, nil
	}
	pending, err := tx.QueryStrings(
		`SELECT id FROM backups WHERE subject_key = $1 AND schedule = $2 AND state = 'pending'`,
		backuprecord.SubjectKey(sched.Subject), sched.Name)
	if err != nil || len(pending) > 0 {
		return true, err
	}
	if sched.Subject.Type != api.SubjectServer {
		return nodeOffline(tx, sched.Subject.NodeID)
	}
	// The fleet is paused after a server restore, until an operator has reviewed the
	// restored state. This may also be a test restore that runs alongside the real
	// server. In either case, a backup of this server must not become the latest one.
	pausedAt, err := fleetpause.Since(tx)
	return !pausedAt.IsZero(), err
}
