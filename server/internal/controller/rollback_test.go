package controller_test

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/audit"
)

// In these tests, letters are node names. A command is written as NODE:REVISION
// for a deploy ("a:2") and as NODE:KIND otherwise ("a:remove").

var withRollback = oneByOne.Merge(api.RolloutPolicy{OnFailure: api.OnFailureRollback})

func TestRollbackLeavesCanceledRolloutAlone(t *testing.T) {
	for name, tt := range map[string]struct {
		first  api.Placement
		cancel bool
		want   string // the command that the rollback sends to node b, if any
	}{
		"canceled":                       {siteA, true, ""},
		"canceled outside the placement": {api.Placement{Node: "a"}, true, ""},
		"superseded":                     {siteA, false, "b:1"},
	} {
		t.Run(name, func(t *testing.T) {
			forEachBackend(t, "a b c", func(f *fixture) {
				f.deployAndSucceed(tt.first)
				f.deploy(siteA, oneByOne)
				f.completeCommands("a:2")
				f.completeCommands("b:2")
				if tt.cancel {
					f.must(f.Controller.CancelRollout(f.ctx, latestRollout))
				}
				f.deploy(siteA, withRollback)
				f.completeCommands("a:3")
				f.reportState("a", api.DeploymentDegraded)
				f.completeCommands("a:1")
				f.completeCommands(tt.want)
				f.wantRollout(api.RolloutCompleted, "Revision:1")
				f.setNode("b", "labels", "{}")
				f.wantCommands("b:remove")
			})
		})
	}
}

func TestOfflineNodeCatchesUpWithEarlierRollback(t *testing.T) {
	forEachBackend(t, "a b c", func(f *fixture) {
		f.deployAndSucceed(siteA)
		f.deploy(siteA, withRollback)
		f.completeCommands("a:2")
		f.wantCommands("b:2")
		f.setOffline("a")
		f.fail("b")
		f.wantRollout(api.RolloutCompleted, "Revision:1")
		f.deploy(siteA, withRollback)
		f.fail("b")
		f.wantRollout(api.RolloutCompleted, "Revision:1")
		f.setOffline("")
		f.wantCommands("a:1")
	})
}

// A rollback does not remove a deployment that was adopted as an orphan on a node
// outside the placement.
func TestRollbackKeepsAdoptedDeployment(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		onB := api.Placement{Node: "b"}
		lost := f.deploy(api.Placement{Node: "a"}, atOnce).Items[0]
		recovery := f.ack("a").RecoveryData
		f.succeed("a")
		f.Exec(f.t, `DELETE FROM deployments`)
		f.deployAndSucceed(onB)
		f.report("a", api.Report{UnexpectedDeployments: []api.UnexpectedDeployment{{
			DeploymentReport: api.DeploymentReport{DeploymentID: lost.ID, State: api.DeploymentRunning},
			App:              "web", RecoveryData: recovery,
		}}})
		f.must(f.Apps.Adopt(f.ctx, api.AdoptOrphanRequest{ID: lost.ID}))
		f.elapse(time.Second)

		f.deploy(onB, withRollback)
		f.fail("b")
		f.wantRollout(api.RolloutCompleted, "Revision:2")
		f.wantCommands("")

		// The adopted deployment also stays if the failed rollout has updated it.
		f.deploy(siteA, withRollback)
		f.completeCommands("a:4")
		f.wantCommands("b:4")
		f.fail("b")
		f.wantRollout(api.RolloutCompleted, "Revision:2")
		f.wantCommands("")

		f.deployAndSucceed(onB)
		f.wantCommands("a:remove")
	})
}

func TestUnfinishedRollbackIsReportedAndAudited(t *testing.T) {
	forEachBackend(t, "a b c", func(f *fixture) {
		f.deployAndSucceed(siteA)
		f.deploy(siteA, withRollback)
		f.completeCommands("a:2")
		f.completeCommands("b:2")
		f.wantCommands("c:2")
		f.fail("c")
		f.wantCommands("a:1")
		f.wantStatus("State:deploying")
		f.fail("a")
		f.wantCommands("")
		f.wantStatus("the rollback of revision 2 is paused")
		f.must(f.Controller.CancelRollout(f.ctx, latestRollout))
		f.wantStatus("the rollback of revision 2 did not complete (canceled); revision 2 failed on c")

		log, err := audit.List(f.ctx, f.Store, api.ListAuditRequest{})
		if err != nil || len(log.Items) != 2 {
			f.t.Fatalf("audit.List() = %+v, %v; want 2 entries", log.Items, err)
		}
		f.wantContains("first entry", log.Items[0], "Operation:automatic rollback Target:web")
		f.wantContains("summary of the first entry", log.Items[0].Summary, "revision 2: the update failed")
		f.wantContains("second entry", log.Items[1], "Operation:automatic pause Target:web")
	})
}

func TestStatusOmitsDrainedCanary(t *testing.T) {
	forEachBackend(t, "a b c", func(f *fixture) {
		two := api.Placement{Count: 2}
		f.deployAndSucceed(two)
		canary := f.deploy(two, withRollback).Items[0].Node
		f.fail(canary)
		f.wantRollout(api.RolloutCompleted, "Revision:1")
		f.elapse(time.Second)
		f.setNode(canary, "availability", "draining")
		f.reconcile()
		f.succeed(f.commands("")[0].node)
		f.completeCommands(canary + ":remove")
		f.wantStatus("State:running Ready:2 Desired:2 Nodes:2 FallbackRevision:1")
		f.must(f.Enroll.UpdateNode(f.ctx, api.UpdateNodeRequest{Node: canary, Availability: api.Schedulable}))
		f.wantStatus("State:running Ready:2 Desired:2 Nodes:2 FallbackRevision:1")
	})
}

func TestStatusOmitsFailedNodeThatIsNoLongerSelected(t *testing.T) {
	forEachBackend(t, "a", func(f *fixture) {
		f.deployAndSucceed(siteA)
		for _, req := range []api.UpdateNodeRequest{
			{Node: "b", Availability: api.Draining},
			{Node: "c", UnsetLabels: []string{"site"}},
		} {
			f.join(req.Node)
			f.wantCommands(req.Node + ":1")
			f.fail(req.Node)
			f.wantStatus("State:degraded Ready:1 Desired:2 Nodes:2")
			f.must(f.Enroll.UpdateNode(f.ctx, req))
			f.wantStatus("State:running Ready:1 Desired:1 Nodes:1")
		}
	})
}

func TestRollbackOfUnhealthyRevisionSetsFallback(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.deployAndSucceed(siteA)
		f.deploy(siteA, withRollback)
		f.completeCommands("a:2")
		f.reportState("a", api.DeploymentDegraded)
		f.completeCommands("a:1")
		f.wantRollout(api.RolloutCompleted, "Revision:1")
		f.wantStatus("FallbackRevision:1")
	})
}
