package database_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestLinkedAppRunsWithItsDatabase(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.JoinDatabaseNode(t, "db-2")
		plan := try(f.Apps.Plan(f.ctx, api.PlanAppRequest{App: "shop", AppDefinition: linkedApp("orders")})).must(t)
		equal(t, "planned links", plan.Services[0].Databases, []string{"orders"})
		res := f.deploy("shop", api.AppDefinition{
			Compose: "services: {shop: {image: shop, x-beckon: {databases: [orders]}}}",
		}).must(t)
		equal(t, "node", res.Items[0].Node, "db-1")
		equal(t, "credentials", f.runDeploy(res.Items[0].CommandID, api.InstanceRunning),
			[]api.DatabaseCredential{{DatabaseID: f.id, Name: "orders", Password: f.password}})
		equal(t, "linked apps", f.get().LinkedApps, []string{"shop"})
		contains(t, "export", try(f.Apps.Export(f.ctx, api.ExportAppRequest{App: "shop"})).must(t), "databases")

		res = f.deploy("shop", api.AppDefinition{Placement: api.Placement{Count: 2}}).must(t)
		equal(t, "nodes of the rollout", len(res.Items), 1)
		f.runDeploy(res.Items[0].CommandID, api.InstanceRunning)
		f.reconcile()
		contains(t, "placement", try(f.Controller.ListPlacement(f.ctx, api.ListPlacementRequest{App: "shop"})).must(t),
			`"node":"db-2","selected":false,"reason":"does not have database orders"`)
	})
}

func TestInvalidLinks(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.JoinDatabaseNode(t, "db-2").CreateDatabase(t, "users", "shop")
		placed := func(p api.Placement) api.AppDefinition {
			def := linkedApp("orders")
			def.Placement = p
			return def
		}
		f.deploy("shop", linkedApp("missing")).wantError(t, api.NotFound, "beckon db create missing --allow shop")
		f.deploy("blog", linkedApp("orders")).wantError(t, api.InvalidState,
			"db update orders --allow shop --allow blog")
		f.deploy("shop", linkedApp("orders", "users")).wantError(t, api.Invalid, "must be on one node")
		f.deploy("shop", placed(api.Placement{Node: "db-2"})).wantError(t, api.Invalid, "must run on its node, db-1")
		f.deploy("shop", placed(api.Placement{Labels: api.Labels{"a": "b"}})).
			wantError(t, api.NoNodeMatches, "database orders")
		f.deploy("shop", api.AppDefinition{
			Compose: "services: {shop: {image: shop, network_mode: host, x-beckon: {databases: [orders]}}}",
		}).wantError(t, api.Invalid, "x-beckon.databases: cannot be combined with network_mode")

		f.Heartbeat(t, api.HeartbeatRequest{Health: &api.Health{IsolationError: "rules are missing"}})
		f.deploy("shop", linkedApp("orders")).wantError(t, api.NoEligibleNode, "managed databases (rules are missing)")
		f.OfferDatabases(t)
		f.Exec(t, `UPDATE databases SET awaiting_restore = TRUE`)
		f.deploy("shop", linkedApp("orders")).wantError(t, api.InvalidState, "until its backup is restored")
		equal(t, "apps", f.Count(t, `FROM apps`), 0)
	})
}

func TestAllowedAppsCannotBeBypassed(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		deployer := servertest.Operator(t, api.ScopeDeploy)
		f.allow(deployer, "shop", "blog").wantError(t, api.InsufficientScope, "admin")
		try(f.Databases.RotatePassword(deployer, api.RotatePasswordRequest{
			DatabaseActionRequest: orders, Password: "known-to-me",
		})).
			wantError(t, api.InsufficientScope, "admin")
		try(f.Commands.Send(f.ctx, api.SendCommandRequest{
			Node: f.ID, Kind: "deploy", Payload: json.RawMessage(`{
			"deployment_id": "dep_1", "app_id": "app_1", "app": "shop", "revision": 1,
			"spec": {"services": {"shop": {"image": "shop", "databases": ["orders"]}}}}`),
		})).wantError(t, api.Invalid, "cannot link to databases")

		f.deployShop("orders")
		f.allow(f.ctx).wantError(t, api.InvalidState, "would keep its access")
		f.remove(true).wantError(t, api.InvalidState, "linked to shop")
		f.deployShop()
		f.allow(f.ctx).must(t)
		try(f.Apps.Rollback(f.ctx, api.RollbackAppRequest{App: "shop"})).wantError(t, api.InvalidState, "may not link")
	})
}

// The server checks an app's access to its database again when the agent acknowledges
// the deploy command, and cancels the command if the app has lost access.
func TestCredentialsAreCheckedAtAck(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		other := f.JoinDatabaseNode(t, "db-2")
		for name, change := range map[string]string{
			"no longer allowed": `allowed_apps = '[]'`, "on another node": `node_id = '` + other.ID + `'`,
		} {
			d := f.deploy("shop", linkedApp("orders")).must(t).Items[0]
			f.Exec(t, `UPDATE databases SET `+change)
			servertest.WantCode(t, name, f.Ack(t, d.CommandID), api.CommandCanceled)
			f.Exec(t, `UPDATE databases SET allowed_apps = '["shop"]', node_id = $1`, f.ID)
		}
	})
}

func TestDeployFollowsRecreatedDatabase(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deployShop("orders")
		f.revoke()
		f.deploy("shop", api.AppDefinition{}).wantError(t, api.InvalidState, "was lost")
		f.remove(false).must(t)
		f.Agent = f.JoinDatabaseNode(t, "db-2")
		recreated := f.CreateDatabase(t, "orders", "shop")
		f.reconcile()

		res := f.deploy("shop", api.AppDefinition{}).must(t)
		contains(t, "warnings", res.Warnings, "moves from node db-1 to db-2")
		equal(t, "linked database",
			f.runDeploy(res.Items[0].CommandID, api.InstanceRunning)[0].DatabaseID, recreated.ID)
	})
}

func TestLinkDoesNotMoveAppAwayFromVolumes(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deployShop()
		f.reportApps(api.Report{Volumes: []api.VolumeStatus{{App: "shop", Key: "data"}}})
		f.JoinDatabaseNode(t, "db-2").CreateDatabase(t, "users", "shop")
		def := linkedApp("users")
		f.deploy("shop", def).wantError(t, api.InvalidState, "has volumes on db-1")
		def.Placement.Node = "db-2"
		f.deploy("shop", def).must(t)
	})
}

func TestRotationRedeploysLinkedApps(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deployShop("orders")
		old, op := f.password, f.rotate().must(t)
		f.provision(f.reconcile("db.provision")[0].ID)
		if f.password == old {
			t.Fatal("the password did not change")
		}
		redeploy := f.reconcile("deploy")[0]
		contains(t, "payload", redeploy.Payload, `"keep_stopped":true`)
		f.reconcile("deploy")
		equal(t, "waiting on", f.Operation(t, op.ID).WaitingOn, "linked apps to be redeployed")
		equal(t, "password of the app", f.runDeploy(redeploy.ID, api.InstanceRunning)[0].Password, f.password)
		f.reconcile()
		equal(t, "operation state", f.Operation(t, op.ID).State, api.OperationSucceeded)
		equal(t, "revisions", f.Count(t, `FROM revisions`), 1)
	})
}

func TestRotationRedeploysStoppedApp(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		d := f.deployShop("orders")
		stop := try(f.Apps.Stop(f.ctx, api.ChangeAppRequest{App: "shop"})).must(t).Items[0]
		op := f.rotate().must(t)
		f.provision(op.CommandID)
		f.reconcile("stop") // the redeploy waits for other commands
		f.Run(t, stop.ID,
			servertest.Succeeded(t, api.DeploymentReport{DeploymentID: d.ID, State: api.DeploymentStopped}))
		f.runDeploy(f.reconcile("deploy")[0].ID, api.InstanceStopped)
		f.reconcile()
		equal(t, "operation state", f.Operation(t, op.ID).State, api.OperationSucceeded)
		equal(t, "apps marked as stopped", f.Count(t, `FROM apps WHERE stopped`), 1)
	})
}

func TestRotationReportsFailedRedeploy(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deployShop("orders")
		op := f.rotate().must(t)
		f.provision(op.CommandID)
		f.Run(t, f.reconcile("deploy")[0].ID, failed)
		f.reconcile()
		equal(t, "operation state", f.Operation(t, op.ID).State, api.OperationFailed)
		contains(t, "error", f.Operation(t, op.ID).Error, "app shop could not be redeployed (disk is full)")
		contains(t, "warnings", f.get().Warnings, "app shop has an old password")
		f.deployShop("orders")
		equal(t, "warnings", f.get().Warnings, nil)
	})
}

func TestFailedRotationIsRetried(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deployShop("orders")
		op := f.finish(f.rotate(), failed)
		equal(t, "operation state", op.State, api.OperationFailed)
		contains(t, "warnings", op.Warnings, "keeps trying")
		f.reconcile()
		f.advanceClock(5 * time.Minute)
		f.provision(f.reconcile("db.provision")[0].ID)
		equal(t, "password of the app",
			f.runDeploy(f.reconcile("deploy")[0].ID, api.InstanceRunning)[0].Password, f.password)
	})
}

func TestRotationFailsWhenNodeIsLost(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deployShop("orders")
		op := f.rotate().must(t)
		f.provision(op.CommandID)
		f.reconcile("deploy")
		f.revoke()
		f.reconcile()
		contains(t, "error", f.Operation(t, op.ID).Error, "the database is lost")
	})
}
