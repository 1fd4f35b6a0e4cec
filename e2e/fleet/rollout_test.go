package fleet

import (
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

func TestFleetConverges(t *testing.T) {
	one := newFleet(t)
	two := one.AddNode("node-2")
	one.Beckon("deploy")
	waitForVersion("v1", one, two)

	// A bad revision stops after the first batch.
	setVersion(one, "broken")
	one.BeckonFails("exited with code 3", "deploy")

	// While that rollout is paused, a new node gets the last completed revision.
	three := one.AddNode("node-3")
	waitForVersion("v1", one, two, three)
	if r, n := latestRollout(one), countDeployments(one, 2); r.State != api.RolloutPaused || n != 1 {
		t.Fatalf("rollout is %s and reached %d nodes, want paused and 1", r.State, n)
	}

	// An offline node does not block a rollout, and catches up later.
	three.Node.Process.Kill()
	setVersion(one, "v2")
	suite.ExpectContains(t, one.Beckon("deploy"), "offline", "node-3")
	waitForVersion("v2", one, two)
	waitForVersion("v1", three)
	three.Node.Start("")
	waitForVersion("v2", three)
	if !testenv.IsFull() {
		return // e2e/cli/testdata/placement.txtar covers changes of placement
	}

	// A relabeled node loses the app and keeps its volume.
	two.Exec("shop", "web", "echo 42 >/data/order")
	suite.ExpectContains(t, one.Beckon("node", "label", "node-2", "machine-", "--yes"), "shop")
	waitForRemoval(t, two)
	one.Beckon("node", "label", "node-2", "machine=this")
	waitForVersion("v2", two)
	if got := two.Exec("shop", "web", "cat /data/order"); got != "42" {
		t.Errorf("volume contains %q, want 42", got)
	}

	// Restricting the app to node-3 removes it from the other nodes. It stays on
	// that node when the node is renamed.
	if out := one.Beckon("deploy", "--node", "node-3"); strings.Count(out, "node-1, node-2") != 1 {
		t.Errorf("want the nodes that lose the app to be listed once:\n%s", out)
	}
	waitForRemoval(t, one)
	waitForRemoval(t, two)
	one.Beckon("node", "rename", "node-3", "berlin")
	three.WaitForResponse(8080, "v2 berlin")
}

func TestFailureRollsBackUpdatedNodes(t *testing.T) {
	testenv.SkipUnlessFull(t)
	one := newFleet(t)
	two, three := one.AddNode("node-2"), one.AddNode("node-3")
	one.Beckon("deploy")
	untouched := three.Container("shop", "web")

	one.Edit("compose.yaml", "$$VERSION != broken", "$$NODE != node-2")
	setVersion(one, "v2")
	one.BeckonFails("node-2", "deploy", "--on-failure", "rollback")
	waitForRolloutToComplete(t, one)
	waitForVersion("v1", one, two, three)
	if n := countDeployments(one, 2); n != 2 {
		t.Errorf("the bad revision reached %d nodes, want 2", n)
	}
	if three.Container("shop", "web") != untouched {
		t.Error("the rollback replaced the container of a node that was never updated")
	}
}

func TestRolloutResumesAfterAServerCrash(t *testing.T) {
	testenv.SkipUnlessFull(t)
	one := newFleet(t)
	two, three := one.AddNode("node-2"), one.AddNode("node-3")
	testfleet.Must(one.Server, api.DeployApp, api.DeployAppRequest{App: "shop", AppDefinition: api.AppDefinition{
		Compose: project, Variables: map[string]string{"VERSION": "v1"},
		Rollout: api.RolloutPolicy{MinHealthyS: new(2)},
	}})
	for _, n := range []*testbed.Testbed{one, two, three} {
		one.Server.ServerProcess.Kill()
		one.Server.Start("")
		waitForVersion("v1", n)
	}
	waitForRolloutToComplete(t, one)
	if n := countDeployments(one, 1); n != 3 {
		t.Errorf("got %d deployments, want one for each of 3 nodes", n)
	}
}

func TestDrainStartsTheReplacementFirst(t *testing.T) {
	testenv.SkipUnlessFull(t)
	one := newFleet(t)
	one.Edit("compose.yaml", `volumes: ["data:/data"]`, "")
	one.Edit("compose.yaml", "placement: {", "placement: {count: 1, ")
	one.Beckon("deploy")
	one.BeckonFails("blocked", "node", "drain", "node-1")
	waitForVersion("v1", one)

	two := one.AddNode("node-2")
	waitForRemoval(t, one)
	if got := two.Exec("shop", "web", "wget -qO- http://127.0.0.1/"); got != "v1 node-2" {
		t.Errorf("replacement responded with %q, want v1 node-2", got)
	}
	one.Beckon("node", "drain", "node-1")
	one.Beckon("node", "remove", "node-1")
	if nodes := testfleet.Must(one.Server, api.ListNodes, api.ListNodesRequest{}).Items; len(nodes) != 1 {
		t.Errorf("got %d nodes after the removal, want 1", len(nodes))
	}
}
