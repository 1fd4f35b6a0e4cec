package app_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// deployWithRecoveryData deploys def and returns what the node would report if the
// server lost the deployment. Its unauthenticated fields are deliberately wrong.
func (f *fixture) deployWithRecoveryData(def api.AppDefinition) api.UnexpectedDeployment {
	d := f.deploy(def).must(f.t).Items[0]
	found := unexpectedReport(d.ID, "forged")
	found.RecoveryData = f.ack(d).secrets.RecoveryData
	f.agent.Run(f.t, d.CommandID, deployed)
	return found
}

// loseApps simulates a restore from a backup that predates all apps.
func (f *fixture) loseApps() {
	for _, table := range []string{"deployments", "revisions", "apps", "spec_files", "secret_pins"} {
		f.Exec(f.t, `DELETE FROM `+table)
	}
	f.Exec(f.t, `DELETE FROM vault WHERE id LIKE 'spec/%'`)
	f.Clock.Advance(time.Hour)
}

func TestOrphanLifecycle(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		other := f.onNode(f.join("node-2"))
		for range 2 {
			f.reportUnexpected(unexpectedReport("dep_1", "web"), unexpectedReport("dep_2", "mail")).must(t)
		}
		other.reportUnexpected(unexpectedReport("dep_3", "web")).must(t)
		equal(t, "by app", f.orphanIDs(api.ListOrphansRequest{App: "web"}), []string{"dep_3", "dep_1"})
		equal(t, "by node", f.orphanIDs(api.ListOrphansRequest{Node: "node-1"}), []string{"dep_2", "dep_1"})
		equal(t, "active", f.heartbeatActiveIDs(), []string{"dep_1", "dep_2"})

		f.reportStates(stateReport("dep_1", api.DeploymentStopped), stateReport("dep_2", api.DeploymentRemoved)).must(t)
		o := try(f.Apps.ListOrphans(f.ctx, api.ListOrphansRequest{Node: f.agent.ID})).must(t).Items[0]
		equal(t, "orphan", stateReport(o.ID, o.State, o.Instances...),
			stateReport("dep_1", api.DeploymentStopped, readyInstance))
		equal(t, "events", f.EventKinds(t, "dep_2"), []string{"orphan_found", "orphan_removed"})
		other.reportStates(stateReport("dep_1", api.DeploymentRemoved)).wantError(t, api.NotOwner, "")
		other.reportUnexpected(unexpectedReport("dep_1", "web")).wantError(t, api.NotOwner, "")

		contains(t, "warnings", f.plan(appWithImage("web:1")).must(t).Warnings, "orphan of web on node-1, which")
		f.deploySuccessfully()
		equal(t, "after a deploy of the name", f.orphanIDs(api.ListOrphansRequest{}), []string{"dep_3"})
		other.revoke()
		equal(t, "after revocation", f.orphanIDs(api.ListOrphansRequest{}), nil)
	})
}

func TestOrphansAreLimited(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		for _, corrupt := range []func(*api.UnexpectedDeployment){
			func(u *api.UnexpectedDeployment) { u.AppID = "web" },
			func(u *api.UnexpectedDeployment) { u.AppID = "" },
			func(u *api.UnexpectedDeployment) { u.Revision = 1 << 40 },
			func(u *api.UnexpectedDeployment) {
				u.Instances[0].Warnings = []string{strings.Repeat("x", api.MaxOutput)}
			},
		} {
			u := unexpectedReport("dep_1", "web")
			corrupt(&u)
			f.reportUnexpected(u).wantError(t, api.Invalid, "")
		}
		var many []api.UnexpectedDeployment
		for i := range api.MaxOrphans + 5 {
			many = append(many, unexpectedReport(fmt.Sprint("dep_", i), "web"))
		}
		for batch := range slices.Chunk(many, 60) {
			f.reportUnexpected(batch...).must(t)
		}
		equal(t, "orphans", f.Count(t, `FROM orphans`), api.MaxOrphans)
	})
}

func TestRemoveOrphan(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		d := f.deploySuccessfully()
		f.reportUnexpected(unexpectedReport("dep_1", "web"), unexpectedReport("dep_2", "web")).must(t)
		try(f.Apps.RemoveOrphan(f.ctx, api.RemoveOrphanRequest{ID: d.ID})).wantError(t, api.NotFound, "")
		removal := try(f.Apps.RemoveOrphan(f.ctx, api.RemoveOrphanRequest{ID: "dep_1"}))
		contains(t, "commands", removal.must(t), `"deployment_id":"dep_1"`)
		equal(t, "before the result", f.orphanIDs(api.ListOrphansRequest{}), []string{"dep_2", "dep_1"})
		f.finish(removal, succeeded)
		equal(t, "after the result", f.orphanIDs(api.ListOrphansRequest{}), []string{"dep_2"})
		f.wantState(d.ID, api.DeploymentRunning, "")
		f.finish(f.remove(false), succeeded)
		equal(t, "after removing the app", f.orphanIDs(api.ListOrphansRequest{}), nil)
	})
}

func TestAdoptRestoresApp(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		other := f.onNode(f.join("node-2"))
		older := other.deployWithRecoveryData(appWithPlacement(api.Placement{Node: "node-2"}))
		newer := f.deployWithRecoveryData(
			appWithService(api.Service{Image: "web:2", Env: map[string]string{"PW": "canary"}}))
		newer.Images = images("a")
		before := f.get().must(t)
		for _, order := range [][]string{
			{older.DeploymentID, newer.DeploymentID}, {newer.DeploymentID, older.DeploymentID},
		} {
			f.loseApps()
			other.reportUnexpected(older).must(t)
			f.reportUnexpected(newer).must(t)
			omits(t, "orphans", try(f.Apps.ListOrphans(f.ctx, api.ListOrphansRequest{})).must(t), "canary")
			for _, id := range order {
				equal(t, "instances", f.adopt(id).must(t).Instances, []api.Instance{readyInstance})
				f.adopt(id).wantError(t, api.NotFound, "")
			}
			after := f.get().must(t)
			after.CreatedAt = before.CreatedAt
			equal(t, "app", after, before)
		}
		f.deploySuccessfully()
		f.wantState(newer.DeploymentID, api.DeploymentReplaced, "by revision 3")
		got := f.ack(f.rollback(0).must(t).Items[0])
		equal(t, "restored value", got.spec.Services["web"].Env["PW"], "canary")
		equal(t, "restored images", got.payload.Images, images("a"))
	})
}

func TestAdoptIntoRecreatedApp(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		found := f.deployWithRecoveryData(appWithImage("web:lost"))
		f.finish(f.remove(false), succeeded)
		current := f.deploySuccessfully()
		f.reportUnexpected(found).must(t)
		f.wantState(found.DeploymentID, api.DeploymentRemoved, "")
		d := f.adopt(found.DeploymentID).must(t)
		equal(t, "app ID", d.AppID, current.AppID)
		f.wantState(current.ID, api.DeploymentReplaced, "by revision 2")
		equal(t, "app image", f.get().must(t).Spec.Services["web"].Image, "web:1")
		equal(t, "revision 1", f.ack(f.rollback(1).must(t).Items[0]).spec.Services["web"].Image, "web:1")
	})
}

func TestAdoptRequiresAuthenticRecoveryData(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		tampered, replayed := f.deployWithRecoveryData(appWithImage("web:1")), unexpectedReport("dep_1", "web")
		replayed.RecoveryData = slices.Clone(tampered.RecoveryData)
		tampered.RecoveryData[20] ^= 1
		f.loseApps()
		for _, u := range []api.UnexpectedDeployment{tampered, replayed, unexpectedReport("dep_2", "web")} {
			f.reportUnexpected(u).must(t)
			f.adopt(u.DeploymentID).wantError(t, api.SpecUnknown, "")
		}
	})
}

func TestAdoptWithLostFileAndSecret(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.setSecret("one")
		archive := f.upload("binary", false)
		found := f.deployWithRecoveryData(appWithService(api.Service{
			Archive: archive, Command: []string{"./run"}, Secrets: []string{"db"},
		}))
		f.loseApps()
		try(f.Files.Delete(f.ctx, api.DeleteFileRequest{ID: archive.FileID})).must(t)
		try(f.Secrets.Delete(f.ctx, api.DeleteSecretRequest{Secret: "db"})).must(t)
		f.reportUnexpected(found).must(t)
		equal(t, "warnings", len(f.adopt(found.DeploymentID).must(t).Warnings), 2)
		f.deploy(api.AppDefinition{}).wantError(t, api.FileMissing, archive.FileID)

		archive = f.upload("binary", false)
		f.setSecret("two")
		f.rollback(1).wantError(t, api.SecretMissing, "db")
		got := f.ack(f.deploy(api.AppDefinition{}).must(t).Items[0])
		equal(t, "file ID", got.spec.Services["web"].Archive.FileID, archive.FileID)
	})
}

// A restored server reuses secret version numbers that were assigned after the
// backup.
func TestAdoptedRevisionNeverGetsOtherSecretValues(t *testing.T) {
	for _, tt := range []struct{ name, beforeAdoption, afterAdoption string }{
		{name: "same values", beforeAdoption: "original"},
		{name: "reused before adoption", beforeAdoption: "other"},
		{name: "reused after adoption", afterAdoption: "other"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			forEachBackend(t, func(t *testing.T, f *fixture) {
				f.setSecret("original")
				found := f.deployWithRecoveryData(appWithService(api.Service{Image: "web", Secrets: []string{"db"}}))
				f.loseApps()
				try(f.Secrets.Delete(f.ctx, api.DeleteSecretRequest{Secret: "db"})).must(t)
				f.Exec(t, `DELETE FROM secret_tombstones`)
				if tt.beforeAdoption != "" {
					f.setSecret(tt.beforeAdoption)
				}
				f.reportUnexpected(found).must(t)
				warnings := f.adopt(found.DeploymentID).must(t).Warnings
				if tt.afterAdoption != "" {
					f.setSecret(tt.afterAdoption)
				}

				if tt.beforeAdoption == "original" {
					equal(t, "warnings", len(warnings), 0)
					got := f.ack(f.rollback(1).must(t).Items[0])
					equal(t, "value", got.secrets.Sets[0].Values["PW"], "original")
					return
				}
				equal(t, "warnings", len(warnings), 1)
				f.rollback(1).wantError(t, api.SecretMissing, "secret set db")
				f.setEnv("A").wantError(t, api.SecretMissing, "secret set db")
				plan := f.plan(api.AppDefinition{}).must(t)
				equal(t, "action", plan.Services[0].Action, api.ServiceReplace)
			})
		})
	}
}

func TestRejoinedMachineReportsOrphans(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		unverified, found := f.deploySuccessfully(), f.deployWithRecoveryData(appWithImage("web:2"))
		rejoined := f.onNode(f.join("rejoined"))
		f.Exec(t, `UPDATE nodes SET machine_id = 'same'`)
		rejoined.reportUnexpected(found, unexpectedReport(unverified.ID, "forged")).must(t)
		equal(t, "orphans", f.orphanIDs(api.ListOrphansRequest{App: "web"}),
			[]string{found.DeploymentID, unverified.ID})
		f.reportStates(stateReport(found.DeploymentID, api.DeploymentStopped)).must(t)
		f.wantState(found.DeploymentID, api.DeploymentStopped, "")
		f.adopt(found.DeploymentID).wantError(t, api.Invalid, "still active")
		f.revoke()
		equal(t, "node", f.adopt(found.DeploymentID).must(t).Node, "rejoined")
	})
}
