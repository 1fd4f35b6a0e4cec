package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

type nodeCounts = map[api.RolloutNodeState]int

func largeRollout(state api.RolloutState, counts nodeCounts) api.Rollout {
	r := rolloutOf()
	r.State, r.Nodes, r.Counts = state, 5000, counts
	return r
}

// manyDeployments returns n running deployments, two of them with a stale image.
func manyDeployments(n int) (items []api.Deployment) {
	for i := range n {
		d := deployment(fmt.Sprint("dep_", i), fmt.Sprintf("n%04d", i), api.DeploymentRunning, "")
		d.NodeID = "node_" + d.Node
		if i < 2 {
			d.Images["web"], d.Warnings = api.NodeImage{ID: "sha256:0011"}, []string{"using a cached image"}
		}
		items = append(items, d)
	}
	return items
}

func TestDeploySummarizesManyNodes(t *testing.T) {
	f := newDeployServer(t)
	started := largeRollout(api.RolloutRunning, nodeCounts{"updating": 1})
	ended := largeRollout(api.RolloutCompleted, nodeCounts{"succeeded": 4893, "failed": 100, "offline": 7})
	ended.Failures = []api.FailureGroup{{Cause: "out of memory", Count: 100, Nodes: []string{"a", "b"}}}
	stub(f, api.DeployApp, api.DeployAppResponse{Revision: 4, Rollout: started})
	stub(f, api.GetRollout, ended)
	stub(f, api.ListDeployments, api.Page[api.Deployment]{Items: manyDeployments(maxResultItems), Next: "more"})
	stub(f, api.ListRolloutNodes, api.Page[api.RolloutNode]{Items: []api.RolloutNode{{Node: "c"}}, Next: "more"})
	code, out, errOut := f.run("deploy web")
	if code != 1 || len(out+errOut) > 2000 || len(f.requests) != 5 {
		t.Errorf("exit code %d, requests %q; want exit code 1, 5 requests and at most 2000 bytes of output:\n%s%s",
			code, f.requests, out, errOut)
	}
	checkContains(t, out, "a, b and 98 more: out of memory\n", "c and 6 more: offline; will catch up")
	checkContains(t, errOut,
		"batch 1: 0/5000 updated, 1 updating\n",
		"warning: n0000, n0001: using a cached image\n",
		"different images for service web of revision 4:\n  n0000, n0001: sha256:0011\n",
		"completed: 4893/5000 updated, 100 failed, 7 offline\n")
}

func TestRolloutExitCodes(t *testing.T) {
	for _, tt := range []struct {
		state  api.RolloutState
		counts nodeCounts
		code   int
		want   string
	}{
		{api.RolloutCompleted, nodeCounts{"succeeded": 4999, "offline": 1}, 0, "1 node: offline"},
		{api.RolloutCompleted, nodeCounts{"succeeded": 4999, "failed": 1}, 1, "rollout status web --nodes"},
		{api.RolloutPaused, nodeCounts{"failed": 1}, 1, "beckon app rollback web"},
		{api.RolloutPaused, nil, 1, "continue with: beckon rollout resume web"},
		{api.RolloutFailed, nodeCounts{"failed": 5000}, 1, "5000 failed"},
		{api.RolloutRolledBack, nil, 1, "follow the rollback"},
		{api.RolloutCanceled, nil, 1, "keep this revision"},
		{api.RolloutSuperseded, nil, 1, "follow the newer rollout"},
		{api.RolloutRunning, nodeCounts{"offline": 5000}, 8, "waiting for a node to reconnect"},
	} {
		f, r := newDeployServer(t), largeRollout(tt.state, tt.counts)
		stub(f, api.DeployApp, api.DeployAppResponse{Revision: 4, Rollout: r})
		stub(f, api.GetRollout, r)
		for _, line := range []string{"deploy web", "rollout status web --watch"} {
			code, out, errOut := f.run(line + " --timeout 1ms")
			if code != tt.code || code != 0 && strings.Contains(errOut, "is running on") {
				t.Errorf("%s with a %s rollout: exit %d, want %d\n%s", line, tt.state, code, tt.code, errOut)
			}
			checkContains(t, out+errOut, tt.want)
		}
	}
}

func TestDeployIgnoresRemovedAppWithTheSameName(t *testing.T) {
	f := newDeployServer(t)
	running := deployment(idDep1, "web-1", api.DeploymentRunning, "")
	old := deployment(idDep2, "web-2", api.DeploymentRemoved, "")
	old.CreatedAt = *ago(time.Hour)
	res := deployResponse(deployment(idDep1, "web-1", api.DeploymentWaiting, ""))
	res.Rollout.CreatedAt = running.CreatedAt
	stub(f, api.DeployApp, res)
	stub(f, api.GetRollout, rolloutOf(running))
	stub(f, api.ListDeployments, deploymentPage(running, old))
	if code, out, errOut := f.run("deploy web"); code != 0 || strings.Contains(out+errOut, "web-2") {
		t.Errorf("exit %d, want 0 and no mention of web-2:\n%s%s", code, out, errOut)
	}
}

func TestPlacementAndRolloutFlags(t *testing.T) {
	f := newDeployServer(t)
	app := webApp()
	app.Placement.Count = 2
	stub(f, api.GetApp, app)
	for args, want := range map[string]string{
		"--count 3":                          `{"labels":{"role":"web"},"count":3}`,
		"--spread zone":                      `{"labels":{"role":"web"},"count":2,"spread":"zone"}`,
		"--label a=b":                        `{"labels":{"a":"b"}}`,
		"--min-healthy 0s":                   `{"rollout":{"min_healthy_s":0}}`,
		"--max-parallel 5% --max-failures 2": `{"rollout":{"max_parallel":"5%","max_failures":2}}`,
	} {
		f.run("deploy web --dry-run " + args)
		checkContains(t, f.lastRequest(), want)
	}
	for _, args := range []string{
		"--count 0", "--node a --count 1", "--label a=b --spread zone", "--canary -1", "--max-parallel 0",
		"--max-failures 0", "--on-failure ignore", "--min-healthy 1500ms", "--min-healthy -1s",
	} {
		if code, _, errOut := f.run("deploy web --dry-run " + args); code != 2 {
			t.Errorf("deploy %s: exit %d, want 2\n%s", args, code, errOut)
		}
	}
}

func TestAppShowSummarizesManyNodes(t *testing.T) {
	f, items := newFakeServer(t), manyDeployments(5000)
	for i := range 100 {
		items[i].Revision, items[i].State = 3, api.DeploymentDegraded
	}
	stub(f, api.GetApp, webApp())
	stub(f, api.GetRollout, largeRollout(api.RolloutPaused, nodeCounts{"succeeded": 4900}))
	stub(f, api.ListDeployments, deploymentPage(items...), deploymentPage())
	code, out, errOut := f.run("app show web")
	if code != 0 || strings.Count(out+errOut, "\n") > 40 {
		t.Errorf("exit %d, want 0 and about a screen of output:\n%s%s", code, out, errOut)
	}
	checkContains(t, out,
		"paused, 4900/5000 updated", "100 on revision 3, 4900 on revision 4", "5000 running (healthy)")
}

func TestAppShowReadsOnePagePerState(t *testing.T) {
	f, items := newFakeServer(t), manyDeployments(api.MaxPage)
	items[0].Revision = 3
	stub(f, api.GetApp, webApp())
	stub(f, api.GetRollout, largeRollout(api.RolloutCompleted, nodeCounts{"succeeded": 5000}))
	stub(f, api.ListDeployments, api.Page[api.Deployment]{Items: items, Next: "more"}, deploymentPage())
	code, out, errOut := f.run("app show web")
	if code != 0 || strings.Contains(out, "on revision") {
		t.Errorf("exit %d, want 0 and no totals by revision:\n%s%s", code, out, errOut)
	}
	checkContains(t, errOut, "a sample of 200 deployments")
}

// The response to a restart of many nodes lists only a sample of the commands, here
// all successful. The CLI must take the overall result from the batch instead.
func TestOperationResultComesFromItsBatch(t *testing.T) {
	for state, want := range map[api.State]string{
		api.Succeeded: "restart of web: 5000 succeeded of 5000\n",
		api.Failed:    "web-1, web-2: failed: the instance exited with code 3",
		api.Canceled:  "web-1, web-2: canceled",
	} {
		f := newFakeServer(t)
		stub(f, api.RestartApp, api.AppCommands{
			Batch: &api.Batch{ID: "bat_1", State: api.BatchRunning, Nodes: 5000},
			Items: []api.CommandStatus{restartCommand(idCmd1, "web-3", api.Succeeded)},
		})
		counts := map[api.State]int{api.Succeeded: 4998}
		counts[state] += 2
		stub(f, api.GetBatch, api.Batch{ID: "bat_1", State: api.BatchDone, Nodes: 5000, Commands: counts})
		stub(f, api.ListCommands, api.Page[api.CommandStatus]{Items: []api.CommandStatus{
			restartCommand(idCmd1, "web-1", state), restartCommand(idCmd2, "web-2", state),
		}})
		code, out, errOut := f.run("app restart web")
		if (code == 0) != (state == api.Succeeded) {
			t.Errorf("two commands %s: exit %d\n%s", state, code, errOut)
		}
		checkContains(t, out, want)
	}
}

func TestDrainFailsIfNodeIsUncordoned(t *testing.T) {
	f, node := newFakeServer(t), web1()
	stub(f, api.UpdateNode, api.NodeUpdate{Node: node})
	stub(f, api.ListNodeApps, api.Page[api.NodeApp]{})
	stub(f, api.GetNode, node)
	code, out, errOut := f.run("node drain web-1")
	checkOutput(t, "node drain", code, out, errOut, 1, "",
		"beckon: the drain stopped because node web-1 was uncordoned\n")
}

func TestRolloutPausedByServerRestoreSuggestsFleetResume(t *testing.T) {
	f, r := newFakeServer(t), largeRollout(api.RolloutPaused, nil)
	r.NeedsFleetResume = true
	stub(f, api.GetRollout, r)
	_, _, errOut := f.run("rollout status web")
	if !strings.Contains(errOut, "beckon fleet resume") || strings.Contains(errOut, "rollout resume") {
		t.Errorf("stderr = %q, want it to suggest only resuming the fleet", errOut)
	}
}
