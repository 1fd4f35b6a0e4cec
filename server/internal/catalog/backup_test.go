package catalog_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestBackupIsCopiedVerifiedAndDeleted(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		b := f.backUp()
		if b.SHA256 != digest("v1") || b.Version != 16 || !b.OnNode || b.Copy.State != api.BackupSucceeded {
			t.Fatalf("backup = %+v, copy = %+v; want a copied backup of v1", b, b.Copy)
		}
		f.finishSuccessfully(f.Backups.Verify(f.ctx, api.BackupActionRequest{ID: b.ID}))
		if s := f.Database(t, "orders").Backups; s.LastBackupAt == nil || s.LastCopyAt == nil ||
			s.LastVerifiedAt == nil {
			t.Errorf("summary = %+v, want all times set", s)
		}

		f.a.results["db.verify"] = failure("pg_restore: corrupt")
		equal(t, "state", f.finishOperation(f.Backups.Verify(f.ctx, api.BackupActionRequest{ID: b.ID})).State,
			api.OperationFailed)
		equal(t, "backup state", f.getBackup(b.ID).State, api.BackupSucceeded)
		contains(t, "summary error", f.Database(t, "orders").Backups.Error, "pg_restore: corrupt")

		file := f.a.files[b.ID]
		f.must(f.Backups.Delete(f.ctx, api.BackupActionRequest{ID: b.ID}))
		f.settle()
		f.advance(0)
		equal(t, "files on the node and in storage", len(f.a.files)+f.countStoredCopies(), 0)
		equal(t, "events", strings.Join(f.EventKinds(t, b.ID), " "),
			"backup_created backup_copied backup_verified backup_verification_failed backup_deleted")

		// The file reappears, as after restoring a snapshot of the node's disk.
		f.a.files[b.ID] = file
		f.check(f.a.report())
		f.advance(time.Minute)
		equal(t, "backups and files after a stale report", len(f.listBackups(""))+len(f.a.files), 0)
		f.advance(25 * time.Hour)
		equal(t, "records", f.Count(t, `FROM backups`), 0)
	})
}

func TestBackupWithoutValidOutputFails(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		other := f.a.files[f.backUp().ID].LocalBackup
		for _, result := range []api.Result{
			failure("pg_dump: disk full"),
			{Status: api.OutcomeSucceeded},
			servertest.Succeeded(t, api.BackupResult{Backup: &other}),
		} {
			f.a.results["db.backup"] = result
			op := f.finishOperation(f.Backups.BackupDatabase(f.ctx, databaseRequest("orders")))
			if b := f.getBackup(op.BackupID); op.State != api.OperationFailed ||
				b.State != api.BackupFailed || b.Copy != nil {
				t.Errorf("after %+v: operation = %+v, backup = %+v; want both failed", result, op, b)
			}
			contains(t, "summary error", f.Database(t, "orders").Backups.Error, op.Error)
			_, err := f.restore("orders", op.BackupID)
			servertest.WantCode(t, "restoring a failed backup", err, api.InvalidState)
		}
		equal(t, "latest", f.finishSuccessfully(f.restore("orders", "latest")).BackupID, other.BackupID)
	})
}

func TestFailedCopyKeepsTheBackupAndIsRetried(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		wantCopyError := func(id, want string) {
			t.Helper()
			b := f.getBackup(id)
			if b.State != api.BackupSucceeded || !b.OnNode || b.Copy.State != api.BackupFailed {
				t.Fatalf("backup = %+v, copy = %+v; want a local backup with a failed copy", b, b.Copy)
			}
			contains(t, "summary error", f.Database(t, "orders").Backups.Error, want)
		}
		f.a.results["backup.upload"] = failure("proxy error")
		id := f.backUp().ID
		wantCopyError(id, "proxy error")
		for range 10 {
			f.advance(10 * time.Second) // advance adds another 50 seconds, for a total of one minute
		}
		// The delays are 30 seconds and 1, 2, 4 and 8 minutes.
		equal(t, "uploads in ten minutes", f.Count(t, `FROM commands WHERE kind = 'backup.upload'`), 5)

		f.a.results["backup.upload"] = api.Result{Status: api.OutcomeSucceeded}
		f.advance(time.Hour)
		wantCopyError(id, "does not have the complete file")

		clear(f.a.results)
		f.storage.down = true
		f.advance(time.Hour)
		wantCopyError(id, "connection refused")

		f.storage.down = false
		f.advance(time.Hour)
		if s := f.Database(t, "orders").Backups; s.Error != "" || s.LastCopyAt == nil {
			t.Errorf("summary = %+v, want a copy and no error", s)
		}
		equal(t, "transfers", f.Count(t, `FROM transfers`), 1)
	})
}

func TestCopyMissingFromStorage(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		id := f.backUp().ID
		objects, err := f.storage.List(f.ctx, "copies")
		f.check(err)
		for _, o := range objects {
			f.check(f.storage.Delete(f.ctx, o.Name))
		}
		f.check(f.Backups.ScanStorage(f.ctx))
		contains(t, "summary error", f.Database(t, "orders").Backups.Error, "missing from backup storage")
		f.settle()
		equal(t, "copy state", f.getBackup(id).Copy.State, api.BackupSucceeded)
		equal(t, "copies", f.countStoredCopies(), 1)

		// The only remaining copy must survive storage that is briefly unmounted.
		f.a.revoke()
		f.storage.unmounted = true
		f.check(f.Backups.ScanStorage(f.ctx))
		f.advance(48 * time.Hour)
		req := api.CreateDatabaseRequest{Name: "recovered", FromBackup: id}
		_, err = f.Backups.CreateDatabase(f.ctx, req)
		servertest.WantCode(t, "creating from a missing copy", err, api.InvalidState)
		f.storage.unmounted = false
		f.check(f.Backups.ScanStorage(f.ctx))
		equal(t, "restored data", f.b.data[f.createDatabase(req).ID], "v1")
	})
}

func TestRecreatedDatabaseHasItsOwnBackups(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.putSchedule("nightly", api.BackupPolicy{Cron: "@daily", Keep: 1})
		f.advance(24 * time.Hour)
		final := f.finishSuccessfully(f.Databases.Delete(f.ctx,
			api.DeleteDatabaseRequest{DatabaseActionRequest: databaseRequest("orders")}))
		equal(t, "schedules after the removal", len(f.schedules()), 0)
		equal(t, "copy of the final backup", f.getBackup(final.BackupID).Copy.State, api.BackupSucceeded)
		old := f.listBackups("")

		equal(t, "summary of the new database",
			f.createDatabase(api.CreateDatabaseRequest{Name: "orders", Node: "a"}).Backups, api.BackupSummary{})
		_, err := f.restore("orders", "latest")
		servertest.WantCode(t, "restoring the latest backup", err, api.NotFound)
		f.putSchedule("nightly", api.BackupPolicy{Cron: "@daily", Keep: 1})
		f.advance(24 * time.Hour)
		f.advance(24 * time.Hour)
		all := f.listBackups("")
		if len(all) != 3 || !slices.EqualFunc(all[1:], old, func(a, b api.Backup) bool { return a.ID == b.ID }) {
			t.Errorf("backups = %+v, want one new one and %+v", all, old)
		}

		f.advance(api.DatabasePurgeDelay)
		f.check(f.Databases.Reconcile(f.ctx))
		f.settle()
		f.advance(0)
		equal(t, "backups after the purge", len(f.listBackups("")), 1)
		equal(t, "copies after the purge", f.countStoredCopies(), 1)
	})
}

func TestReportCannotAffectOtherBackups(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		b := f.backUp()
		genuine := f.a.files[b.ID]
		forge := func(n *fakeNode, edit func(*api.LocalBackup)) error {
			forged := genuine.LocalBackup
			forged.SHA256 = digest("forged")
			edit(&forged)
			return n.ReportDatabases(t, api.DatabaseReport{Backups: []api.LocalBackup{forged}})
		}
		f.must(f.Apps.Deploy(f.ctx, api.DeployAppRequest{
			App: "shop", AppDefinition: servertest.Definition("shop:1", api.Placement{Node: "b"}),
		}))
		f.simulateServerRestore()
		servertest.WantCode(t, "a new backup of another node's database",
			forge(f.b, func(b *api.LocalBackup) { b.BackupID = "bk_z" }), api.NotOwner)
		f.check(forge(f.a, func(*api.LocalBackup) {}))
		f.check(forge(f.b, func(b *api.LocalBackup) { b.BackupID, b.Subject.DatabaseID = "bk_z", "db_z" }))
		f.check(forge(f.b, func(b *api.LocalBackup) {
			b.Subject = api.Subject{Type: api.SubjectVolume, App: "shop", Volume: "data"}
		}))
		if all := f.listBackups(""); len(all) != 1 || all[0].SHA256 != b.SHA256 || all[0].Subject != b.Subject {
			t.Errorf("backups = %+v, want only %+v", all, b)
		}

		f.check(forge(f.b, func(b *api.LocalBackup) {
			b.BackupID = "bk_z"
			b.Subject = api.Subject{Type: api.SubjectVolume, App: "shop", Volume: "data", NodeID: f.a.ID}
		}))
		equal(t, "node of a reported volume backup", f.getBackup("bk_z").Subject.Node, "b")
	})
}

func TestReportCompletesBackupWhoseResultWasLost(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		res, err := f.Backups.BackupDatabase(f.ctx, databaseRequest("orders"))
		f.check(err)
		f.a.Fetch(t)
		f.check(f.a.Ack(t, res.CommandID))
		f.a.takeBackup(nodePayload{DatabaseID: f.orders.ID}, res.BackupID)
		f.check(f.a.report())
		equal(t, "state while the command runs", f.getBackup(res.BackupID).State, api.BackupPending)

		f.a.Agent = f.a.LoseJournal(t)
		equal(t, "state after losing the result", f.getBackup(res.BackupID).State, api.BackupFailed)
		f.check(f.a.report())
		f.settle()
		if b := f.getBackup(res.BackupID); b.Kind != api.BackupManual || b.Copy == nil ||
			b.Copy.State != api.BackupSucceeded {
			t.Errorf("backup = %+v, want a copied manual backup", b)
		}
	})
}

func TestRestoredServerRecoversUnrecordedBackups(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.putSchedule("local", api.BackupPolicy{Cron: "@yearly", LocalOnly: true})
		local := f.finishSuccessfully(f.Backups.RunSchedule(f.ctx, api.BackupScheduleRequest{Name: "local"})).BackupID
		f.a.data[f.orders.ID] = "v2"
		copied := f.backUp()
		f.Exec(t, `DELETE FROM backups`)
		f.Exec(t, `DELETE FROM transfers`)
		f.simulateServerRestore()

		f.check(f.a.report())
		if b := f.getBackup(local); b.Kind != api.BackupRecovered || b.SHA256 != digest("v1") || !b.OnNode {
			t.Errorf("backup = %+v, want a recovered backup of v1", b)
		}
		f.a.revoke()
		f.check(f.Backups.ScanStorage(f.ctx))
		equal(t, "kind from the manifest", f.getBackup(copied.ID).Kind, api.BackupManual)
		db := f.createDatabase(api.CreateDatabaseRequest{Name: "recovered", FromBackup: copied.ID})
		equal(t, "restored data", f.b.data[db.ID], "v2")
	})
}

func TestUnreadableManifestDoesNotBlockRecovery(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		id := f.backUp().ID
		f.Exec(t, `DELETE FROM backups`)
		f.Exec(t, `DELETE FROM transfers`)
		f.check(f.storage.Put(f.ctx, "copies/archived.manifest", strings.NewReader("data"), 4))
		servertest.WantCode(t, "ScanStorage", f.Backups.ScanStorage(f.ctx), api.Unavailable)
		equal(t, "copy state", f.getBackup(id).Copy.State, api.BackupSucceeded)
	})
}

func TestListFiltersAndPages(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		first, second := f.backUp().ID, f.backUp().ID
		volume := f.finishSuccessfully(f.Backups.BackupVolume(f.ctx,
			api.BackupVolumeRequest{ID: f.b.addVolume("files")})).BackupID
		for filter, want := range map[api.SubjectFilter][]string{
			{}:                            {volume, second, first},
			{Database: "orders"}:          {second, first},
			{Database: f.orders.ID}:       {second, first},
			{Node: "b"}:                   {volume},
			{App: "shop", Volume: "data"}: {volume},
			{Type: api.SubjectServer}:     nil,
		} {
			var got []string
			for req := (api.ListBackupsRequest{SubjectFilter: filter, PageRequest: api.PageRequest{Limit: 2}}); ; {
				page, err := f.Backups.List(f.ctx, req)
				f.check(err)
				for _, b := range page.Items {
					got = append(got, b.ID)
				}
				if req.After = page.Next; req.After == "" {
					break
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("List(%+v) = %v, want %v", filter, got, want)
			}
		}
	})
}
