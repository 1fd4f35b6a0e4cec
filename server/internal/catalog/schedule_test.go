package catalog_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const day = 24 * time.Hour

func TestSchedulesRetainOnlyTheirOwnBackups(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		manual := f.backUp()
		f.putSchedule("long", api.BackupPolicy{Cron: "@daily", Keep: 3})
		f.putSchedule("short", api.BackupPolicy{Cron: "@daily", Keep: 1, Verify: true})
		for range 4 {
			f.advance(day)
		}
		f.advance(0)
		equal(t, "backups of long", len(f.listBackups("long")), 3)
		equal(t, "backups of short", len(f.listBackups("short")), 1)
		equal(t, "verification", f.listBackups("short")[0].Verification.State, api.BackupSucceeded)
		equal(t, "manual backup", f.getBackup(manual.ID).State, api.BackupSucceeded)
		equal(t, "files on the node", len(f.a.files), 5)
		equal(t, "copies", f.countStoredCopies(), 5)

		f.must(f.Backups.DeleteSchedule(f.ctx, api.BackupScheduleRequest{Name: "long"}))
		f.advance(day)
		equal(t, "backups of a deleted schedule", len(f.listBackups("long")), 3)
	})
}

func TestVerificationWaitsForOffNodeCopy(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.putSchedule("nightly", api.BackupPolicy{Cron: "@daily", Verify: true})
		f.storage.down = true
		f.advance(day)
		equal(t, "commands", strings.Join(f.a.ran, " "), "db.provision db.backup backup.upload")
		f.storage.down = false
		f.advance(time.Hour)
		equal(t, "commands", strings.Join(f.a.ran, " "), "db.provision db.backup backup.upload db.verify")
	})
}

func TestScheduleCatchesUpOnce(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.putSchedule("hourly", api.BackupPolicy{Cron: "@hourly"})
		f.a.offline = true
		for range 3 {
			f.advance(time.Hour)
		}
		equal(t, "backups while the node is offline", len(f.listBackups("")), 0)
		equal(t, "overdue", f.schedules()[0].Overdue, true)

		f.a.offline = false
		f.advance(0)
		f.advance(0)
		equal(t, "backups after the node reconnects", len(f.listBackups("")), 1)
		equal(t, "overdue", f.schedules()[0].Overdue, false)

		// Two servers start after a day of downtime.
		f.Clock.Advance(day)
		var wg sync.WaitGroup
		for _, server := range []*servertest.Fleet{f.Restarted(), f.Restarted()} {
			wg.Go(func() {
				if err := server.Backups.Reconcile(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		equal(t, "backups after the downtime", len(f.listBackups("")), 2)

		f.Clock.Advance(2 * time.Hour)
		f.check(f.Backups.Reconcile(t.Context()))
		equal(t, "backups while one is unfinished", len(f.listBackups("")), 2)
	})
}

func TestScheduleRecordsWhyItCannotRun(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.putSchedule("nightly", api.BackupPolicy{Cron: "@daily", Keep: 1})
		f.advance(day)
		good := f.listBackups("")[0].ID
		f.finishSuccessfully(f.Databases.Stop(f.ctx, databaseRequest("orders")))
		for range 12 {
			f.advance(day)
		}
		contains(t, "error", f.schedules()[0].Backups.Error, "database orders is stopped")
		all := f.listBackups("")
		equal(t, "records", len(all), 11)
		equal(t, "oldest backup", all[len(all)-1].ID, good)
	})
}

func TestDeletionWaitsWhileTheFleetIsPaused(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		manual := f.backUp()
		f.putSchedule("nightly", api.BackupPolicy{Cron: "@daily", Keep: 1})
		f.simulateServerRestore()
		f.must(f.Backups.Delete(f.ctx, api.BackupActionRequest{ID: manual.ID}))
		f.advance(day)
		f.advance(day)
		equal(t, "backups, files and copies",
			[3]int{len(f.listBackups("")), len(f.a.files), f.countStoredCopies()}, [3]int{2, 3, 3})
		f.resume()
		equal(t, "backups, files and copies",
			[3]int{len(f.listBackups("")), len(f.a.files), f.countStoredCopies()}, [3]int{1, 1, 1})
	})
}

func TestPutSchedule(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		policy := api.BackupPolicy{Cron: "0 3 * * *", TimeZone: "Asia/Tokyo"}
		f.putSchedule("nightly", policy)
		got := f.schedules()[0]
		equal(t, "keep", got.Keep, api.DefaultBackupKeep)
		equal(t, "next run", got.NextRunAt, time.Date(2026, 11, 30, 18, 0, 0, 0, time.UTC))

		// Applying the same timing again must not skip a run that is due.
		f.Clock.Advance(7 * time.Hour)
		policy.Keep = 2
		f.putSchedule("nightly", policy)
		equal(t, "next run", f.schedules()[0].NextRunAt, got.NextRunAt)

		for want, req := range map[api.Code]api.PutBackupScheduleRequest{
			api.NameTaken: {Name: "nightly", VolumeID: f.a.addVolume("files")},
			api.NotFound:  {Name: "other", Database: "missing"},
			api.Invalid:   {Name: "other", Server: true},
		} {
			req.BackupPolicy = policy
			_, err := f.Backups.PutSchedule(f.ctx, req)
			servertest.WantCode(t, "PutSchedule", err, want)
		}
		page, err := f.Backups.ListSchedules(f.ctx,
			api.ListBackupsRequest{SubjectFilter: api.SubjectFilter{App: "shop"}})
		f.check(err)
		equal(t, "schedules of shop", len(page.Items), 0)
	})
}

func TestServerSchedule(t *testing.T) {
	testenv.SkipUnlessFull(t) // deriving keys from the passphrase is slow
	forEachBackend(t, func(t *testing.T, f *fixture) {
		stored := func() []api.Backup {
			list, err := f.ServerBackups.List(f.ctx)
			f.check(err)
			return list
		}
		f.must(f.Backups.PutSchedule(f.ctx, api.PutBackupScheduleRequest{
			Name: "server", Server: true, Passphrase: "correct horse",
			BackupPolicy: api.BackupPolicy{Cron: "@daily", Keep: 1, Verify: true},
		}))
		f.advance(day)
		id := f.finishSuccessfully(f.Backups.RunSchedule(f.ctx, api.BackupScheduleRequest{Name: "server"})).BackupID
		f.advance(0)
		if list := stored(); len(list) != 1 || list[0].ID != id {
			t.Fatalf("stored backups = %+v, want only %s", list, id)
		}
		f.check(f.ServerBackups.Verify(f.ctx, stored()[0], "correct horse"))
		equal(t, "verification", f.getBackup(id).Verification.State, api.BackupSucceeded)

		f.storage.down = true
		op := f.finishOperation(f.Backups.RunSchedule(f.ctx, api.BackupScheduleRequest{Name: "server"}))
		contains(t, "error", op.Error, "connection refused")
		equal(t, "state", f.getBackup(op.BackupID).State, api.BackupFailed)
		f.storage.down = false

		// A server backup contains its own record, which was still pending at the time.
		// After a restore, the server completes that record and writes no new backup.
		f.Exec(t, `UPDATE backups SET state = 'pending', copy_state = 'pending', retry_at = 1 WHERE id = $1`, id)
		f.simulateServerRestore()
		f.advance(day)
		equal(t, "state", f.getBackup(id).State, api.BackupSucceeded)
		equal(t, "stored backups", len(stored()), 1)

		f.Exec(t, `DELETE FROM backups`)
		f.check(f.Backups.ScanStorage(f.ctx))
		equal(t, "kind of a backup found in storage without a record", f.getBackup(id).Kind, api.BackupRecovered)

		values := f.Count(t, `FROM vault`)
		f.must(f.Backups.DeleteSchedule(f.ctx, api.BackupScheduleRequest{Name: "server"}))
		equal(t, "vault entries", f.Count(t, `FROM vault`), values-1)
	})
}

// wantAlerts advances the clock past the delays of the alert rules, and checks the
// sorted summaries of the firing alerts. In a summary, "on a" refers to node a.
func (f *fixture) wantAlerts(want ...string) {
	f.t.Helper()
	for range 10 {
		f.advance(0)
		f.check(f.Alerts.Evaluate(f.ctx))
	}
	page, err := f.Alerts.List(f.ctx, api.ListAlertsRequest{State: api.AlertFiring})
	f.check(err)
	var got []string
	for _, a := range page.Items {
		got = append(got, a.Summary)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		f.t.Errorf("alerts = %q, want %q", got, want)
	}
}

func TestBackupAlerts(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		const failed = "A backup, copy or verification failed on a (database orders)"
		f.putSchedule("nightly", api.BackupPolicy{Cron: "@daily", Verify: true})
		f.storage.down = true
		f.advance(12 * time.Hour)
		f.wantAlerts(failed)
		f.advance(6 * time.Hour)
		f.wantAlerts("A backup or its off-node copy is overdue on a (schedule nightly)", failed)

		f.storage.down, f.a.results["db.verify"] = false, failure("corrupt")
		f.wantAlerts(failed)
		clear(f.a.results)
		f.advance(day)
		f.wantAlerts()

		f.storage.down = true
		f.finishSuccessfully(f.Databases.Delete(f.ctx, api.DeleteDatabaseRequest{
			DatabaseActionRequest: databaseRequest("orders"),
		}))
		f.wantAlerts(failed) // the copy of the final backup
	})
}

func TestServerAndNodeBackupsRaiseSeparateAlerts(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.putSchedule("nightly", api.BackupPolicy{Cron: "@daily"})
		f.must(f.Backups.PutSchedule(f.ctx, api.PutBackupScheduleRequest{
			Name: "server", Server: true, Passphrase: "correct horse", BackupPolicy: api.BackupPolicy{Cron: "@daily"},
		}))
		f.simulateServerRestore() // holds back the server's schedule
		f.a.results["db.backup"] = failure("disk full")
		f.advance(day)
		f.wantAlerts("A backup or its off-node copy is overdue for the server",
			"A backup or its off-node copy is overdue on a (schedule nightly)",
			"A backup, copy or verification failed on a (database orders)")
	})
}

func TestDatabaseAlerts(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		report := func(status api.DatabaseStatus) {
			f.advance(time.Minute)
			status.DatabaseID = f.orders.ID
			f.check(f.a.ReportDatabases(t, api.DatabaseReport{Databases: []api.DatabaseStatus{status}}))
		}
		report(api.DatabaseStatus{State: api.DatabaseRunning, DatabaseUsage: api.DatabaseUsage{ReadOnly: true}})
		f.wantAlerts("A database is full and read-only on a (orders)")
		report(api.DatabaseStatus{State: api.DatabaseStopped, Message: "out of memory"})
		f.wantAlerts("A database is down on a (orders)")
		f.finishSuccessfully(f.Databases.Stop(f.ctx, databaseRequest("orders")))
		f.wantAlerts()
	})
}

func TestLostDatabaseRaisesAlertAndFailsSchedule(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.putSchedule("yearly", api.BackupPolicy{Cron: "@yearly"})
		f.must(f.Enroll.Revoke(f.ctx, api.RevokeNodeRequest{Node: f.a.ID}))
		f.a.offline = true // a revoked agent exits
		f.wantAlerts("A database is down on a (orders)")
		page, err := f.Backups.ListSchedules(f.ctx, api.ListBackupsRequest{})
		f.check(err)
		contains(t, "error of the schedule", page.Items[0].Backups.Error, "was lost")

		op := f.finishSuccessfully(f.Databases.Delete(f.ctx, api.DeleteDatabaseRequest{
			DatabaseActionRequest: databaseRequest("orders"),
		}))
		contains(t, "warnings", strings.Join(op.Warnings, "\n"), "schedules are deleted with the database: yearly")
		_, err = f.Backups.ExportDatabase(f.ctx, api.ExportDatabaseRequest{
			DatabaseActionRequest: databaseRequest("orders"),
		})
		contains(t, "error of an export", api.AsError(err).Detail, "--backup latest")
		f.wantAlerts()
	})
}

func TestRestoredServerDoesNotOverwriteServerBackup(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.must(f.Backups.PutSchedule(f.ctx, api.PutBackupScheduleRequest{
			Name: "server", Server: true, Passphrase: "correct horse", BackupPolicy: api.BackupPolicy{Cron: "@daily"},
		}))
		res, err := f.Backups.RunSchedule(f.ctx, api.BackupScheduleRequest{Name: "server"})
		f.simulateServerRestore()
		contains(t, "error", f.finishOperation(res, err).Error, "before the server was restored")
		objects, err := f.storage.List(f.ctx, "server")
		f.check(err)
		equal(t, "stored backups", len(objects), 0)

		// The backup appears in storage later, for example because the original server
		// finishes it or the storage setting is corrected.
		var fleetID string
		f.check(f.Store.View(f.ctx, func(tx *store.Tx) (err error) {
			fleetID, err = f.Config.Vault.Fingerprint(tx, "cluster", nil)
			return err
		}))
		name := res.CreatedAt.Format("server/20060102T150405Z-") + fleetID[:8] + "-" + res.BackupID + ".tar.gz.age"
		f.check(f.storage.Put(f.ctx, name, strings.NewReader("data"), 4))
		f.check(f.Backups.ScanStorage(f.ctx))
		equal(t, "state", f.getBackup(res.BackupID).State, api.BackupSucceeded)
	})
}
