package mesh

import (
	"fmt"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

func TestAgentShowsMeshAndRemovesItOnLeave(t *testing.T) {
	f := newFixture(t)
	vps := f.addGateway("vps", publicMachine)
	agent := func(args string) string {
		binary := filepath.Join(suite.BinDir(t), "beckon-agent")
		return vps.RunOnNode(fmt.Sprintf("%s %s --state %s 2>&1; true", binary, args, vps.Node.State))
	}
	summary := `mesh\s+` + f.nodeMesh(vps).Address + `/20 on beckon\w+ \(\w+ WireGuard, MTU 1280\)`
	wait.For(t, "the mesh in the agent's status", func() error {
		if out := agent("status"); !regexp.MustCompile(summary).MatchString(out) {
			return fmt.Errorf("status = %s", out)
		}
		return nil
	})
	f.wantMatch("beckon-agent doctor", agent("doctor --stream-duration 1s"), summary)

	// Kill the agent so that only the leave command can remove the mesh. A running
	// agent would remove the mesh itself once the node has left.
	vps.Node.Process.Kill()
	out := agent("leave")
	if err := checkMeshRemoved(vps); err != nil {
		t.Errorf("after leaving (%s): %v", out, err)
	}
	// Userspace WireGuard runs under a supervisor process, which must exit too.
	waitForSupervisorsToExit(t, vps)
}
