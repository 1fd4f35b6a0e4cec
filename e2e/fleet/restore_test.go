package fleet

import (
	"fmt"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestRestoreChangesNothingUntilResumed(t *testing.T) {
	testenv.SkipUnlessFull(t)
	one := newFleet(t)
	two, three := one.AddNode("node-2"), one.AddNode("node-3")
	one.Beckon("node", "label", "node-3", "machine-") // removes the label that the app selects
	one.Beckon("deploy")
	one.Beckon("backup", "backup", "--data", one.Server.DataDir)

	// After these changes, acting on the backup would downgrade node-1, bring
	// the app back to node-2 and remove it from node-3.
	one.Beckon("node", "label", "node-2", "machine-", "--yes")
	one.Beckon("node", "label", "node-3", "machine=this")
	setVersion(one, "v2")
	one.Beckon("deploy")
	waitForRemoval(t, two)
	containers := func() string { return one.Container("shop", "web") + " " + three.Container("shop", "web") }
	before := containers()

	one.Server.Stop()
	output := one.Beckon("restore", "backup", "--data", one.Server.DataDir, "--replace")
	suite.ExpectContains(t, output, "beckon fleet resume")
	one.Server.Start("")
	wait.For(t, "every node to report", func() error {
		if f := testfleet.Must(one.Server, api.GetFleet, api.FleetRequest{}); !f.Paused || f.UnreportedNodes > 0 {
			return fmt.Errorf("fleet is %+v", f)
		}
		return nil
	})
	suite.ExpectContains(t, one.Beckon("fleet", "diff"), "node-1", "node-2", "node-3")

	// An explicit deploy of another app still runs. It also shows that the
	// controller has had the opportunity to act.
	one.Write(".env", "VERSION=v1\nPORT=8081")
	one.Beckon("deploy", "blog", "-f", "compose.yaml")
	commands := testfleet.Must(one.Server, api.ListCommands, api.ListCommandsRequest{App: "shop"}).Items
	if len(commands) != 2 || len(two.Containers("shop", "web")) != 0 {
		t.Fatalf("the server acted while paused; want only the 2 commands in the backup, got %+v", commands)
	}

	// Resuming deploys the app where it is missing, but downgrades no node.
	one.Beckon("fleet", "resume")
	waitForVersion("v1", two)
	waitForVersion("v2", one, three)
	if after := containers(); after != before {
		t.Errorf("containers of the newer revision = %s, want %s", after, before)
	}
}
