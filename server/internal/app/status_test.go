package app_test

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestStatusWhenNothingRuns(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.put(appWithImage("web:1")).must(t)
		f.reportUnexpected(unexpectedReport("dep_1", "web")).must(t)
		contains(t, "message", f.get().must(t).Status.Message, "orphaned on node-1")
		for state, want := range map[api.InstanceState]api.AppState{
			api.InstanceCompleted: api.AppCompleted, api.InstanceStopped: api.AppStopped,
		} {
			instance := readyInstance
			instance.State = state
			f.deployWithResult(appWithImage("web:1"), success(api.DeployResult{Instances: []api.Instance{instance}}))
			equal(t, "state", f.get().must(t).Status.State, want)
		}
	})
}

func TestStatusAfterFailedUpdate(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		f.deploySuccessfully()
		f.deployWithResult(appWithImage("web:2"),
			api.Result{Status: api.OutcomeFailed, Error: "revision 2 of web failed: boom"})
		status := f.get().must(t).Status
		equal(t, "fallback revision", status.FallbackRevision, 1)
		equal(t, "message", status.Message, "revision 2 failed on node-1: boom")
		contains(t, "warnings", f.plan(api.AppDefinition{}).must(t).Warnings, "revision 2, which failed")
		omits(t, "warnings", f.plan(appWithImage("web:3")).must(t).Warnings, "failed")
		f.deploySuccessfully()
		equal(t, "fallback revision", f.get().must(t).Status.FallbackRevision, 0)
	})
}

func TestSupersededDeploymentNamesItsSuccessor(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		d := f.queueDeploy()
		f.ack(d)
		equal(t, "message", f.wantState(d.ID, api.DeploymentStarting, "").Message, "")
		f.queueDeploy()
		f.agent.Run(t, d.CommandID, api.Result{Status: api.OutcomeSuperseded})
		f.wantState(d.ID, api.DeploymentReplaced, "superseded by revision 2")
	})
}

func TestPayloadDependsOnOperation(t *testing.T) {
	forEachBackend(t, func(t *testing.T, f *fixture) {
		check := func(name string, res outcome[api.DeployAppResponse], keepStopped, requireVolumes bool) {
			p := f.ack(res.must(t).Items[0]).payload
			equal(t, name+": keep_stopped", p.KeepStopped, keepStopped)
			equal(t, name+": require_volumes", p.RequireVolumes, requireVolumes)
		}
		f.deploySuccessfully()
		check("env", f.setEnv("A"), true, true)
		check("rollback", f.rollback(1), false, true)
		check("deploy", f.deploy(api.AppDefinition{}), false, false)
	})
}
