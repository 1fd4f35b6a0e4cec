package dockerenv

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/proc"
)

// Watcher records Docker's events for one node's containers. It is independent
// of the agent, so it misses nothing when the agent is killed.
type Watcher struct {
	process *proc.Process
}

// Watch watches a node's containers until the test ends.
func Watch(t testing.TB, node string) *Watcher {
	t.Helper()
	p, err := proc.Start(proc.Spec{
		Name: "docker-events", LogDir: t.TempDir(), Path: "docker", Env: proc.Environ(),
		Args: []string{
			"events", "--since", fmt.Sprint(time.Now().Unix()), "--filter", "type=container",
			"--filter", "label=beckon.node=" + node, "--format", "{{.Action}}",
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return &Watcher{p}
}

// Count returns the number of events with the given action, such as "create",
// "start", "die" or "destroy".
func (w *Watcher) Count(action string) (n int) {
	for line := range strings.Lines(w.process.Stdout()) {
		if strings.TrimSpace(line) == action {
			n++
		}
	}
	return n
}
