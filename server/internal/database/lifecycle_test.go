package database_test

import (
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/wiring"
)

func TestCreate(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.Reconfigure(func(c *wiring.Config) { c.PostgresImage = "mirror.test/pg:{version}-slim" })
		f.OfferDatabases(t)
		second := f.JoinDatabaseNode(t, "db-2")
		const password = "p@ss:w/rd #?%"
		op := try(f.QueueDatabase(t, api.CreateDatabaseRequest{
			Name: "users", Version: 15, Password: password,
		})).must(t)
		equal(t, "node with the fewest databases", op.Subject.Node, "db-2")
		equal(t, "operation state", op.State, api.OperationPending)
		d := f.Database(t, "users")
		equal(t, "state", d.State, api.DatabaseCreating)
		equal(t, "image", d.Image, "mirror.test/pg:15-slim")

		equal(t, "credentials", second.AckSecrets(t, op.CommandID).Databases,
			[]api.DatabaseCredential{{DatabaseID: d.ID, Name: "users", Password: password}})
		equal(t, "operation state after the ack", f.Operation(t, op.ID).State, api.OperationRunning)
		try(second.Result(t, op.CommandID, succeeded)).must(t)
		equal(t, "operation state", f.Operation(t, op.ID).State, api.OperationSucceeded)
		equal(t, "state", f.Database(t, d.ID).State, api.DatabaseRunning)
		equal(t, "payloads with the password", f.Count(t, `FROM commands WHERE payload LIKE '%p@ss%'`), 0)

		try(f.QueueDatabase(t, api.CreateDatabaseRequest{Name: "users"})).wantError(t, api.NameTaken, "already exists")
	})
}

func TestCreateErrorExplainsWhyNodesAreIneligible(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.JoinDatabaseNode(t, "stale")
		f.advanceClock(time.Hour)
		f.UpdateNode(t, api.UpdateNodeRequest{Node: "db-1", Availability: api.Cordoned})
		f.Join(t, "old").Heartbeat(t, api.HeartbeatRequest{Hello: &api.Hello{}})
		f.Join(t, "open").Heartbeat(t, api.HeartbeatRequest{Health: &api.Health{
			Features: []string{api.FeatureManagedDatabases}, IsolationError: "nft is missing",
		}})
		res := try(f.QueueDatabase(t, api.CreateDatabaseRequest{Name: "users"}))
		for _, reason := range []string{
			"db-1: cordoned",
			"stale: has no current health report",
			"old: the agent does not support managed-databases",
			"open: does not offer managed databases (nft is missing)",
		} {
			res.wantError(t, api.NoEligibleNode, reason)
		}
		try(f.QueueDatabase(t, api.CreateDatabaseRequest{Name: "users", Node: "old"})).
			wantError(t, api.NoEligibleNode, "upgrade the agent")
		try(f.QueueDatabase(t, api.CreateDatabaseRequest{Name: "users", Labels: api.Labels{"disk": "ssd"}})).
			wantError(t, api.NoEligibleNode, "does not have the label disk=ssd")
		equal(t, "databases", f.Count(t, `FROM databases`), 1)
	})
}

func TestFailedStartMarksDatabaseFailedOnlyIfItNeverRan(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		op := try(f.QueueDatabase(t, api.CreateDatabaseRequest{Name: "users"})).must(t)
		f.Run(t, op.CommandID, failed)
		equal(t, "operation error", f.Operation(t, op.ID).Error, failed.Error)
		equal(t, "state of a database that never ran", f.Database(t, "users").State, api.DatabaseFailed)
		retry := try(f.Databases.Start(f.ctx, api.DatabaseActionRequest{Database: "users"})).must(t)
		if payload := string(f.CommandStatus(t, retry.CommandID).Payload); strings.Contains(payload, "require_data") {
			t.Errorf("payload of the retry = %s, want it to create the data", payload)
		}

		f.finish(f.stop(), succeeded)
		start := f.start()
		equal(t, "state", f.get().State, api.DatabaseStarting)
		contains(t, "payload", f.CommandStatus(t, start.must(t).CommandID).Payload, `"require_data":true`)
		f.stop().wantError(t, api.InvalidState, "beckon command cancel "+start.value.CommandID)
		f.finish(start, failed)
		equal(t, "state after a failed start", f.get().State, api.DatabaseStopped)
		f.report(f.status(api.DatabaseFailed))
		equal(t, "state after a report", f.get().State, api.DatabaseStopped)
		equal(t, "message", f.get().Message, failed.Error)
	})
}

func TestLateResultResolvesUnknownOperation(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		op := f.remove(true).must(t)
		f.check(f.Ack(t, op.CommandID))
		try(f.Commands.Abandon(f.ctx, api.AbandonCommandRequest{ID: op.CommandID, Reason: "slow"})).must(t)
		equal(t, "operation state", f.Operation(t, op.ID).State, api.OperationUnknown)
		equal(t, "state", f.get().State, api.DatabaseRunning)
		try(f.Result(t, op.CommandID, succeeded)).must(t)
		equal(t, "operation state", f.Operation(t, op.ID).State, api.OperationSucceeded)
		equal(t, "state", f.get().State, api.DatabaseRemoved)
	})
}

func TestUpdateLimits(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		update := func(size int64) outcome[api.OperationResponse] {
			return try(f.Databases.Update(f.ctx, api.UpdateDatabaseRequest{
				DatabaseActionRequest: orders, StorageBytes: &size,
			}))
		}
		f.finish(update(1<<30), failed)
		equal(t, "limit after a failure", f.get().StorageBytes, api.DefaultDatabaseStorageBytes)
		equal(t, "state", f.get().State, api.DatabaseRunning)
		f.finish(update(2<<30), succeeded)
		equal(t, "limit", f.get().StorageBytes, 2<<30)

		f.finish(f.stop(), succeeded)
		equal(t, "operation state", update(3<<30).must(t).State, api.OperationSucceeded)
		f.reconcile()
		contains(t, "payload", f.CommandStatus(t, f.start().must(t).CommandID).Payload, `"storage_bytes":3221225472`)
	})
}

// removeWithBackup removes the database and reports its final backup.
func (f *fixture) removeWithBackup() {
	f.t.Helper()
	started := f.remove(false)
	op := f.finish(started, servertest.Succeeded(f.t, api.BackupResult{Backup: &api.LocalBackup{
		BackupID: started.value.BackupID, Subject: started.value.Subject, Version: api.MaxPostgresVersion,
		SizeBytes: 1, SHA256: strings.Repeat("a", 64), CreatedAt: f.Clock.Now(),
	}}))
	equal(f.t, "operation state", op.State, api.OperationSucceeded)
}

func (f *fixture) countBackups() int {
	return f.Count(f.t, `FROM backups WHERE state = 'succeeded' AND deleted_at = 0`)
}

func TestRemoveAndPurge(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		equal(t, "operation state", f.finish(f.remove(false), failed).State, api.OperationFailed)
		equal(t, "state after a failed final backup", f.get().State, api.DatabaseRunning)
		contains(t, "warnings", f.get().Warnings, failed.Error)

		f.advanceClock(time.Second)
		f.removeWithBackup()
		try(f.Enroll.DeleteNode(f.ctx, api.DeleteNodeRequest{Node: "db-1"})).
			wantError(t, api.NodeInUse, "not been copied")
		equal(t, "purge time", *f.get().PurgeAt, f.Clock.Now().Add(7*24*time.Hour))
		equal(t, "stored passwords", f.Count(t, `FROM vault WHERE id LIKE 'database/%'`), 0)
		f.report(f.status(api.DatabaseRunning))
		equal(t, "state after a late report", f.get().State, api.DatabaseRemoved)
		f.start().wantError(t, api.InvalidState, "--from-backup")
		successor := f.CreateDatabase(t, "orders")

		f.advanceClock(api.DatabasePurgeDelay - time.Second)
		f.reconcile()
		equal(t, "backups before the purge", f.countBackups(), 1)
		f.advanceClock(time.Second)
		f.Run(t, f.reconcile("db.purge")[0].ID, failed)
		f.reconcile()
		f.advanceClock(5 * time.Minute)
		purge := f.reconcile("db.purge")[0]
		contains(t, "payload", purge.Payload, f.id)
		f.Run(t, purge.ID, succeeded)
		equal(t, "backups", f.countBackups(), 0)
		try(f.Databases.Get(f.ctx, api.DatabaseRequest{Database: f.id})).wantError(t, api.NotFound, "")
		equal(t, "database with the name", f.get().ID, successor.ID)
		equal(t, "events", f.EventKinds(t, f.id), []string{"database_removed", "database_purged"})
	})
}

func TestPurgeWaitsForFleetResume(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.removeWithBackup()
		f.restoreServer()
		f.advanceClock(api.DatabasePurgeDelay)
		f.revoke()
		f.reconcile()
		equal(t, "backups during the pause", f.countBackups(), 1)
		f.resumeFleet()
		f.reconcile()
		equal(t, "backups", f.countBackups(), 0)
		equal(t, "databases", f.Count(t, `FROM databases`), 0)
	})
}

func TestDatabaseBlocksNodeRemovalUnlessForced(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		drain := f.UpdateNode(t, api.UpdateNodeRequest{Node: "db-1", Availability: api.Draining})
		contains(t, "drain", drain.Apps, `"database":"orders","action":"blocked"`)
		try(f.Enroll.DeleteNode(f.ctx, api.DeleteNodeRequest{Node: "db-1"})).wantError(t, api.NodeInUse, "orders")
		try(f.Enroll.Leave(f.Context(f.ctx), api.LeaveRequest{})).wantError(t, api.WorkloadsRunning, "orders")

		stop := f.stop().must(t)
		try(f.Enroll.DeleteNode(f.ctx, api.DeleteNodeRequest{Node: "db-1", Force: true})).must(t)
		equal(t, "operation state", f.Operation(t, stop.ID).State, api.OperationFailed)
		f.Clock.Advance(api.TombstoneTTL + api.DatabasePurgeDelay)
		f.check(f.Enroll.Purge(f.ctx))
		f.reconcile()
		equal(t, "nodes", f.Count(t, `FROM nodes`), 0)
		equal(t, "state", f.get().State, api.DatabaseLost)
		equal(t, "node", f.get().Node, "db-1")
		equal(t, "events", f.EventKinds(t, f.id), []string{"database_lost"})

		replacement := f.JoinDatabaseNode(t, "db-2")
		try(f.QueueDatabase(t, api.CreateDatabaseRequest{Name: "orders"})).
			wantError(t, api.NameTaken, "db remove orders")
		op := f.remove(false).must(t)
		equal(t, "operation state", op.State, api.OperationSucceeded)
		contains(t, "warnings", op.Warnings, "no final backup")
		equal(t, "node", replacement.CreateDatabase(t, "orders").Node, "db-2")
	})
}

func TestListPaginatesDatabasesWithSameName(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.finish(f.remove(true), succeeded)
		want := []string{f.id, f.CreateDatabase(t, "orders").ID, f.CreateDatabase(t, "users").ID}
		var got []string
		for req := (api.ListDatabasesRequest{PageRequest: api.PageRequest{Limit: 1}, All: true}); ; {
			page := try(f.Databases.List(f.ctx, req)).must(t)
			if got, req.After = append(got, page.Items[0].ID), page.Next; page.Next == "" {
				break
			}
		}
		equal(t, "all databases", got, want)
		equal(t, "current databases", len(try(f.Databases.List(f.ctx, api.ListDatabasesRequest{})).must(t).Items), 2)
	})
}

func TestUpdateSendsLimitsToCrashedDatabase(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.report(f.status(api.DatabaseFailed))
		req := api.UpdateDatabaseRequest{DatabaseActionRequest: orders, MemBytes: new(int64(1 << 30))}
		try(f.Databases.Update(f.ctx, req)).must(t)
		contains(t, "payload", f.reconcile("db.provision")[0].Payload, `"mem_bytes":1073741824`)
	})
}

// A server that is restored from a backup taken during the creation of a database does
// not know that the database has run. Removing it must still request a final backup.
func TestRestoredServerTakesFinalBackup(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.Exec(t, `UPDATE databases SET awaiting_restore = TRUE, has_run = FALSE, running = FALSE`)
		f.restoreServer()
		contains(t, "payload", f.CommandStatus(t, f.remove(false).must(t).CommandID).Payload, "final_backup_id")
	})
}

func TestReportShowsThatDatabaseHasRun(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.Exec(t, `UPDATE databases SET has_run = FALSE, running = FALSE`) // the result was lost
		f.report(f.status(api.DatabaseStopped))
		equal(t, "state", f.get().State, api.DatabaseStopped)
	})
}

func TestRemoveOmitsBackupIDIfNoBackupWasTaken(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		op := f.finish(f.remove(false), succeeded)
		equal(t, "operation state", op.State, api.OperationSucceeded)
		equal(t, "final backup", op.BackupID, "")
	})
}

func TestRevokingNodeClearsNameConflict(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		other := f.JoinDatabaseNode(t, "db-2")
		f.restoreServer()
		status := api.DatabaseStatus{
			DatabaseID: f.unrecordedID("orders"), State: api.DatabaseRunning, Spec: new(f.get().DatabaseSpec),
		}
		f.check(other.ReportDatabases(t, api.DatabaseReport{Databases: []api.DatabaseStatus{status}}))
		contains(t, "warnings", f.get().Warnings, "remove this one")
		try(f.Enroll.Revoke(f.ctx, api.RevokeNodeRequest{Node: other.ID})).must(t)
		equal(t, "warnings", f.get().Warnings, nil)
	})
}

func TestProvisionUsesRegistryLoginOfConfiguredImage(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		for _, host := range []string{"docker.io", "other.test"} {
			try(f.Images.PutLogin(f.ctx, api.PutRegistryLoginRequest{
				Host: host, Username: "ci", Password: "secret",
			})).must(t)
		}
		start := func() []api.RegistryCredential {
			id := f.start().must(t).CommandID
			logins := f.AckSecrets(t, id).Registries
			try(f.Result(t, id, succeeded)).must(t)
			return logins
		}
		equal(t, "logins", start(), []api.RegistryCredential{{Host: "docker.io", Username: "ci", Password: "secret"}})
		f.Exec(t, `UPDATE databases SET image = 'other.test/pg:17'`)
		equal(t, "logins for an image that the node chose", start(), nil)
	})
}
