package app_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func TestDeploymentStateFollowsCommand(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		check := func(want api.DeploymentState, message string, act func(commandID string)) {
			t.Helper()
			d := f.queueDeploy()
			act(d.CommandID)
			f.wantState(d.ID, want, message)
			kinds := f.EventKinds(t, d.ID)
			equal(t, "first event", kinds[0], "deployment_waiting")
			equal(t, "last event", kinds[len(kinds)-1], "deployment_"+string(want))
		}
		result := func(r api.Result) func(string) { return func(id string) { f.agent.Run(t, id, r) } }
		crashed := readyInstance
		crashed.State = api.InstanceFailed

		check(api.DeploymentWaiting, "waiting for node node-1, not seen yet", func(string) { f.agent.Fetch(t) })
		check(api.DeploymentStarting, "", func(id string) { f.agent.AckSecrets(t, id) })
		check(api.DeploymentRunning, "", result(deployed))
		check(api.DeploymentDegraded, "web: failed",
			result(success(api.DeployResult{Instances: []api.Instance{crashed}})))
		check(api.DeploymentUnknown, "no instances", result(succeeded))
		check(api.DeploymentUnknown, "no instances", result(success([]int{7})))
		check(api.DeploymentUnknown, "no instances", result(success(api.DeployResult{})))
		check(api.DeploymentFailed, "no such image", result(failed))
		check(api.DeploymentFailed, "no error message", result(api.Result{Status: api.OutcomeFailed}))
		check(api.DeploymentFailed, "too late", result(api.Result{Status: api.OutcomeRejected, Error: "too late"}))
		check(api.DeploymentReplaced, "newer revision", result(api.Result{Status: api.OutcomeSuperseded}))
		check(api.DeploymentUnknown, "crashed", result(api.Result{Status: api.OutcomeUnknown, Error: "crashed"}))
		check(api.DeploymentFailed, "fetched it; nothing was changed", func(string) { f.expireCommands() })
		check(api.DeploymentFailed, "acknowledged it; nothing was changed", func(id string) {
			f.agent.Fetch(t)
			f.Clock.Advance(api.DefaultCommandTTL)
			servertest.WantCode(t, "Ack()", f.agent.Ack(t, id), api.CommandExpired)
		})
		check(api.DeploymentFailed, "canceled", func(id string) {
			try(f.Commands.Cancel(f.ctx, api.CancelCommandRequest{ID: id})).must(t)
		})
	})
}

func TestOnlySuccessfulDeployReplacesPrevious(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		first, second := f.deploySuccessfully(), f.deployWithResult(appWithImage("web:2"), failed)
		f.wantState(first.ID, api.DeploymentRunning, "")
		third := f.queueDeploy()
		f.ack(third)
		f.reportStates(stateReport(first.ID, api.DeploymentRemoved)).must(t) // arrives before the result
		f.agent.Run(t, third.CommandID, deployed)
		f.wantState(first.ID, api.DeploymentReplaced, "by revision 3")
		f.wantState(second.ID, api.DeploymentFailed, "no such image")
		equal(t, "instances", f.wantState(third.ID, api.DeploymentRunning, "").Instances, []api.Instance{readyInstance})
		equal(t, "active", f.heartbeatActiveIDs(), []string{third.ID})
	})
}

func TestResultsOutOfOrder(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		first, removal, second := f.queueDeploy(), f.remove(false), f.deploySuccessfully()
		f.agent.Run(t, first.CommandID, deployed)
		f.finish(removal, succeeded)
		stop := try(f.Apps.Stop(f.ctx, wholeApp))
		f.finish(try(f.Apps.Start(f.ctx, wholeApp)), success(stateReport(second.ID, api.DeploymentRunning)))
		f.finish(stop, success(stateReport(second.ID, api.DeploymentStopped)))
		f.wantState(first.ID, api.DeploymentReplaced, "by revision 2")
		f.wantState(second.ID, api.DeploymentRunning, "")
	})
}

func TestLateResults(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		abandoned, lost, replaced := f.queueDeploy(), f.queueDeploy(), f.queueDeploy()
		f.heartbeatActiveIDs()
		f.FlushAndSweep(t)
		for _, d := range []api.Deployment{abandoned, lost, replaced} {
			f.ack(d)
		}
		try(f.Commands.Abandon(f.ctx, api.AbandonCommandRequest{ID: abandoned.CommandID, Reason: "stuck"})).must(t)
		restarted := f.onNode(f.agent.LoseJournal(t))
		f.wantState(abandoned.ID, api.DeploymentUnknown, "stuck")
		f.wantState(lost.ID, api.DeploymentUnknown, "journal_lost")
		for _, d := range []api.Deployment{abandoned, lost} {
			try(f.agent.Result(t, d.CommandID, deployed)).must(t)
			f.wantState(d.ID, api.DeploymentRunning, "")
		}
		latest := restarted.deploySuccessfully()
		equal(t, "command state", try(f.agent.Result(t, replaced.CommandID, deployed)).must(t), api.Lost)
		f.wantState(replaced.ID, api.DeploymentReplaced, "by revision 4")
		equal(t, "active", restarted.heartbeatActiveIDs(), []string{latest.ID})
	})
}

func TestDeployWaitsForResult(t *testing.T) {
	servertest.EachDBSynctest(t, func(t *testing.T, fleet *servertest.Fleet) {
		f, start := newFixture(t, fleet), time.Now()
		req := api.DeployAppRequest{
			App: "web", AppDefinition: appWithImage("x"), WriteOptions: api.WriteOptions{Wait: 30},
		}
		equal(t, "status after a timeout", try(f.Apps.Deploy(f.ctx, req)).must(t).HTTPStatus(), 202)
		equal(t, "wait", time.Since(start), 30*time.Second)

		ctx, disconnect := context.WithCancel(f.ctx)
		responses := make(chan outcome[api.DeployAppResponse])
		deploy := func() { responses <- try(f.Apps.Deploy(ctx, req)) }
		go deploy()
		synctest.Wait()
		f.agent.Run(t, try(f.Commands.List(f.ctx, api.ListCommandsRequest{})).must(t).Items[0].ID, deployed)
		equal(t, "status after a result", (<-responses).must(t).HTTPStatus(), 200)

		go deploy()
		synctest.Wait()
		disconnect()
		equal(t, "state after a disconnect", (<-responses).must(t).Items[0].State, api.DeploymentWaiting)
	})
}

func TestRevokeMakesDeploymentsUnknown(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		running, starting, waiting := f.deploySuccessfully(), f.queueDeploy(), f.queueDeploy()
		f.ack(starting)
		f.revoke()
		f.revoke()
		f.wantState(waiting.ID, api.DeploymentFailed, "nothing was changed")
		for _, d := range []api.Deployment{running, starting} {
			f.wantState(d.ID, api.DeploymentUnknown, "node_revoked")
			equal(t, "events", f.Count(t, `FROM events WHERE subject = $1 AND kind = 'deployment_unknown'`, d.ID), 1)
		}
	})
}

func TestNodeLeaves(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		d, acked, queued := f.deploySuccessfully(), f.queueDeploy(), f.queueDeploy()
		f.ack(acked)
		leave := func(force bool) outcome[api.LeaveResponse] {
			return try(f.Enroll.Leave(f.agent.Context(t.Context()), api.LeaveRequest{Force: force}))
		}
		refused := leave(false)
		refused.wantError(t, api.WorkloadsRunning, "")
		equal(t, "workloads", api.AsError(refused.err).Workloads, []string{d.ID, acked.ID, queued.ID})
		equal(t, "status", leave(true).must(t).Status, api.StatusLeft)
		f.wantState(d.ID, api.DeploymentFailed, "left the fleet")
		for id, want := range map[string]api.State{acked.CommandID: api.Lost, queued.CommandID: api.Canceled} {
			equal(t, "command state", f.CommandStatus(t, id).State, want)
			equal(t, "reason", f.CommandStatus(t, id).Reason, "node_left")
		}
		leave(false).wantError(t, api.NodeRevoked, "")
		contains(t, "events", f.EventKinds(t, f.agent.ID), `"node_left"]`)
		f.join("node-1") // the name is free again
	})
}
