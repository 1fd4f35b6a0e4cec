package controller_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/trace"
)

// In these tests, letters are node names. A command is written as NODE:REVISION
// for a deploy ("a:2") and as NODE:KIND otherwise ("a:remove").

func TestBatchesWaitUntilHealthIsConfirmed(t *testing.T) {
	forEachBackend(t, "a b c d", func(f *fixture) {
		res := f.deploy(siteA, api.RolloutPolicy{MaxParallel: "50%"})
		f.completeCommands("a:1")
		f.elapse(9 * time.Second)
		f.Clock.Advance(2 * time.Second) // without a heartbeat
		f.wantCommands("")
		f.wantStatus("State:deploying")
		f.restart()
		f.heartbeat()
		f.wantCommands("b:1 c:1")
		f.succeed("b")
		f.elapse(10 * time.Second)
		f.completeCommands("c:1")
		f.elapse(10 * time.Second)
		f.wantCommands("d:1")
		f.wantContains("requester", f.CommandStatus(f.t, f.commands("d")[0].id).RequestedBy, "opt_admin")
		f.succeed("d")
		f.wantRollout(api.RolloutCompleted, "Batches:3 Nodes:4 Counts:map[succeeded:4]")
		f.wantContains("events", f.EventKinds(f.t, res.Rollout.ID), "[rollout_started rollout_completed]")
		_, err := f.Controller.PauseRollout(f.ctx, latestRollout)
		servertest.WantCode(f.t, "PauseRollout()", err, api.RolloutFinished)
	})
}

func TestRolloutContinuesTheRequestTrace(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		untraced := f.ctx
		deploy := func(traceparent string, policy api.RolloutPolicy) {
			f.ctx = trace.NewContext(untraced, trace.Context{Parent: traceparent})
			f.deploy(siteA, policy)
			f.ctx = untraced
		}
		wantTrace := func(node, want string) {
			f.t.Helper()
			if got := f.CommandStatus(f.t, f.commands(node)[0].id).TraceParent; got != want {
				f.t.Errorf("traceparent of the command for %s = %q, want %q", node, got, want)
			}
		}
		const (
			first  = "00-11111111111111111111111111111111-00f067aa0ba902b7-01"
			second = "00-22222222222222222222222222222222-00f067aa0ba902b7-01"
		)
		deploy(first, oneByOne)
		f.completeCommands("a:1")
		f.wantCommands("b:1")
		wantTrace("b", first)
		f.succeed("b")
		f.wantRollout(api.RolloutCompleted, "")

		f.join("c")
		f.wantCommands("c:1")
		wantTrace("c", "")
		f.succeed("c")

		deploy(second, withRollback)
		f.completeCommands("a:2")
		f.wantCommands("b:2")
		f.fail("b")
		f.wantCommands("a:1")
		wantTrace("a", second)
	})
}

func TestFailurePausesUntilResumed(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.deployAndSucceed(siteA)
		f.deploy(siteA, oneByOne)
		f.fail("a")
		f.wantRollout(api.RolloutPaused, "{Cause:no such image Count:1 Nodes:[a]}")
		f.wantStatus("revision 2 is paused: the canary failed")
		f.join("c")
		f.completeCommands("c:1")
		f.must(f.resume(false))
		f.wantCommands("a:2")
		f.fail("a")
		f.wantRollout(api.RolloutPaused, "")
		f.must(f.resume(true))
		f.completeCommands("b:2")
		f.completeCommands("c:2")
		f.wantRollout(api.RolloutCompleted, "failed:1 succeeded:2")

		f.elapse(9 * time.Minute)
		f.wantCommands("")
		f.elapse(time.Minute)
		f.completeCommands("a:2")
		f.wantRollout(api.RolloutCompleted, "[succeeded:3]")
		f.wantStatus("State:running Ready:3 Desired:3 Nodes:3 FallbackRevision:0 Message:}")
	})
}

func TestDegradedNodeRollsBackUpdatedNodes(t *testing.T) {
	forEachBackend(t, "a b c d", func(f *fixture) {
		f.deployAndSucceed(siteA)
		bad := f.deploy(siteA, oneByOne.Merge(api.RolloutPolicy{OnFailure: api.OnFailureRollback}))
		f.completeCommands("a:2")
		f.completeCommands("b:2")
		f.setOffline("b")
		f.reportState("a", api.DeploymentDegraded)
		f.wantCommands("a:1")
		f.wantContains("images", f.commands("a")[0].payload.Images, imageID(1))
		f.succeed("a")
		undo := f.wantRollout(api.RolloutCompleted, "offline:1 succeeded:1")
		page, err := f.Controller.ListRollouts(f.ctx, api.ListRolloutsRequest{App: "web", State: api.RolloutRolledBack})
		if err != nil || len(page.Items) != 1 ||
			page.Items[0].ID != bad.Rollout.ID || page.Items[0].RollbackID != undo.ID {
			f.t.Errorf("ListRollouts() = %+v, %v; want the rollout that %s undid", page, err, undo.ID)
		}
		f.setOffline("")
		f.completeCommands("b:1")
		f.wantCommands("")
		f.wantStatus("revision 2 was rolled back")
	})
}

func TestRolloutPausesIfRollbackIsImpossibleOrFails(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		policy := oneByOne.Merge(api.RolloutPolicy{OnFailure: api.OnFailureRollback})
		f.deploy(siteA, policy)
		f.fail("a")
		f.wantRollout(api.RolloutPaused, "nothing to roll back to")
		f.deployAndSucceed(siteA)
		f.deploy(siteA, policy)
		f.completeCommands("a:3")
		f.wantCommands("b:3")
		f.reportState("a", api.DeploymentDegraded)
		f.succeed("b")
		f.wantCommands("a:2")
		f.fail("a")
		f.wantRollout(api.RolloutPaused, "Revision:2")
		f.wantCommands("")
	})
}

func TestOfflineNodesCountAsNeitherFailedNorSucceeded(t *testing.T) {
	forEachBackend(t, "a b c d", func(f *fixture) {
		f.deploy(siteA, oneByOne.Merge(api.RolloutPolicy{MaxParallel: "2"}))
		f.setOffline("a")
		f.wantCommands("b:1") // another canary
		f.setOffline("a b c d")
		f.wantRollout(api.RolloutRunning, "[offline:4]")
		f.wantCommands("")
		f.setOffline("a b c")
		f.completeCommands("d:1")
		f.wantRollout(api.RolloutCompleted, "offline:3 succeeded:1")
		f.wantStatus("3 nodes are not up to date")
		f.setOffline("")
		f.completeCommands("a:1 b:1")
		f.completeCommands("c:1")
	})
}

func TestCommandThatExpiresDuringDowntimeIsSentAgain(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.deploy(siteA, oneByOne)
		f.Clock.Advance(api.DefaultCommandTTL + time.Hour)
		f.restart()
		f.check(f.Commands.Expire(f.ctx))
		f.heartbeat()
		f.completeCommands("a:1")
		f.wantCommands("b:1")
	})
}

func TestNodesGoingOfflineAfterAckPauseRollout(t *testing.T) {
	forEachBackend(t, "a b c", func(f *fixture) {
		f.deploy(siteA, oneByOne)
		f.ack("a")
		f.setOffline("a")
		f.wantCommands("a:1 b:1")
		f.ack("b")
		f.setOffline("a b")
		f.wantRollout(api.RolloutPaused, "2 nodes went offline")
		f.must(f.resume(false))
		f.wantCommands("a:1 b:1 c:1")
	})
}

func TestDeployToNamedOfflineNodeIsQueuedButNotRetriedAfterExpiry(t *testing.T) {
	forEachBackend(t, "a", func(f *fixture) {
		f.setOffline("a")
		f.deploy(api.Placement{Node: "a"}, oneByOne)
		f.wantCommands("a:1")
		page, err := f.Controller.ListRolloutNodes(f.ctx, api.ListRolloutNodesRequest{Rollout: "web"})
		f.check(err)
		f.wantContains("nodes", page.Items, "Message:waiting for")
		f.Clock.Advance(api.DefaultCommandTTL)
		f.check(f.Commands.Expire(f.ctx))
		f.wantRollout(api.RolloutFailed, "expired")
		f.Clock.Advance(24 * time.Hour)
		f.setOffline("")
		f.wantCommands("")
	})
}

func TestUpdatesOfSupersededRolloutCountTowardMaxParallel(t *testing.T) {
	forEachBackend(t, "a b c", func(f *fixture) {
		f.deploy(siteA, oneByOne)
		f.completeCommands("a:1")
		f.wantCommands("b:1")
		f.deploy(siteA, oneByOne)
		f.wantCommands("b:1 b:2")
		f.setNode("b", "labels", "{}")
		f.deploy(siteA, oneByOne)
		f.wantRollout(api.RolloutRunning, "waiting for earlier updates")
		f.completeCommands("b:1 b:2")
		f.wantCommands("a:3")
	})
}

func TestCanceledRolloutsAreNotRollbackTargets(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.deployAndSucceed(siteA)
		for range api.RetainedRevisions + 1 {
			f.deploy(siteA, oneByOne)
			f.succeed("a")
		}
		f.wantCommands("b:12")
		f.must(f.Controller.CancelRollout(f.ctx, latestRollout))
		f.wantRollout(api.RolloutCanceled, "skipped:1 succeeded:1")
		f.elapse(time.Second)
		f.check(f.Apps.Prune(f.ctx, store.Retention{Rows: 1}))
		if got := f.Count(f.t, `FROM rollouts`); got != api.RetainedRevisions+1 {
			f.t.Errorf("got %d rollouts, want one for each retained revision", got)
		}
		f.join("c")
		f.completeCommands("c:1")
		res, err := f.Apps.Rollback(f.ctx, api.RollbackAppRequest{App: "web"})
		f.check(err)
		f.wantContains("rollback", res, "RestoredRevision:1 ")
	})
}

func TestResumeNeedsAdminForHostAccess(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.service.Mounts = []api.Mount{{Type: api.MountBind, Source: "/etc", Target: "/host"}}
		f.deploy(siteA, oneByOne)
		f.ctx = servertest.Operator(f.t, api.ScopeDeploy, "web")
		f.must(f.Controller.PauseRollout(f.ctx, latestRollout))
		f.completeCommands("a:1")
		_, err := f.resume(false)
		servertest.WantCode(f.t, "ResumeRollout()", err, api.InsufficientScope)
		f.wantCommands("")
	})
}

func TestLargeBatchWithConcurrentControllers(t *testing.T) {
	forEachBackend(t, "a", func(f *fixture) {
		var names string
		for i := range 69 {
			names += fmt.Sprintf(" n%02d", i)
		}
		f.join(names)
		res := f.deploy(siteA, atOnce.Merge(api.RolloutPolicy{MaxParallel: "60"}))
		f.wantContains("rollout", res.Rollout, "pending:20 updating:50")
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() {
				if err := f.Restarted().Controller.Reconcile(f.ctx); err != nil {
					f.t.Error(err)
				}
			})
		}
		wg.Wait()
		if got := len(f.commands("")); got != 60 {
			f.t.Errorf("got %d commands, want 60", got)
		}
		f.must(f.Controller.CancelRollout(f.ctx, latestRollout))
		f.wantCommands("")
	})
}

func TestRunReactsToChangesAndIdlesWithoutWrites(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, fleet *servertest.Fleet) {
		const interval = time.Minute
		f := newFixture(t, fleet, "a b")
		ctx, cancel := context.WithCancel(f.ctx)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		wg.Go(func() { f.Controller.Run(ctx, interval) })
		wg.Go(func() {
			req := api.DeployAppRequest{App: "web", AppDefinition: f.definition(siteA, oneByOne)}
			req.Wait = 30
			res, err := f.Apps.Deploy(ctx, req)
			if err != nil || res.HTTPStatus() != 200 || len(res.Items) != 2 {
				t.Errorf("Deploy() = %+v, %v; want it to wait for both batches", res, err)
			}
		})
		succeedWithin := func(node string, d time.Duration) {
			time.Sleep(d)
			synctest.Wait()
			if len(f.commands(node)) != 1 {
				t.Fatalf("node %s has no command after %v", node, d)
			}
			f.succeed(node)
		}
		succeedWithin("a", 0)
		succeedWithin("b", time.Second)
		time.Sleep(interval)
		f.join("c")
		succeedWithin("c", interval)
		before := f.Store.Stats().Updates
		time.Sleep(20 * interval)
		if got := f.Store.Stats().Updates - before; got != 0 {
			t.Errorf("got %d writes while idle, want none", got)
		}
	})
}

func TestOfflineNodesDoNotSkipTheHealthWait(t *testing.T) {
	forEachBackend(t, "a b", func(f *fixture) {
		f.deployAndSucceed(siteA)
		f.setOffline("b")
		f.deploy(siteA, oneByOne.Merge(api.RolloutPolicy{MinHealthyS: new(10)}))
		f.completeCommands("a:2")
		f.wantRollout(api.RolloutRunning, "to stay healthy")
		f.reportState("a", api.DeploymentDegraded)
		f.wantRollout(api.RolloutPaused, "the canary failed")
		f.must(f.resume(false))
		f.completeCommands("a:2")
		f.elapse(10 * time.Second)
		f.wantRollout(api.RolloutCompleted, "offline:1 succeeded:1")
	})
}
