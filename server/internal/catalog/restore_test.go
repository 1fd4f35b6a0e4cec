package catalog_test

import (
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestRestoreTakesSafetyBackup(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		b := f.backUp()
		f.a.data[f.orders.ID] = "v2"
		res, err := f.restore("orders", "latest")
		f.check(err)
		equal(t, "operation state", res.State, api.OperationPending)
		equal(t, "database state", f.Database(t, "orders").State, api.DatabaseRestoring)
		_, err = f.Backups.Delete(f.ctx, api.BackupActionRequest{ID: b.ID})
		servertest.WantCode(t, "deleting a backup in use", err, api.InvalidState)
		_, err = f.restore("orders", "latest")
		servertest.WantCode(t, "a concurrent restore", err, api.InvalidState)

		safety := f.getBackup(f.finishSuccessfully(res, nil).SafetyBackupID)
		equal(t, "data", f.a.data[f.orders.ID], "v1")
		equal(t, "safety backup", string(safety.Kind)+" "+safety.SHA256, "safety "+digest("v2"))
		equal(t, "latest", f.finishSuccessfully(f.restore("orders", "latest")).BackupID, b.ID)

		f.a.results["db.restore"] = failure("extension vector is not available")
		op := f.finishOperation(f.restore("orders", b.ID))
		if op.State != api.OperationFailed || op.SafetyBackupID != "" || len(f.listBackups("")) != 3 {
			t.Errorf("operation = %+v, want a failure without a safety backup", op)
		}
		equal(t, "database state", f.Database(t, "orders").State, api.DatabaseRunning)
	})
}

func TestRestoreRefusesUnsuitableBackups(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		b := f.backUp()
		volume := f.finishSuccessfully(f.Backups.BackupVolume(f.ctx, api.BackupVolumeRequest{
			ID: f.a.addVolume("files"),
		}))
		f.createDatabase(api.CreateDatabaseRequest{Name: "older", Version: 15})

		_, err := f.restore("older", b.ID)
		servertest.WantCode(t, "restoring into an older version", err, api.Invalid)
		contains(t, "error", err.Error(), "from PostgreSQL 16 and cannot be restored into PostgreSQL 15")
		req := api.CreateDatabaseRequest{Name: "copy", Version: 15, FromBackup: b.ID}
		_, err = f.Backups.CreateDatabase(f.ctx, req)
		servertest.WantCode(t, "creating an older version", err, api.Invalid)
		req.Version = 17
		_, err = f.Backups.CreateDatabase(servertest.Operator(t, api.ScopeDeploy), req)
		servertest.WantCode(t, "creating without the admin scope", err, api.InsufficientScope)
		_, err = f.restore("orders", volume.BackupID)
		servertest.WantCode(t, "a volume backup into a database", err, api.Invalid)
		_, err = f.Backups.RestoreVolume(f.ctx, api.RestoreVolumeRequest{Backup: b.ID})
		servertest.WantCode(t, "a database backup into a volume", err, api.Invalid)
		equal(t, "databases", f.Count(t, `FROM databases`), 2)
		equal(t, "backups", len(f.listBackups("")), 2)
	})
}

func TestCreateFromBackupAfterLosingTheNode(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		copied := f.backUp()
		f.a.heldCommandKind = "backup.upload"
		uncopied := f.backUp()
		f.a.revoke()
		f.finishSuccessfully(f.Databases.Delete(f.ctx, api.DeleteDatabaseRequest{
			DatabaseActionRequest: databaseRequest("orders"),
		}))

		_, err := f.Backups.CreateDatabase(f.ctx, api.CreateDatabaseRequest{Name: "orders", FromBackup: uncopied.ID})
		servertest.WantCode(t, "creating from a backup that exists only on the node", err, api.InvalidState)
		contains(t, "error", err.Error(), "has no off-node copy")

		op := f.finishSuccessfully(f.Backups.CreateDatabase(f.ctx, api.CreateDatabaseRequest{
			Name: "orders", FromBackup: copied.ID,
		}))
		contains(t, "warnings", strings.Join(op.Warnings, "\n"), "no backups or schedules")
		db := f.Database(t, "orders")
		equal(t, "data", f.b.data[db.ID], "v1")
		equal(t, "settings", db.DatabaseSpec, f.orders.DatabaseSpec)
		equal(t, "databases awaiting a restore", f.Count(t, `FROM databases WHERE awaiting_restore`), 0)
	})
}

// The backups of a removed database are not purged while a database that was
// created from one of them is still waiting for a successful restore.
func TestFailedRecoveryPostponesThePurge(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		b := f.backUp()
		f.a.revoke()
		f.finishSuccessfully(f.Databases.Delete(f.ctx, api.DeleteDatabaseRequest{
			DatabaseActionRequest: databaseRequest("orders"),
		}))
		f.b.results["db.restore"] = failure("not enough disk space")
		op := f.finishOperation(f.Backups.CreateDatabase(f.ctx, api.CreateDatabaseRequest{
			Name: "orders", FromBackup: b.ID,
		}))
		equal(t, "operation state", op.State, api.OperationFailed)

		f.advance(api.DatabasePurgeDelay)
		f.check(f.Databases.Reconcile(f.ctx))
		equal(t, "backups after the purge delay", len(f.listBackups("")), 1)

		delete(f.b.results, "db.restore")
		f.finishSuccessfully(f.Backups.RestoreDatabase(f.ctx, api.RestoreDatabaseRequest{
			DatabaseActionRequest: databaseRequest("orders"), Backup: b.ID, SkipBackup: true,
		}))
		f.check(f.Databases.Reconcile(f.ctx))
		equal(t, "backups after the recovery", len(f.listBackups("")), 0)
	})
}

func TestRestoreOnAnotherNodeWaitsForBackupUpload(t *testing.T) {
	for name, tt := range map[string]struct {
		then      func(*fixture)
		wantState api.OperationState
		wantError string
	}{
		"copied":          {func(*fixture) {}, api.OperationSucceeded, ""},
		"storage is down": {func(f *fixture) { f.storage.down = true }, api.OperationSucceeded, ""},
		"upload fails": {
			func(f *fixture) { f.a.results["backup.upload"] = failure("proxy error") },
			api.OperationFailed, "proxy error",
		},
		"node goes offline": {func(f *fixture) { f.a.offline = true }, api.OperationFailed, "node a is offline"},
		"node is revoked":   {func(f *fixture) { f.a.revoke() }, api.OperationFailed, "has no off-node copy"},
		"server is restored": {
			func(f *fixture) {
				f.a.offline = true
				f.simulateServerRestore()
			}, api.OperationUnknown, "server was restored",
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachBackend(t, func(t *testing.T, f *fixture) {
				f.putSchedule("local", api.BackupPolicy{Cron: "@yearly", LocalOnly: true})
				id := f.finishSuccessfully(f.Backups.RunSchedule(f.ctx, api.BackupScheduleRequest{
					Name: "local",
				})).BackupID
				f.a.heldCommandKind = "backup.upload"
				op := f.finishOperation(f.Backups.CreateDatabase(f.ctx, api.CreateDatabaseRequest{
					Name: "copy", Node: "b", FromBackup: id,
				}))
				equal(t, "waiting on", op.WaitingOn, "the copy of backup "+id+" from node a")
				equal(t, "database state", f.Database(t, "copy").State, api.DatabaseCreating)

				f.a.heldCommandKind = ""
				tt.then(f)
				f.advance(time.Minute)
				op = f.Operation(t, op.ID)
				equal(t, "state", op.State, tt.wantState)
				contains(t, "error", op.Error, tt.wantError)
				equal(t, "restored", f.b.data[op.Subject.DatabaseID] == "v1", tt.wantError == "")
			})
		})
	}
}

func TestRestoreVolume(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		id := f.finishSuccessfully(f.Backups.BackupVolume(f.ctx, api.BackupVolumeRequest{
			ID: f.a.addVolume("old"),
		})).BackupID
		f.finishSuccessfully(f.Backups.Verify(f.ctx, api.BackupActionRequest{ID: id}))
		f.a.data["shop/data"] = "new"
		op := f.finishSuccessfully(f.Backups.RestoreVolume(f.ctx, api.RestoreVolumeRequest{Backup: id}))
		equal(t, "data", f.a.data["shop/data"], "old")
		equal(t, "safety backup", f.getBackup(op.SafetyBackupID).SHA256, digest("new"))

		f.Exec(t, `UPDATE volumes SET host_access = TRUE`)
		f.Exec(t, `UPDATE nodes SET tier = 2`)
		_, err := f.Backups.RestoreVolume(f.ctx, api.RestoreVolumeRequest{Backup: id})
		servertest.WantCode(t, "restoring a volume with host access at tier 2", err, api.TierTooLow)

		f.a.revoke()
		_, err = f.Backups.RestoreVolume(f.ctx, api.RestoreVolumeRequest{Backup: id})
		servertest.WantCode(t, "restoring on a revoked node", err, api.NodeInactive)
		op = f.finishSuccessfully(f.Backups.RestoreVolume(f.ctx, api.RestoreVolumeRequest{
			Backup: id, Node: "b", App: "staging",
		}))
		equal(t, "data on another node", f.b.data["staging/data"], "old")
		equal(t, "safety backup of a new volume", op.SafetyBackupID, "")
	})
}

func TestImportURLStaysSecret(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		const url = "https://dumps.test/orders.sql?signature=hunter2"
		vaultEntries := f.Count(t, `FROM vault`)
		req := api.ImportDatabaseRequest{DatabaseActionRequest: databaseRequest("orders"), URL: url}
		op := f.finishSuccessfully(f.Backups.ImportDatabase(f.ctx, req))
		equal(t, "data", f.a.data[f.orders.ID], "from "+url)
		equal(t, "format", op.Import.Format, "plain")

		f.must(f.Backups.ImportDatabase(f.ctx, req))
		f.a.offline = true
		f.advance(time.Hour) // the command expires
		equal(t, "vault entries", f.Count(t, `FROM vault`), vaultEntries)
		equal(t, "payloads with the URL", f.Count(t, `FROM commands WHERE payload LIKE '%dumps.test%'`), 0)
		equal(t, "events with the URL", f.Count(t, `FROM events WHERE message LIKE '%dumps.test%'`), 0)
	})
}

func TestImportDeletesItsUpload(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		uploadAndImport := func(content string) api.Operation {
			upload, err := f.Transfers.Create(f.ctx, api.CreateTransferRequest{})
			f.check(err)
			req := api.ImportDatabaseRequest{
				DatabaseActionRequest: databaseRequest("orders"), TransferID: upload.ID, Mode: api.ImportReplace,
			}
			_, err = f.Backups.ImportDatabase(f.ctx, req)
			servertest.WantCode(t, "importing an incomplete upload", err, api.InvalidState)
			f.must(f.Transfers.PutContent(f.ctx, api.PutTransferRequest{
				ID: upload.ID, Complete: true,
			}, strings.NewReader(content)))
			op := f.finishOperation(f.Backups.ImportDatabase(f.ctx, req))
			_, err = f.Transfers.Get(f.ctx, api.TransferRequest{ID: upload.ID})
			servertest.WantCode(t, "the upload after the import", err, api.NotFound)
			return op
		}
		equal(t, "safety backup", f.getBackup(uploadAndImport("imported").SafetyBackupID).SHA256, digest("v1"))
		equal(t, "data", f.a.data[f.orders.ID], "imported")

		f.a.results["db.import"] = api.Result{
			Status: api.OutcomeFailed, Error: "syntax error", Output: []byte(`{"error_line": 42}`),
		}
		op := uploadAndImport("broken")
		if op.State != api.OperationFailed || op.Import == nil || op.Import.ErrorLine != 42 {
			t.Errorf("operation = %+v, want a failure at line 42", op)
		}
	})
}

func TestExportMakesBackupDownloadable(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		export := func(backup string) (api.OperationResponse, error) {
			return f.Backups.ExportDatabase(f.ctx, api.ExportDatabaseRequest{
				DatabaseActionRequest: databaseRequest("orders"), Backup: backup,
			})
		}
		download := func(op api.Operation) string {
			file, err := f.Transfers.OpenExport(f.ctx, op.TransferID)
			f.check(err)
			return f.readAll(file)
		}
		equal(t, "export of a new backup", download(f.finishSuccessfully(export(""))), "v1")

		f.a.data[f.orders.ID], f.a.heldCommandKind = "v2", "backup.upload"
		uncopied := f.backUp()
		equal(t, "export of a node-only backup", download(f.finishSuccessfully(export("latest"))), "v2")
		f.a.results["db.export"] = api.Result{Status: api.OutcomeSucceeded}
		if op := f.finishOperation(export(uncopied.ID)); op.State != api.OperationFailed || op.TransferID != "" {
			t.Errorf("export without an upload = %+v, want a failure", op)
		}

		f.a.heldCommandKind = ""
		f.settle()
		f.a.revoke()
		res, err := export("latest")
		f.check(err)
		equal(t, "export after losing the node", download(res.Operation), "v2")
	})
}
