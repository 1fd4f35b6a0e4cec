package app_test

import (
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

func TestReportUpdatesState(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		d, neverRan, waiting := f.deploySuccessfully(), f.deployWithResult(appWithImage("x"), failed), f.queueDeploy()
		want := f.EventKinds(t, d.ID)
		for _, s := range []api.DeploymentState{
			api.DeploymentDegraded, api.DeploymentUnknown, api.DeploymentRunning,
			api.DeploymentStopped, api.DeploymentRemoved,
		} {
			equal(t, "active", f.heartbeatActiveIDs(), []string{d.ID})
			for range 2 {
				f.reportStates(stateReport(d.ID, s), stateReport(neverRan.ID, s), stateReport(waiting.ID, s)).must(t)
			}
			f.wantState(d.ID, s, "")
			want = append(want, "deployment_"+string(s))
		}
		f.reportStates(stateReport(d.ID, api.DeploymentRunning)).must(t)
		equal(t, "events", f.EventKinds(t, d.ID), want)
		equal(t, "active", len(f.heartbeatActiveIDs()), 0)
		f.wantState(neverRan.ID, api.DeploymentFailed, "no such image")
		f.wantState(waiting.ID, api.DeploymentWaiting, "")
	})
}

// A progress report sets the message of a deployment that is starting. It is ignored
// once the deploy has finished.
func TestProgressReports(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		d := f.queueDeploy()
		f.ack(d)
		progress := api.DeploymentReport{DeploymentID: d.ID, State: api.DeploymentStarting, Message: "pulling"}
		f.reportStates(progress, stateReport("raw-command", api.DeploymentStarting)).must(t)
		f.wantState(d.ID, api.DeploymentStarting, "pulling")
		f.agent.Run(t, d.CommandID, deployed)
		f.reportStates(progress).must(t)
		equal(t, "message", f.wantState(d.ID, api.DeploymentRunning, "").Message, "")
	})
}

func TestNodeCannotAffectOtherNodes(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		victim, hostile := f.deploySuccessfully(), f.onNode(f.join("hostile"))
		own := hostile.deployWithResult(appWithPlacement(api.Placement{Node: "hostile"}), deployed)
		for _, id := range []string{victim.ID, "dep_0"} {
			hostile.report(api.Report{
				Deployments: []api.DeploymentReport{
					stateReport(own.ID, api.DeploymentStopped), stateReport(id, api.DeploymentStopped),
				},
				Events: []api.EventReport{{Kind: "forged"}},
			}).wantError(t, api.NotOwner, id)
		}
		hostile.reportStates(stateReport(victim.ID, api.DeploymentStarting)).wantError(t, api.NotOwner, "")
		hostile.reportUnexpected(unexpectedReport(victim.ID, "web")).wantError(t, api.NotOwner, "")
		hostile.finish(try(f.Apps.Stop(f.ctx, api.ChangeAppRequest{App: "web", Node: "hostile"})),
			success(stateReport(victim.ID, api.DeploymentStopped)))
		raw := hostile.agent.Send(t, api.SendCommandRequest{Kind: "deploy", Payload: toJSON(api.DeployPayload{
			DeploymentID: victim.ID, AppID: victim.AppID, App: "web", Revision: 9, Spec: *appWithImage("x").Spec,
		})})
		hostile.agent.Run(t, raw.ID, failed)
		f.wantState(victim.ID, api.DeploymentRunning, "")
		f.wantState(own.ID, api.DeploymentRunning, "")
		equal(t, "events of rejected reports", f.Count(t, `FROM events WHERE kind = 'agent_forged'`), 0)

		hostile.reportUnexpected(unexpectedReport("dep_1", "web")).must(t)
		f.as(api.ScopeDeploy).deploy(appWithImage("web:2")).must(t)
	})
}

func TestAgentEventsAreRateLimited(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		flood := func(f *fixture) int {
			f.report(api.Report{Events: slices.Repeat([]api.EventReport{{Kind: "x"}}, 97)}).must(t)
			try(f.agent.Result(t, "cmd_0", succeeded)).must(t)
			f.reportUnexpected(unexpectedReport("dep_0", "web")).must(t)
			f.reportStates(stateReport("dep_0", api.DeploymentRemoved)).must(t)
			return f.Count(t, `FROM events WHERE node_id = $1
				AND kind IN ('agent_x', 'result_for_unknown_command', 'orphan_found', 'orphan_removed')`, f.agent.ID)
		}
		for _, want := range []int{100, 200, 300, 400, 500, 500} {
			equal(t, "events", flood(f), want)
		}
		equal(t, "events of another node", flood(f.onNode(f.join("other"))), 100)
		f.Clock.Advance(time.Hour)
		equal(t, "events an hour later", flood(f), 600)
	})
}

func TestFlappingDoesNotFloodEvents(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		d := f.deploySuccessfully()
		f.Exec(t, `INSERT INTO events (id, at, kind, node_id)
			WITH RECURSIVE n (i) AS (SELECT 10001 UNION ALL SELECT i + 1 FROM n WHERE i < 11000)
			SELECT 'evt_' || i, CAST($1 AS BIGINT), 'deployment_degraded', CAST($2 AS TEXT) FROM n`,
			f.Clock.Now().UnixMilli(), f.agent.ID)
		before := f.Count(t, `FROM events`)
		for hours, s := range []api.DeploymentState{api.DeploymentStopped, api.DeploymentDegraded} {
			f.reportStates(stateReport(d.ID, s)).must(t)
			f.wantState(d.ID, s, "")
			equal(t, "new events", f.Count(t, `FROM events`)-before, hours)
			f.Clock.Advance(time.Hour)
		}
	})
}

func TestReportReactivatesDeploymentUnlessStale(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		old, asOf, current := f.deploySuccessfully(), f.Clock.Now(), f.deploySuccessfully()
		report := api.Report{
			AsOf:                  &asOf,
			Deployments:           []api.DeploymentReport{stateReport(current.ID, api.DeploymentDegraded)},
			UnexpectedDeployments: []api.UnexpectedDeployment{unexpectedReport(old.ID, "web")},
		}
		f.report(report).must(t)
		f.wantState(current.ID, api.DeploymentRunning, "")
		asOf = f.Clock.Now()
		f.report(report).must(t)
		f.wantState(old.ID, api.DeploymentRunning, "was marked replaced")
		f.wantState(current.ID, api.DeploymentRemoved, "reverted to revision 1")
		equal(t, "active", f.heartbeatActiveIDs(), []string{old.ID})
		equal(t, "commands", f.Count(t, `FROM commands`), 2)
	})
}

// The node's state goes back to before the third deploy, as after a disk restore. The
// server accepts the node's report that the second deployment is running again.
func TestRevertedNodeReportsOlderDeployment(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		first, second, third := f.deploySuccessfully(), f.deploySuccessfully(), f.deploySuccessfully()
		f.agent = f.agent.WithSession("e1", 2, "r2")
		hello := api.HeartbeatRequest{
			Hello: &api.Hello{}, Applied: &api.JournalProgress{Commands: f.CommandStatus(t, second.CommandID).Seq},
		}
		equal(t, "active", f.agent.Heartbeat(t, hello).ActiveDeployments, []string{second.ID, third.ID})
		f.wantState(first.ID, api.DeploymentReplaced, "by revision 2")
		f.wantState(second.ID, api.DeploymentUnknown, "reverted")
		f.reportStates(stateReport(second.ID, api.DeploymentRunning, readyInstance),
			stateReport(third.ID, api.DeploymentRemoved)).must(t)
		f.wantState(second.ID, api.DeploymentRunning, "")
		f.wantState(third.ID, api.DeploymentRemoved, "")
		equal(t, "active", f.agent.Heartbeat(t, hello).ActiveDeployments, []string{second.ID})
	})
}
