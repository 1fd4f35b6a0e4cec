package console_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/fakedb"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

var orders = api.DatabaseActionRequest{Database: "orders"}

func createDatabase(sim *simfleet.Fleet, name string) {
	simfleet.Must(sim, api.CreateDatabase, api.CreateDatabaseRequest{Name: name, Node: "web-1"})
	waitForAgents()
}

// doAndWait is like do, but waits for the operation to finish and returns the
// page that the action redirects to.
func (a *actionTester) doAndWait(page, action string, fields ...string) response {
	a.t.Helper()
	var result struct{ Location string }
	a.do(page, action, fields...).decode(&result)
	time.Sleep(3 * time.Second)
	return a.admin.get(result.Location)
}

// upload sends a file as the console's JavaScript does, and returns its transfer ID.
func (u user) upload(content string) string {
	u.t.Helper()
	var transfer api.Transfer
	u.sendBody(http.MethodPost, "/transfers", "{}", "Content-Type", "application/json").decode(&transfer)
	u.sendBody(http.MethodPut, "/transfers/"+transfer.ID+"/content?offset=0&complete=true", content,
		"Content-Type", "application/octet-stream").expect(http.StatusOK, "")
	return transfer.ID
}

func (a *actionTester) testDatabases() {
	const db, ok = "/databases/orders", http.StatusOK
	a.expectText("/databases", "No databases yet")
	a.doAndWait("/databases", "database/create",
		"name=orders", "version=15", "storage=1.5g", "memory=256 MiB", "node=web-1", "password=s3cret-one").
		expect(ok, "orders Running PostgreSQL 15 on web-1").expect(ok, "of 1.5 GiB Connections 3 Memory limit 256 MiB")
	a.doAndWait(db, "database/limits", "storage=1g").expect(ok, "orders Read-only").expect(ok, "Memory limit 256 MiB")
	a.expectText("/", "Database orders: read-only")
	a.doAndWait(db, "database/limits", "storage=2g").expect(ok, "orders Running")
	a.doAndWait(db, "database/stop").expect(ok, "orders Stopped")
	a.doAndWait(db, "database/start").expect(ok, "orders Running")
	a.doAndWait(db, "database/rotate-password", "password=s3cret-two").expect(ok, "Rotate password of orders Succeeded")
	a.do(db, "database/access", "apps=shop, blog")
	a.expectText(db, "Allowed blog, shop")
	a.do(db, "database/access", "apps=")
	a.expectText(db, "Allowed None")
	a.expectText(db, "No backup has an off-node copy")
	waitForAgents()
	a.expectText(db+"/logs", "ready to accept connections")

	a.doAndWait(db, "database/import-file", "transfer_id="+a.admin.upload("-- first")).expect(ok, "orders Succeeded")
	a.doAndWait(db, "database/backup").expect(ok, "Backup of orders Succeeded")
	backup := a.firstLink(db+"/backups", "/backups/")
	a.doAndWait(backup, "backup/verify").expect(ok, "Verify orders Succeeded")
	a.admin.get(backup).expect(ok, "Off-node copy Succeeded").expect(ok, "Verification Succeeded")
	failed := a.doAndWait(db, "database/import-url", "url="+fakedb.InvalidDumpURL+"?s3cret", "replace=true").
		expect(ok, "Import into orders Failed").expect(ok, "failed at line 2 of the dump")
	if strings.Contains(failed.body, "s3cret") {
		a.t.Errorf("the operation's page shows the import URL: %s", textOf(failed.doc))
	}
	a.doAndWait(db, "database/import-file", "transfer_id="+a.admin.upload("-- second"), "replace=true")
	a.expectExport(db, "-- second")
	a.expectExport(backup, "-- first")
	a.doAndWait(backup, "database/restore").expect(ok, "Restore orders Succeeded").expect(ok, "Safety backup")
	a.expectExport(db, "-- first")

	a.do(db+"/backups", "schedule/create", "name=nightly", "zone=Asia/Tokyo", "keep=3", "local=true")
	a.do(db+"/backups", "schedule/edit", "cron=0 4 * * *")
	want := api.BackupPolicy{Cron: "0 4 * * *", TimeZone: "Asia/Tokyo", Keep: 3, Verify: true, LocalOnly: true}
	got := simfleet.Must(a.sim, api.ListBackupSchedules, api.ListBackupsRequest{}).Items[0]
	if got.BackupPolicy != want {
		a.t.Errorf("policy after editing = %+v, want %+v", got.BackupPolicy, want)
	}
	a.doAndWait(db+"/backups", "schedule/run").expect(ok, "Backup of orders Succeeded")
	a.admin.get("/backups").expect(ok, "Scheduled: nightly").expect(ok, "Not copied").expect(ok, "Copied Verified")
	a.do("/backups/schedules", "schedule/remove")
	a.do(backup, "backup/remove")
	a.admin.get(backup).expect(http.StatusNotFound, "")

	a.doAndWait(db, "database/remove").expect(ok, "orders Removed").expect(ok, "its backups will be deleted in 6 days")
	a.doAndWait(db, "database/create-from-backup", "node=web-2").expect(ok, "orders Running PostgreSQL 15 on web-2")
	a.expectExport(db, "-- first")
	a.doAndWait(db, "database/remove", "skip_backup=true").expect(ok, "orders Removed")
}

// expectExport exports from a database's or a backup's page and checks the download.
func (a *actionTester) expectExport(page, want string) {
	a.t.Helper()
	link := a.doAndWait(page, "database/export").expect(http.StatusOK, "Download").attributes("href", "/transfers/")[0]
	if got := a.admin.get(link).expect(http.StatusOK, "").body; got != want {
		a.t.Errorf("export from %s = %q, want %q", page, got, want)
	}
	a.admin.send(http.MethodGet, link, nil, "Range", "bytes=3-").expect(http.StatusPartialContent, want[3:])
}

func (a *actionTester) testVolumeBackups() {
	const ok = http.StatusOK
	a.do("/deploy", "app/deploy", "app=notes", "node=web-1", "compose="+shopCompose)
	waitForAgents()
	volume := a.firstLink("/volumes?app=notes", "/volumes/")
	a.doAndWait(volume, "volume/backup").expect(ok, "Backup of notes/data Succeeded")
	backup := a.firstLink(volume, "/backups/")
	a.doAndWait(volume, "volume/restore", "backup="+strings.TrimPrefix(backup, "/backups/")).
		expect(ok, "Restore notes/data Succeeded Volume on web-1")
	a.doAndWait(backup, "volume/restore", "node=web-2").expect(ok, "Restore notes/data Succeeded Volume on web-2")

	a.do(volume, "schedule/create", "name=notes", "live=true")
	a.do(volume, "schedule/edit", "keep=2")
	got := simfleet.Must(a.sim, api.ListBackupSchedules, api.ListBackupsRequest{}).Items[0]
	if got.Subject.String() != "volume notes/data" || !got.Live || got.Keep != 2 {
		a.t.Errorf("schedule after editing = %+v, want a live one of notes/data that retains 2", got)
	}
	a.do(volume, "schedule/remove")
	a.do("/apps/notes", "app/remove", "volumes=true")
	waitForAgents()
}

func (a *actionTester) testServerBackups() {
	const schedules = "/backups/schedules"
	a.do(schedules, "schedule/create-server", "name=server", "passphrase=a s3cret passphrase")
	a.do(schedules, "schedule/edit", "keep=30")
	a.expectText(schedules, "retains 30")
	again := url.Values{"name": {"server"}, "server": {"true"}, "cron": {"@daily"}}
	a.admin.post("/actions/schedule/create-server", again).expect(http.StatusOK, "Schedule server exists")
	a.do(schedules, "schedule/remove")
	a.expectText(schedules, "No schedules yet")
}

func TestDatabaseActionsDependOnScopeAndState(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		startNodes(sim, "web-1")
		createDatabase(sim, "orders")
		expectActions := func(u user, want string) {
			t.Helper()
			var got []string
			for _, target := range u.get("/databases/orders").attributes("data-dialog", "") {
				name, _, _ := strings.Cut(strings.TrimPrefix(target, "/actions/database/"), "?")
				got = append(got, name)
			}
			if strings.Join(got, " ") != want {
				t.Errorf("actions = %v, want %s", got, want)
			}
		}
		admin := signIn(sim, sim.Token)
		expectActions(signInWithScope(sim, "operator", api.ScopeOperate), "stop backup")
		expectActions(signInWithScope(sim, "deployer", api.ScopeDeploy), "stop backup limits rotate-password")
		expectActions(admin, "stop remove backup limits import-file import-url export rotate-password access")

		simfleet.Must(sim, api.UpdateDatabase,
			api.UpdateDatabaseRequest{DatabaseActionRequest: orders, AllowedApps: []string{"shop"}})
		sim.DeployDefinition("shop", api.AppDefinition{
			Compose: `services: {web: {image: web, x-beckon: {databases: [orders]}}}`,
		})
		simfleet.Must(sim, api.StopDatabase, orders)
		waitForAgents()
		expectActions(admin, "start limits access")
		admin.get("/databases/orders").expect(http.StatusOK, "Linked shop The database cannot be removed")
		admin.get("/apps/shop").expect(http.StatusOK, "Linked databases").expect(http.StatusOK, "PostgreSQL 17 Stopped")
		admin.get("/nodes/web-1").expect(http.StatusOK, "Databases Available").
			expect(http.StatusOK, "orders PostgreSQL 17")
	})
}

func TestLostDatabaseOffersRecovery(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		agents := startNodes(sim, "web-1")
		createDatabase(sim, "orders")
		createDatabase(sim, "unprotected")
		simfleet.Must(sim, api.PutBackupSchedule, api.PutBackupScheduleRequest{
			Name: "often", Database: "orders", BackupPolicy: api.BackupPolicy{Cron: "@every 10m"},
		})
		simfleet.Must(sim, api.BackupDatabase, orders)
		waitForAgents()
		agents[0].Stop()
		time.Sleep(30 * time.Minute)
		simfleet.Must(sim, api.BackupDatabase, orders)

		admin := signIn(sim, sim.Token)
		admin.get("/databases/orders").expect(http.StatusOK, "orders Running (stale)").
			expect(http.StatusOK, "Waiting on:")
		admin.get("/backups/schedules").expect(http.StatusOK, "Overdue")
		admin.get("/nodes/web-1").expect(http.StatusOK, "Databases Unavailable The node has no current health report")

		simfleet.Must(sim, api.RevokeNode, api.RevokeNodeRequest{Node: "web-1"})
		waitForAgents()
		admin.get("/").expect(http.StatusOK, "Database orders: lost")
		admin.get("/databases/orders").expect(http.StatusOK, "Restore into a new database")
		admin.get("/databases/unprotected").expect(http.StatusOK, "It has no backup")
	})
}

func TestUploadsRequireAdminAndSameOrigin(t *testing.T) {
	t.Parallel()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		admin, deployer := signIn(sim, sim.Token), signInWithScope(sim, "deployer", api.ScopeDeploy)
		id := simfleet.Must(sim, api.CreateTransfer, api.CreateTransferRequest{}).ID
		for method, path := range map[string]string{
			http.MethodPost: "/transfers", http.MethodPut: "/transfers/" + id + "/content?complete=true",
		} {
			deployer.sendBody(method, path, "{}", "Content-Type", "application/json").
				expect(http.StatusForbidden, "scope")
			admin.sendBody(method, path, "{}", "Origin", "http://evil.test").expect(http.StatusForbidden, "evil.test")
		}
	})
}
