package controller_test

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// In these tests, letters are node names. A command is written as NODE:REVISION
// for a deploy ("a:2") and as NODE:KIND otherwise ("a:remove").

func TestNodesFollowTheDeployedPlacement(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.deployAndSucceed(siteA)
		undeployed := f.definition(api.Placement{Node: "a"}, atOnce)
		f.must(f.Apps.Put(f.ctx, api.PutAppRequest{App: "web", AppDefinition: undeployed}))
		f.join("c")
		f.setNode("a", "labels", "{}")
		f.wantNodeApps("a", "Action:remove")
		f.wantCommands("a:remove c:1")
		var p api.RemovePayload
		f.check(api.Unmarshal([]byte(f.commands("a")[0].raw), &p))
		f.wantContains("removal", p, "Volumes:false")
		f.fail("a")
		f.completeCommands("c:1")
		f.elapse(5 * time.Minute)
		f.completeCommands("a:remove")
		f.wantNodeApps("a", "[]")
	})
}

func TestPlacementChangeRemovesOldCopyOnlyAfterRolloutCompletes(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.deployAndSucceed(api.Placement{Node: "a"})
		onB := api.Placement{Node: "b"}
		plan, err := f.Apps.Plan(f.ctx, api.PlanAppRequest{App: "web", AppDefinition: f.definition(onB, atOnce)})
		f.check(err)
		f.wantContains("plan", plan, "RemovedNodes:[a] RemovedCount:1")
		f.wantContains("plan", plan, "Warnings:[]")
		f.deploy(onB, atOnce)
		f.fail("b")
		f.wantCommands("")
		f.deploy(onB, atOnce)
		f.completeCommands("b:3")
		f.completeCommands("a:remove")
	})
}

func TestIneligibleNodeIsExplainedAndCatchesUp(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.setNode("b", "tier", 1)
		f.wantContains("warnings", f.deploy(siteA, atOnce).Warnings, "b: allows tier 1")
		f.completeCommands("a:1")
		f.wantCommands("")
		f.wantStatus("b: allows tier 1")
		page, err := f.Controller.ListPlacement(f.ctx, api.ListPlacementRequest{App: "web"})
		f.check(err)
		f.wantContains("placement", page.Items, "Node:b Selected:false Reason:allows tier 1")
		f.setNode("a", "tier", 1)
		_, err = f.Apps.Deploy(f.ctx, api.DeployAppRequest{App: "web"})
		servertest.WantCode(f.t, "Deploy()", err, api.NoEligibleNode)
		f.setNode("b", "tier", 2)
		f.wantCommands("b:1")
	})
}

func TestRenamingNodeRedeploysAppThatUsesNodeName(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.service.NodeEnv = map[string]string{"NODE": "name"}
		f.deployAndSucceed(siteA)
		f.setNode("a", "name", "z")
		f.agents["z"] = f.agents["a"]
		f.wantCommands("z:1")
		f.wantContains("values", f.commands("z")[0].payload.NodeValues, "name:z")
		f.wantContains("images", f.commands("z")[0].payload.Images, imageID(1))
		f.succeed("z")
		f.wantCommands("")
	})
}

func TestStoppedAppIsNotStarted(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.deployAndSucceed(siteA)
		f.deploy(siteA, oneByOne)
		f.succeed("a")
		f.must(f.Apps.Stop(f.ctx, api.ChangeAppRequest{App: "web"}))
		f.join("c")
		f.completeCommands("a:stop b:stop")
		f.wantRollout(api.RolloutPaused, "stopped the app")
		f.must(f.Apps.Start(f.ctx, api.ChangeAppRequest{App: "web"}))
		f.wantCommands("a:start b:start c:1")
	})
}

func TestRemovalIsRetriedAfterItsCommandExpires(t *testing.T) {
	forEachBackend(t, "a", func(f *fixture) {
		f.deployAndSucceed(siteA)
		f.setOffline("a")
		f.must(f.Apps.Delete(f.ctx, api.DeleteAppRequest{App: "web", Volumes: true}))
		f.Clock.Advance(api.DefaultCommandTTL)
		f.check(f.Commands.Expire(f.ctx))
		f.join("b")
		f.wantCommands("")
		f.setOffline("")
		f.wantCommands("a:remove")
		f.wantContains("removal", f.commands("a")[0].raw, `"volumes":true`)
		f.succeed("a")
		_, err := f.Apps.Get(f.ctx, api.AppRequest{App: "web"})
		servertest.WantCode(f.t, "Get()", err, api.NotFound)
	})
}

func TestNonAdminDeploySkipsNewNodeWithAdminOnlyVolumes(t *testing.T) {
	forEachBackend(t, "a", func(f *fixture) {
		f.ctx = servertest.Operator(f.t, api.ScopeDeploy)
		f.deployAndSucceed(siteA)
		f.join("b")
		f.report("b", api.Report{Volumes: []api.VolumeStatus{{App: "web", Key: "data"}}})
		f.Exec(f.t, `UPDATE volumes SET host_access = TRUE`)
		f.wantCommands("")
		f.wantNodeApps("b", "admin token")
	})
}

func TestDisconnectedCopyStaysUntilReplacementIsHealthy(t *testing.T) {
	forEachBackend(t, "a", func(f *fixture) {
		f.deployAndSucceed(oneNodeAtSiteA)
		f.setOffline("a")
		f.elapse(rescheduleAfter)
		f.wantCommands("")
		f.setOffline("")
		f.wantCommands("") // the app was not moved, so it stays on a

		f.join("b")
		f.setOffline("a")
		f.wantCommands("")
		f.elapse(rescheduleAfter)
		f.completeCommands("b:1")
		f.setOffline("")
		f.reportState("a", api.DeploymentDegraded)
		f.wantCommands("")
		f.reportState("a", api.DeploymentRunning)
		f.completeCommands("b:remove")
		f.wantCommands("")
	})
}

func TestServerOutageMovesNothing(t *testing.T) {
	forEachBackend(t, "a b c", func(f *fixture) {
		f.deployAndSucceed(oneNodeAtSiteA)
		f.Clock.Advance(time.Hour)
		f.restart()
		f.setOffline("a")
		f.wantCommands("") // the server's downtime does not count as time offline
		f.setOffline("")
		f.setOffline("a b")
		f.elapse(2 * rescheduleAfter)
		f.wantCommands("") // most nodes are offline
		f.setOffline("a")
		f.wantCommands("b:1")
	})
}

func TestDrainStartsReplacementFirst(t *testing.T) {
	forEachBackend(t, "a", func(f *fixture) {
		f.deployAndSucceed(oneNodeAtSiteA)
		f.setNode("a", "availability", api.Draining)
		f.wantCommands("")
		f.wantNodeApps("a", "Action:blocked")
		f.join("b")
		f.wantNodeApps("a", "Action:move")
		f.completeCommands("b:1")
		f.completeCommands("a:remove")
		f.wantNodeApps("a", "[]")
	})
}

func TestVolumesTieAppToItsNode(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.deployAndSucceed(oneNodeAtSiteA)
		f.report("a", api.Report{Volumes: []api.VolumeStatus{{App: "web", Key: "data", InUse: true}}})
		f.setOffline("a")
		f.elapse(2 * rescheduleAfter)
		f.wantCommands("")
		f.wantNodeApps("a", "has the app's data")
		f.deploy(oneNodeAtSiteA, atOnce)
		f.wantCommands("")
		f.must(f.Enroll.Revoke(f.ctx, api.RevokeNodeRequest{Node: "a"}))
		f.wantCommands("b:2")
	})
}

func TestCountPrefersLessLoadedNodes(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		other := servertest.Definition("db", api.Placement{Node: "a"})
		f.must(f.Apps.Deploy(f.ctx, api.DeployAppRequest{App: "db", AppDefinition: other}))
		f.succeed("a")
		f.deploy(oneNodeAtSiteA, atOnce)
		f.completeCommands("b:1")
		f.join("c")
		f.wantCommands("")
		f.setNode("b", "labels", "{}")
		f.completeCommands("c:1")
		f.completeCommands("b:remove")
	})
}

func TestUpdatingReconnectedNodesStopsAtMaxFailures(t *testing.T) {
	forEachBackend(t, "a b c d", func(f *fixture) {
		f.deployAndSucceed(siteA)
		f.setOffline("c d")
		f.deploy(siteA, oneByOne)
		f.fail("a")
		f.wantRollout(api.RolloutPaused, "")
		f.must(f.resume(true))
		f.completeCommands("b:2")
		f.wantRollout(api.RolloutCompleted, "offline:2")
		f.setOffline("a")
		f.wantCommands("c:2") // the skipped failure does not count
		f.fail("c")
		f.wantCommands("")
		diff, err := f.Controller.ListDifferences(f.ctx, api.ListDifferencesRequest{})
		f.check(err)
		f.wantContains("differences", diff.Items, "to succeed on c (max_failures is 1)")
		f.join("e")
		f.completeCommands("e:2")
		f.elapse(5 * time.Minute)
		f.completeCommands("c:2")
		f.completeCommands("d:2")
	})
}

func TestStartingAppWithNoDeploymentsDeploysToNewNodes(t *testing.T) {
	forEachBackend(t, "a", func(f *fixture) {
		f.deployAndSucceed(siteA)
		f.must(f.Apps.Stop(f.ctx, api.ChangeAppRequest{App: "web"}))
		f.join("b")
		f.must(f.Enroll.Revoke(f.ctx, api.RevokeNodeRequest{Node: "a"}))
		f.wantCommands("")
		f.must(f.Apps.Start(f.ctx, api.ChangeAppRequest{App: "web"}))
		f.wantCommands("b:1")
	})
}
