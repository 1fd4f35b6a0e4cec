package cli

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

var ordersSubject = api.Subject{Type: api.SubjectDatabase, Database: "orders", Node: "web-1"}

func ordersOperation(kind api.OperationKind, state api.OperationState) api.Operation {
	return api.Operation{ID: "op_1", Kind: kind, State: state, Subject: ordersSubject, BackupID: "bk_1"}
}

func operationResponse(op api.Operation) api.OperationResponse {
	return api.OperationResponse{Operation: op}
}

func ordersBackup(copyStep *api.BackupStep) api.Backup {
	return api.Backup{
		ID: "bk_1", Subject: ordersSubject, Kind: api.BackupManual, State: api.BackupSucceeded,
		SizeBytes: 2048, OnNode: true, Copy: copyStep, CreatedAt: *ago(time.Hour),
	}
}

func TestOperationOutcomes(t *testing.T) {
	const progress = "restore of database orders: pending (waiting on node web-1, offline)"
	const unknownHint = "hint: it may or may not have taken effect; check the data before you try again"
	for _, tt := range []struct {
		state       api.OperationState
		flags       string
		code        int
		out, errOut string
	}{
		{
			api.OperationSucceeded, "", 0, "database orders on node web-1 restored from backup bk_1\n",
			lines(progress, "the previous data is in backup bk_2"),
		},
		{api.OperationFailed, "", 1, "", lines(progress, "beckon: restore of database orders failed: reason")},
		{api.OperationUnknown, "", 1, "", lines(progress,
			"beckon: the outcome of the restore of database orders is unknown: reason", unknownHint)},
		{"added_later", "", 1, "", lines(progress,
			"beckon: the outcome of the restore of database orders is unknown: reason", unknownHint)},
		{api.OperationRunning, "--timeout 100ms", 8, "", lines(progress,
			"beckon: timed out after 100ms waiting for restore of database orders",
			"hint: the operation continues in the background; check with: beckon operation wait op_1")},
		{
			api.OperationFailed, "--detach", 0, "restore of database orders is pending as operation op_1\n",
			"for the result, run: beckon operation wait op_1\n",
		},
	} {
		f := newFakeServer(t)
		first := ordersOperation(api.OperationRestore, api.OperationPending)
		last := ordersOperation(api.OperationRestore, tt.state)
		first.WaitingOn, last.Error, last.SafetyBackupID = "node web-1, offline", "reason", "bk_2"
		stub(f, api.RestoreDatabase, operationResponse(first))
		stub(f, api.GetOperation, last)
		code, out, errOut := f.run("db restore orders latest " + tt.flags)
		checkOutput(t, string(tt.state)+tt.flags, code, out, errOut, tt.code, tt.out, tt.errOut)
	}
}

func TestUnknownOutcomeInJSON(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.GetOperation, ordersOperation(api.OperationBackup, api.OperationUnknown))
	code, out, errOut := f.run("operation wait op_1 -o json")
	if code != 1 {
		t.Errorf("exit code = %d, want 1", code)
	}
	checkContains(t, out+errOut, `"state": "unknown"`, `"code":"outcome_unknown"`)
}

func TestBackupReportsOffNodeCopy(t *testing.T) {
	const (
		stored  = "backup bk_1 of database orders (2 KiB) is stored on node web-1 "
		copying = "copying the backup off node web-1"
		pending = "the off-node copy is not finished; check with: beckon backup show bk_1"
	)
	for _, tt := range []struct {
		step        api.BackupStep
		flags       string
		code        int
		out, errOut string
	}{
		{api.BackupStep{State: api.BackupSucceeded}, "", 0, "and off-node\n", lines(copying)},
		{api.BackupStep{State: api.BackupFailed, Error: "no bucket"}, "", 0, "only\n", lines(copying,
			"warning: the off-node copy failed and will be retried: no bucket")},
		{api.BackupStep{State: api.BackupSucceeded}, "--no-wait-copy", 0, "only\n", lines(pending)},
		{api.BackupStep{State: api.BackupPending}, "--timeout 200ms", 8, "only\n", lines(copying, pending,
			"beckon: timed out after 200ms waiting for the off-node copy",
			"hint: the operation continues in the background; check with: beckon backup show bk_1")},
	} {
		f := newFakeServer(t)
		stub(f, api.BackupDatabase, operationResponse(ordersOperation(api.OperationBackup, api.OperationSucceeded)))
		stub(f, api.GetBackup, ordersBackup(&api.BackupStep{State: api.BackupPending}), ordersBackup(&tt.step))
		code, out, errOut := f.run("db backup orders " + tt.flags)
		checkOutput(t, string(tt.step.State)+tt.flags, code, out, errOut, tt.code, stored+tt.out, tt.errOut)

		var result struct {
			api.Operation
			Backup api.Backup
		}
		_, out, _ = f.run("db backup orders -o json " + tt.flags)
		err := json.Unmarshal([]byte(out), &result)
		if err != nil || result.BackupID != "bk_1" || result.Backup.Copy == nil || *result.Backup.Copy != tt.step {
			t.Errorf("JSON output = %s (%v), want the operation and copy %+v", out, err, tt.step)
		}
	}
}

func TestDatabaseAndBackupRequests(t *testing.T) {
	f := newFakeServer(t)
	done := operationResponse(ordersOperation(api.OperationUpdate, api.OperationSucceeded))
	stub(f, api.CreateDatabase, done)
	stub(f, api.UpdateDatabase, done)
	stub(f, api.StartDatabase, done)
	stub(f, api.StopDatabase, done)
	stub(f, api.DeleteDatabase, done)
	stub(f, api.RotateDatabasePassword, done)
	stub(f, api.ImportDatabase, done)
	stub(f, api.VerifyBackup, done)
	stub(f, api.BackupVolume, done)
	stub(f, api.RestoreVolume, done)
	stub(f, api.RunBackupSchedule, done)
	stub(f, api.PutBackupSchedule, api.BackupSchedule{})
	stub(f, api.DeleteBackupSchedule, api.BackupSchedule{})
	stub(f, api.GetBackup, ordersBackup(nil))
	stub(f, api.DeleteBackup, ordersBackup(nil))
	stub(f, api.ListVolumes, volumePage("web-1"))
	for line, want := range map[string]string{
		"db create a --version 15 --storage 1g --label x=y --allow web --password-file -": `POST /api/v1/databases ` +
			`{"name":"a","version":15,"storage_bytes":1073741824,"labels":{"x":"y"},"allowed_apps":["web"],"password":"password"}`,
		"db update a --memory 256m":              `PATCH /api/v1/databases/a {"mem_bytes":268435456}`,
		"db update a --allow=":                   `PATCH /api/v1/databases/a {"allowed_apps":[]}`,
		"db start a":                             `POST /api/v1/databases/a/start`,
		"db stop a":                              `POST /api/v1/databases/a/stop`,
		"db rm a --skip-backup --yes":            `DELETE /api/v1/databases/a?skip_backup=true`,
		"db rotate-password a --password-file -": `POST /api/v1/databases/a/rotate-password {"password":"password"}`,
		"db import a https://h/d --replace":      `POST /api/v1/databases/a/import {"url":"https://h/d","mode":"replace"}`,
		"backup verify bk_1":                     `POST /api/v1/backups/bk_1/verify`,
		"backup rm bk_1 --yes":                   `DELETE /api/v1/backups/bk_1`,
		"volume backup web data --live":          `POST /api/v1/volumes/vol_web-1/backups {"live":true}`,
		"volume restore bk_1 --node n --volume v": `POST /api/v1/volumes/restore ` +
			`{"backup":"bk_1","node":"n","volume":"v"}`,
		"backup schedule set s --cron @daily --volume web/data --verify": `PUT /api/v1/backup-schedules/s ` +
			`{"volume_id":"vol_web-1","cron":"@daily","keep":7,"verify":true}`,
		"backup schedule run s": `POST /api/v1/backup-schedules/s/run`,
		"backup schedule rm s":  `DELETE /api/v1/backup-schedules/s`,
	} {
		code, _, errOut := f.runArgs("password\n", strings.Fields(line)...)
		if got := strings.TrimSuffix(f.lastMutation(), " {}"); code != 0 || got != want {
			t.Errorf("%s: exit %d (%s) after %s, want %s", line, code, errOut, got, want)
		}
	}
}

func TestDatabaseAndBackupUsageErrors(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("BECKON_DATA", "data")
	f := newFakeServer(t)
	stub(f, api.GetBackup, ordersBackup(nil))
	stub(f, api.ListVolumes, volumePage("web-1", "web-2"))
	for line, want := range map[string]string{
		"db create a --storage 10":                  `--storage: invalid size "10"`,
		"db create a --from-backup latest":          "as in orders:latest",
		"db create a --password-file -":             "is empty",
		"db update a":                               "nothing to change",
		"db remove a --skip-backup":                 "add --yes to confirm",
		"db restore a latest --skip-backup":         "add --yes to confirm",
		"volume restore bk_1 --skip-backup":         "add --yes to confirm",
		"backup remove bk_1":                        "add --yes to confirm",
		"db import a missing.sql":                   "no such file",
		"db import a .":                             "is a directory",
		"db export a . --replace":                   "not a regular file",
		"db logs a --tail some":                     "expected a number",
		"volume backup web data":                    "exists on 2 nodes; specify --node",
		"backup schedule set s --cron x":            "exactly one of",
		"backup schedule set s --cron x --volume v": "expected APP/VOLUME",
		"backup":                  "missing command",
		"backup status":           `unknown command "status"`,
		"backup lsit --data data": "write ./lsit",
		"backup schedules list":   `unknown command "schedules"`,
	} {
		if code, _, errOut := f.run(line); code != 2 || !strings.Contains(errOut, want) {
			t.Errorf("%s: exit %d with %q, want 2 with %q", line, code, errOut, want)
		}
	}
	if got := f.lastMutation(); got != "" {
		t.Errorf("sent %s, want no changes", got)
	}
}

func TestCreateFromLatestRestorableBackup(t *testing.T) {
	f := newFakeServer(t)
	lost := api.Backup{ID: "bk_2", Subject: ordersSubject, State: api.BackupSucceeded}
	copied := ordersBackup(&api.BackupStep{State: api.BackupSucceeded})
	copied.OnNode = false
	stub(f, api.ListBackups, api.Page[api.Backup]{Items: []api.Backup{
		{ID: "bk_4", State: api.BackupFailed},
		{ID: "bk_3", State: api.BackupSucceeded, Kind: api.BackupSafety, OnNode: true},
		lost, copied,
	}}, api.Page[api.Backup]{Items: []api.Backup{lost}})
	stub(f, api.CreateDatabase, operationResponse(ordersOperation(api.OperationCreate, api.OperationSucceeded)))
	_, out, errOut := f.run("db create orders --from-backup old:latest")
	checkContains(t, lines(f.requests...), "database=old", `"from_backup":"bk_1"`)
	checkContains(t, out+errOut, "created on node web-1 from backup bk_1",
		"warning: skipping backup bk_2, which was lost with node web-1",
		"using backup bk_1, taken at 2026-11-30 11:00:00 UTC (1h ago)")
	if code, _, errOut := f.run("db create orders --from-backup old:latest"); code != 4 {
		t.Errorf("without a usable backup: exit %d (%s), want 4", code, errOut)
	}
}

func TestShowDatabase(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.GetDatabase, api.Database{
		ID: "db_1", DatabaseSpec: api.CreateDatabaseRequest{Name: "orders"}.Spec(), Node: "web-1", NodeOnline: true,
		State: api.DatabaseRunning, Host: "orders.db.internal", AllowedApps: []string{"admin", "shop"},
		DatabaseUsage: api.DatabaseUsage{UsedBytes: new(int64(11 << 30)), Connections: new(0), ReadOnly: true},
		Backups:       api.BackupSummary{LastBackupAt: ago(time.Hour)}, Warnings: []string{"the copy failed"},
	})
	code, out, errOut := f.run("db show orders")
	checkOutput(t, "db show", code, out, errOut, 0, lines(
		"name:                orders",
		"id:                  db_1",
		"state:               running (read-only)",
		"node:                web-1",
		"postgresql:          17 (image postgres:17)",
		"address:             orders.db.internal:5432",
		"storage:             11 GiB of 10 GiB",
		"memory limit:        512 MiB",
		"connections:         0",
		"linked apps:         none",
		"allowed apps:        admin, shop",
		"last backup:         2026-11-30 11:00:00 UTC (1h ago)",
		"last off-node copy:  never",
		"last verified:       never",
		"warnings:            the copy failed",
	), "")
}

func TestFollowDatabaseLogs(t *testing.T) {
	f := newFakeServer(t)
	stub(f, api.GetDatabaseLogs,
		api.DatabaseLogs{Lines: []api.DatabaseLogLine{{Line: "old"}}, Cursor: 7},
		api.DatabaseLogs{Lines: []api.DatabaseLogLine{{At: serverTime, Line: "new"}}, Cursor: 8},
		api.Errorf(api.NotFound, "database not found"))
	code, out, errOut := f.run("db logs orders --tail 0 --follow")
	checkOutput(t, "db logs", code, out, errOut, 4, "2026-11-30 12:00:00 UTC new\n", "beckon: database not found\n")
	checkContains(t, f.lastRequest(), "after=8", "tail=5000")
}

func TestImportReportsFailingLine(t *testing.T) {
	f := newFakeServer(t)
	op := ordersOperation(api.OperationImport, api.OperationFailed)
	op.Error, op.Import = "ERROR: syntax error", &api.ImportSummary{ErrorLine: 42}
	stub(f, api.ImportDatabase, operationResponse(op))
	code, out, errOut := f.run("db import orders https://example.com/dump")
	checkOutput(t, "db import", code, out, errOut, 1, "",
		"beckon: import into database orders failed: line 42: ERROR: syntax error\n")
}

func TestExportWritesOnlyVerifiedFiles(t *testing.T) {
	f, dir := newFakeServer(t), t.TempDir()
	op := ordersOperation(api.OperationExport, api.OperationSucceeded)
	op.TransferID = "xfr_1"
	sum := sha256.Sum256([]byte("dump"))
	stub(f, api.ExportDatabase, operationResponse(op))
	stub(f, api.GetTransfer, api.Transfer{
		ID: "xfr_1", SizeBytes: 4, Complete: true, SHA256: hex.EncodeToString(sum[:]),
	})
	var downloads atomic.Int32
	f.mux.HandleFunc("GET "+api.GetTransferContent.Path, func(w http.ResponseWriter, r *http.Request) {
		content := "dump"
		if downloads.Add(1) > 2 {
			content = "junk"
		}
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("ETag", api.FileETag(hex.EncodeToString(sum[:])))
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(content))
	})
	path := filepath.Join(dir, "orders.dump")
	if code, out, errOut := f.run("db export orders -"); code != 0 || out != "dump" {
		t.Errorf("export to stdout: exit %d with %q (%s), want only the dump", code, out, errOut)
	}
	for _, step := range []struct {
		name, flags string
		code        int
	}{{"new file", "", 0}, {"existing file", "", 2}, {"corrupt download", "--replace", 1}} {
		code, _, errOut := f.run("db export orders " + path + " " + step.flags)
		data, _ := os.ReadFile(path)
		entries, _ := os.ReadDir(dir)
		if code != step.code || string(data) != "dump" || len(entries) != 1 {
			t.Fatalf("%s: exit %d (%s) left %q in %v, want exit %d and only the valid dump",
				step.name, code, errOut, data, entries, step.code)
		}
	}
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
		t.Errorf("Stat() = %v, %v, want mode 0600", info, err)
	}
}

func TestCompletesDatabasesAndBackups(t *testing.T) {
	f := newFakeServer(t)
	orders := api.Database{DatabaseSpec: api.DatabaseSpec{Name: "orders"}}
	stub(f, api.ListDatabases, api.Page[api.Database]{Items: []api.Database{orders}})
	stub(f, api.ListBackups, api.Page[api.Backup]{Items: []api.Backup{ordersBackup(nil)}})
	for line, want := range map[string]string{
		"db restore ": "orders\n", "db restore orders ": "bk_1\nlatest\n", "backup show ": "bk_1\n",
		"backup ./": ":files\n",
	} {
		args := append([]string{"__complete", "--url", f.URL, "--token", "bkn_op_x"}, strings.Split(line, " ")...)
		code, out, errOut := runCLI(args...)
		checkOutput(t, line, code, out, errOut, 0, want, "")
	}
}

func TestDatabaseLimitErrorNamesFlag(t *testing.T) {
	_, _, errOut := newFakeServer(t).run("db create orders --memory 1m")
	checkContains(t, errOut, "--memory: must be 128 MiB")
}
