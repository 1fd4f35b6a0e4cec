package kube

import (
	"errors"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// Beckon runs the CLI against a server and returns its standard output.
func Beckon(t testing.TB, server *testfleet.Fleet, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.Command(filepath.Join(server.BinDir, "beckon"), args...)
	cmd.Env = slices.Concat(proc.Environ("BECKON_URL="+server.URL, "BECKON_TOKEN="+server.Token), server.MaintenanceEnv)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("beckon %s: %v\n%s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return string(out)
}

// HelmCommand runs beckon token create --kubernetes with additional flags, and returns
// the command that it prints.
func (c *Cluster) HelmCommand(t testing.TB, server *testfleet.Fleet, flags ...string) string {
	t.Helper()
	args := []string{"token", "create", "--kubernetes"}
	if c.API == nil && !slices.Contains(flags, "--replaces") {
		args = append(args, "--namespace", c.Name(api.DefaultKubeNamespace))
	}
	return strings.TrimSpace(Beckon(t, server, append(args, flags...)...))
}

var approveCommand = regexp.MustCompile(`beckon node approve (\S+) --code ([\w-]+)`)

// ApprovalCode waits until the pod has logged the command that approves the cluster,
// and returns the name and the code in it.
func (r *Release) ApprovalCode(t testing.TB) (name, code string) {
	t.Helper()
	var match []string
	wait.For(t, "the approval code", func() error {
		if !r.Pod.Running() {
			t.Fatal("the agent exited before it was approved")
		}
		if match = approveCommand.FindStringSubmatch(r.Pod.Stderr()); match == nil {
			return errors.New("it is not in the pod's log")
		}
		return nil
	})
	return match[1], match[2]
}

// Approve approves the cluster with the command in the pod's log.
func (r *Release) Approve(t testing.TB, server *testfleet.Fleet) {
	t.Helper()
	name, code := r.ApprovalCode(t)
	Beckon(t, server, "node", "approve", name, "--code", code)
}
