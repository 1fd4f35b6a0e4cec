package controller_test

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// In these tests, letters are node names. A command is written as NODE:REVISION
// for a deploy ("a:2") and as NODE:KIND otherwise ("a:remove").

func TestControllerWaitsForResumeAndNodeReportsAfterRestore(t *testing.T) {
	forEachBackend(t, "a b c", func(f *fixture) {
		f.deployAndSucceed(siteA)
		f.setNode("b", "labels", "{}")
		f.join("d")
		f.restore()
		f.reportState("a", api.DeploymentRemoved)
		f.reportState("c", api.DeploymentRemoved)
		f.report("c", api.Report{UnexpectedDeployments: []api.UnexpectedDeployment{{
			DeploymentReport: api.DeploymentReport{DeploymentID: "dep_new", State: api.DeploymentRunning},
			App:              "web", Revision: 7,
		}}})
		f.elapse(time.Second)
		f.wantCommands("")
		diff, err := f.Controller.ListDifferences(f.ctx, api.ListDifferencesRequest{})
		f.check(err)
		for _, want := range []string{"Action:add", "Action:remove", "DesiredRevision:1 ActualRevision:7"} {
			f.wantContains("differences", diff.Items, want)
		}
		fleet, err := f.Controller.ResumeFleet(f.ctx, api.ResumeFleetRequest{})
		if want := (api.Fleet{UnreportedNodes: 2}); err != nil || fleet != want {
			f.t.Errorf("ResumeFleet() = %+v, %v; want %+v", fleet, err, want)
		}
		f.completeCommands("a:1")
		f.elapse(servertest.OfflineAfter)
		f.completeCommands("d:1") // d has no apps, so the wait for its report times out
		f.reportState("b", api.DeploymentRunning)
		f.completeCommands("b:remove")
	})
}

func TestReportTimeoutStartsAgainAfterAnOutage(t *testing.T) {
	forEachBackend(t, "a", func(f *fixture) {
		wantUnreported := func(want int) {
			f.t.Helper()
			f.reconcile()
			if got := f.Count(f.t, `FROM unreported_nodes`); got != want {
				f.t.Errorf("%d nodes are unreported, want %d", got, want)
			}
		}
		f.restore()
		f.elapse(time.Second)
		wantUnreported(1)
		f.Clock.Advance(2 * servertest.OfflineAfter) // the server could not receive anything
		f.elapse(time.Second)
		wantUnreported(1)
		f.elapse(servertest.OfflineAfter)
		wantUnreported(0)
	})
}

func TestRestoredRolloutContinuesAfterResume(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.deployAndSucceed(siteA)
		f.deploy(siteA, oneByOne)
		f.succeed("a")
		f.restore()
		f.reportState("b", api.DeploymentRunning)
		f.wantRollout(api.RolloutPaused, "restored from a backup")
		_, err := f.resume(false)
		servertest.WantCode(f.t, "ResumeRollout()", err, api.Invalid)
		f.wantCommands("")
		f.must(f.Controller.ResumeFleet(f.ctx, api.ResumeFleetRequest{}))
		f.completeCommands("b:2")
	})
}

func TestDeployAfterRestoreRunsButDoesNotRollBack(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.deployAndSucceed(siteA)
		f.restore()
		f.deploy(siteA, oneByOne.Merge(api.RolloutPolicy{OnFailure: api.OnFailureRollback}))
		f.completeCommands("a:2")
		f.wantCommands("b:2")
		f.fail("b")
		f.wantRollout(api.RolloutPaused, "Revision:2")
		f.must(f.resume(false))
		f.completeCommands("b:2")
		f.join("c")
		f.completeCommands("c:2")
	})
}

func TestControllerSendsNoCommandsForAdoptedOrphan(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.deployAndSucceed(api.Placement{Node: "a"})
		moved := f.deploy(api.Placement{Node: "b"}, atOnce).Items[0]
		recovery := f.ack("b").RecoveryData
		f.succeed("b")
		f.Exec(f.t, `DELETE FROM rollouts WHERE version = 2`)
		f.Exec(f.t, `DELETE FROM deployments WHERE revision = 2`)
		f.Exec(f.t, `DELETE FROM revisions WHERE number = 2`)
		f.Exec(f.t, `UPDATE apps SET revision = 1`)
		f.restore()
		f.reportState("a", api.DeploymentRemoved)
		f.report("b", api.Report{UnexpectedDeployments: []api.UnexpectedDeployment{{
			DeploymentReport: api.DeploymentReport{DeploymentID: moved.ID, State: api.DeploymentRunning},
			App:              "web", RecoveryData: recovery,
		}}})
		f.must(f.Apps.Adopt(f.ctx, api.AdoptOrphanRequest{ID: moved.ID}))
		f.must(f.Controller.ResumeFleet(f.ctx, api.ResumeFleetRequest{}))
		f.wantCommands("")
		f.wantNodeApps("b", "Action:keep")
		f.setNode("b", "availability", "draining")
		f.wantNodeApps("b", "Action:blocked")
		f.wantCommands("")
	})
}

func TestPausedRolloutReportsFleetPause(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.deploy(siteA, oneByOne)
		f.must(f.Controller.PauseRollout(f.ctx, latestRollout))
		f.restore()
		f.wantRollout(api.RolloutPaused, "NeedsFleetResume:true")
		f.must(f.Controller.ResumeFleet(f.ctx, api.ResumeFleetRequest{}))
		f.wantRollout(api.RolloutPaused, "NeedsFleetResume:false")
		f.must(f.resume(false))
	})
}
