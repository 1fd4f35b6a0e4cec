package database_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/operation"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func TestReportUpdatesStateAndUsage(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		full := f.status(api.DatabaseRunning)
		full.Message = "storage is full"
		full.DatabaseUsage = api.DatabaseUsage{UsedBytes: new(int64(500)), Connections: new(3), ReadOnly: true}
		f.report(full)
		f.report(full)
		equal(t, "usage", f.get().DatabaseUsage, full.DatabaseUsage)
		equal(t, "message", f.get().Message, full.Message)
		f.report(f.status(api.DatabaseRunning))
		f.report(f.status(api.DatabaseFailed))
		equal(t, "state", f.get().State, api.DatabaseStopped)
		equal(t, "usage", f.get().DatabaseUsage, api.DatabaseUsage{UsedBytes: full.UsedBytes})
		f.report(f.status(api.DatabaseRunning))
		equal(t, "events", f.EventKinds(t, f.id),
			[]string{"database_storage_full", "database_writable", "database_stopped", "database_running"})

		f.advanceClock(time.Hour)
		contains(t, "warnings", f.get().Warnings, "stopped reporting")
	})
}

func TestReportDoesNotOverrideOperations(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.finish(f.stop(), succeeded)
		f.report(f.status(api.DatabaseRunning))
		equal(t, "state after a delayed report", f.get().State, api.DatabaseStopped)
		f.advanceClock(api.DatabaseReportInterval)
		f.report(f.status(api.DatabaseRunning))
		equal(t, "state after the next report", f.get().State, api.DatabaseRunning)

		f.check(f.Store.Update(f.ctx, func(tx *store.Tx) error {
			_, err := operation.Create(tx, api.Operation{
				Kind: api.OperationRestore, Subject: api.Subject{DatabaseID: f.id},
			})
			return err
		}))
		f.report(f.status(api.DatabaseRunning))
		equal(t, "state during a restore", f.get().State, api.DatabaseRestoring)
		f.remove(true).wantError(t, api.InvalidState, "is restoring")
	})
}

func TestReportOfAnotherNodesDatabaseIsRejected(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		other := f.JoinDatabaseNode(t, "db-2")
		own := api.DatabaseStatus{
			DatabaseID: other.CreateDatabase(t, "users").ID, State: api.DatabaseRunning, Message: "x",
		}
		for name, report := range map[string]api.DatabaseReport{
			"status": {Databases: []api.DatabaseStatus{own, f.status(api.DatabaseStopped)}},
			"logs":   {Databases: []api.DatabaseStatus{own}, Logs: []api.DatabaseLog{{DatabaseID: f.id}}},
		} {
			servertest.WantCode(t, name, other.ReportDatabases(t, report), api.NotOwner)
		}
		equal(t, "state", f.get().State, api.DatabaseRunning)
		equal(t, "message of the node's own database", f.Database(t, "users").Message, "")
	})
}

// reportLogLines reports one log line for each number from first to last. Each line is
// its number followed by suffix.
func (f *fixture) reportLogLines(first, last int, suffix string) {
	f.t.Helper()
	log := api.DatabaseLog{DatabaseID: f.id}
	for i := first; i <= last; i++ {
		log.Lines = append(log.Lines, api.DatabaseLogLine{At: time.Unix(int64(i), 5), Line: fmt.Sprint(i, suffix)})
	}
	f.check(f.ReportDatabases(f.t, api.DatabaseReport{Logs: []api.DatabaseLog{log}}))
}

func (f *fixture) logs(tail int, after int64) (lines []string, cursor int64) {
	f.t.Helper()
	req := api.DatabaseLogsRequest{DatabaseRequest: api.DatabaseRequest{Database: "orders"}, Tail: tail, After: after}
	res := try(f.Databases.Logs(f.ctx, req)).must(f.t)
	for _, l := range res.Lines {
		lines = append(lines, l.Line)
	}
	return lines, res.Cursor
}

func TestLogs(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.reportLogLines(1, 3, "\x00")
		f.reportLogLines(2, 4, "\x00")
		lines, _ := f.logs(0, 0)
		equal(t, "lines after overlapping reports", lines, []string{"1", "2", "3", "4"})
		lines, cursor := f.logs(2, 0)
		equal(t, "tail", lines, []string{"3", "4"})

		f.advanceClock(api.DatabaseLogRetention)
		f.check(f.Databases.PruneLogs(f.ctx))
		equal(t, "lines at the end of the retention", f.Count(t, `FROM database_logs`), 4)
		f.advanceClock(time.Second)
		f.check(f.Databases.PruneLogs(f.ctx))
		equal(t, "lines after the retention", f.Count(t, `FROM database_logs`), 0)

		f.reportLogLines(5, 7, "")
		lines, _ = f.logs(2, cursor)
		equal(t, "lines after the cursor", lines, []string{"5", "6"})
	})
}

func TestConcurrentReportsStoreLinesOnce(t *testing.T) {
	a, b := servertest.Pair(t)
	node := a.JoinDatabaseNode(t, "db-1")
	log := api.DatabaseLog{DatabaseID: node.CreateDatabase(t, "orders").ID}
	var want []string
	for i := range 100 {
		want = append(want, fmt.Sprint(i))
		log.Lines = append(log.Lines, api.DatabaseLogLine{At: time.Unix(int64(i), 0), Line: want[i]})
	}
	var wg sync.WaitGroup
	for _, server := range []*servertest.Fleet{a, b, a, b} {
		wg.Go(func() {
			report := api.DatabaseReport{Logs: []api.DatabaseLog{log}}
			if err := node.WithServer(server).ReportDatabases(t, report); err != nil {
				t.Errorf("Report() = %v, want nil", err)
			}
		})
	}
	wg.Wait()
	lines, _ := (&fixture{Agent: node.WithServer(b), t: t, ctx: servertest.Admin(t)}).logs(0, 0)
	equal(t, "lines", lines, want)
}

func TestLogLimits(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.Exec(t, `
			WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 4999)
			INSERT INTO database_logs (database_id, seq, at_ns, received_at, line) SELECT $1, i, i, i, $2 FROM n`,
			f.id, strings.Repeat("x", 300))
		f.reportLogLines(1, 3, "")
		equal(t, "stored lines", f.Count(t, `FROM database_logs`), 5000)
		equal(t, "oldest lines", f.Count(t, `FROM database_logs WHERE seq <= 2`), 0)
		lines, _ := f.logs(5000, 0)
		if size := len(strings.Join(lines, "")); size > api.MaxBody || lines[len(lines)-1] != "3" {
			t.Errorf("got %d bytes ending with %q, want the newest lines that fit in a response",
				size, lines[len(lines)-1])
		}
	})
}

func unknownDatabase(id, name string) api.DatabaseStatus {
	return api.DatabaseStatus{
		DatabaseID: id, State: api.DatabaseRunning, ProvisionedBy: "cmd_lost",
		Spec: new(api.CreateDatabaseRequest{Name: name, Version: 15}.Spec()),
	}
}

// reportApps posts the node's first app report after a restore.
func (f *fixture) reportApps(r api.Report) {
	f.t.Helper()
	try(f.Apps.Report(f.Context(f.ctx), r)).must(f.t)
}

func runningDeployment(deploymentID string) api.DeploymentReport {
	return api.DeploymentReport{
		DeploymentID: deploymentID, State: api.DeploymentRunning,
		Instances: []api.Instance{{Service: "shop", Replica: 1, State: api.InstanceRunning}},
	}
}

func TestRestoredServerAdoptsDatabases(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		found := []api.DatabaseStatus{
			unknownDatabase(f.unrecordedID("users"), "users"), unknownDatabase(f.unrecordedID("orders"), "orders"),
		}
		f.report(found...)
		equal(t, "databases on a server that was never restored", f.Count(t, `FROM databases`), 1)

		f.restoreServer()
		f.report(found...)
		users := f.Database(t, "users")
		equal(t, "state", users.State, api.DatabaseRunning)
		equal(t, "version", users.Version, 15)
		equal(t, "allowed apps", users.AllowedApps, []string{})
		contains(t, "warnings", f.get().Warnings, "another database with this name")
		diff := try(f.Controller.ListDifferences(f.ctx, api.ListDifferencesRequest{})).must(t)
		contains(t, "differences", diff, `"database":"orders","action":"blocked"`)
		contains(t, "differences", diff, `"database":"users","action":"update"`)

		f.finish(f.remove(true), succeeded)
		f.report(found...)
		equal(t, "database with the name", f.get().ID, found[1].DatabaseID)
	})
}

func TestNodeCannotInventDatabases(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		attacker := f.JoinDatabaseNode(t, "attacker")
		f.restoreServer()
		report := func(id, name string) {
			f.check(attacker.ReportDatabases(t, api.DatabaseReport{
				Databases: []api.DatabaseStatus{unknownDatabase(id, name)},
				Backups: []api.LocalBackup{{
					BackupID: "bk_" + name, Version: 15, SizeBytes: 1, SHA256: strings.Repeat("0", 64),
					Subject:   api.Subject{Type: api.SubjectDatabase, DatabaseID: id, Database: name},
					CreatedAt: f.Clock.Now(),
				}},
			}))
		}
		own := f.unrecordedID("own")
		for _, id := range []string{"db_1", own} {
			report(id, "users")
			report(id, "orders")
		}
		equal(t, "databases", f.Count(t, `FROM databases`), 1)
		equal(t, "backups", f.Count(t, `FROM backups`), 0)
		equal(t, "warnings", f.get().Warnings, nil)

		report(own, "own")
		equal(t, "backups of an authentic database", f.Count(t, `FROM backups`), 1)
	})
}

// A node still knows the IDs of databases that were removed from it, and those IDs pass
// the server's authenticity check. A restored server therefore adopts only databases that
// were created between its backup and the restore.
func TestNodeCannotReclaimRemovedDatabase(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		removed := unknownDatabase(f.unrecordedID("users"), "users")
		f.restoreServer()
		// adopted simulates a restore restoreDay days after the database was created, from a
		// backup that is backupAgeDays old. It returns the number of databases adopted.
		adopted := func(restoreDay, backupAgeDays int) int {
			at := store.IDTime(removed.DatabaseID).AddDate(0, 0, restoreDay).UnixMilli()
			f.Exec(t, `UPDATE timelines SET id = $1, snapshot_at = started_at - $2`,
				fmt.Sprintf("tml_%08x-%04x-7000-8000-000000000000", at>>16, at&0xffff), backupAgeDays*24*3600*1000)
			f.report(removed)
			return f.Count(t, `FROM databases WHERE name = 'users'`)
		}
		equal(t, "databases created before the backup", adopted(10, 5), 0)
		equal(t, "databases created after the restore", adopted(-2, 5), 0)
		equal(t, "databases created in between", adopted(10, 15), 1)
	})
}

func TestNodeCannotInventVolumeBackups(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deployShop("orders")
		report := api.DatabaseReport{Backups: []api.LocalBackup{{
			BackupID: "bk_1", SizeBytes: 1, SHA256: strings.Repeat("0", 64), CreatedAt: f.Clock.Now(),
			Subject: api.Subject{Type: api.SubjectVolume, App: "shop", Volume: "data"},
		}}}
		f.check(f.JoinDatabaseNode(t, "attacker").ReportDatabases(t, report))
		equal(t, "backups from another node", f.Count(t, `FROM backups`), 0)
		f.check(f.ReportDatabases(t, report))
		equal(t, "backups from the app's node", f.Count(t, `FROM backups`), 1)
	})
}

func TestRestoredServerRepairsPassword(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		d, oldPassword := f.deployShop("orders"), f.password
		f.restoreServer()
		newer := unknownDatabase(f.id, "orders")
		newer.Spec.StorageBytes = 99 << 30
		f.report(newer)
		f.reportApps(api.Report{Deployments: []api.DeploymentReport{runningDeployment(d.ID)}})
		f.reconcile()
		equal(t, "limit", f.get().StorageBytes, 99<<30)
		f.deploy("shop", linkedApp("orders")).wantError(t, api.InvalidState, "beckon db start orders")

		f.resumeFleet()
		f.provision(f.reconcile("db.provision")[0].ID)
		if f.password == oldPassword {
			t.Error("the password from the backup was applied again")
		}
		equal(t, "password of the app",
			f.runDeploy(f.reconcile("deploy")[0].ID, api.InstanceRunning)[0].Password, f.password)
		f.reconcile()
		equal(t, "warnings", f.get().Warnings, nil)
	})
}

// A restored server does not change a database's password while a linked app is an
// orphan (a deployment that the server has no record of), because it could not give the
// new password to that app.
func TestPasswordRepairDoesNotCutOffOrphans(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		d := f.deploy("shop", linkedApp("orders")).must(t).Items[0]
		orphan := api.UnexpectedDeployment{
			DeploymentReport: runningDeployment(d.ID), AppID: d.AppID, App: "shop", Revision: 1,
			RecoveryData: f.AckSecrets(t, d.CommandID).RecoveryData,
		}
		for _, table := range []string{"rollout_nodes", "rollouts", "deployments", "commands"} {
			f.Exec(t, `DELETE FROM `+table)
		}
		f.restoreServer()
		f.report(unknownDatabase(f.id, "orders"))
		f.resumeFleet()
		f.reconcile() // the node has not reported its apps
		f.reportApps(api.Report{UnexpectedDeployments: []api.UnexpectedDeployment{orphan}})
		f.reconcile()
		contains(t, "warnings", f.get().Warnings, "app shop is an orphan")

		try(f.Apps.Adopt(f.ctx, api.AdoptOrphanRequest{ID: d.ID})).must(t)
		f.provision(f.reconcile("db.provision")[0].ID)
		f.reconcile("deploy")
	})
}

func TestRolledBackNodeGetsCurrentPassword(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		snapshot := f.status(api.DatabaseRunning)
		f.provision(f.rotate().must(t).CommandID)
		f.reconcile()
		want := f.password
		f.advanceClock(time.Minute)
		f.report(snapshot)
		f.provision(f.reconcile("db.provision")[0].ID)
		equal(t, "password", f.password, want)
	})
}
