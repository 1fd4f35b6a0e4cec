package crash

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/dockerenv"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/e2e/harness/testfleet"
)

// dockerRuntime observes container instances through the Docker daemon.
type dockerRuntime struct {
	t       *testing.T
	node    string
	watcher *dockerenv.Watcher
}

func newDockerRuntime(t *testing.T, f *fixture) appRuntime {
	name := suite.Image(t)
	t.Cleanup(func() {
		f.node.Process.Kill()
		if err := dockerenv.RemoveResources(f.node.ID); err != nil {
			t.Error(err)
		}
	})
	f.spec = api.SingleService{Image: name, Port: 8080, MinReadyS: 1}
	return dockerRuntime{t, f.node.ID, dockerenv.Watch(t, f.node.ID)}
}

func (r dockerRuntime) eventCounts() map[string]int {
	all := map[string]int{}
	for _, action := range []string{"create", "start", "die", "destroy"} {
		all[action] = r.watcher.Count(action)
	}
	return all
}

func (r dockerRuntime) instances() (all, running []string) {
	r.t.Helper()
	all, err := dockerenv.Containers(r.node)
	if err != nil {
		r.t.Fatal(err)
	}
	if running, err = dockerenv.Containers(r.node, "status=running"); err != nil {
		r.t.Fatal(err)
	}
	return all, running
}

// processRuntime observes process instances through a log that the app appends
// to at each start.
type processRuntime struct {
	t        *testing.T
	dir      string // the agent's instance directory
	startLog string
}

// appScript logs its instance ID, PID and start time. The start time guards
// against PID reuse.
const appScript = `#!/bin/sh
read -r stat </proc/$$/stat
set -- $stat
echo "$BECKON_INSTANCE $$ ${22}" >>"$START_LOG"
exec sleep 3600
`

func newProcessRuntime(t *testing.T, f *fixture) appRuntime {
	dir, err := os.MkdirTemp("", "beckon-starts-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	p := processRuntime{t: t, dir: f.node.State + "-apps", startLog: filepath.Join(dir, "starts")}
	if os.Geteuid() != 0 {
		p.dir = filepath.Join(f.node.State, "apps")
	}
	appDir := t.TempDir()
	for path, text := range map[string]string{
		filepath.Join(appDir, "run.sh"): appScript, p.startLog: "",
	} {
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for path, mode := range map[string]os.FileMode{dir: 0o711, p.startLog: 0o666} { // the app runs as another user
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
	}
	push := exec.CommandContext(t.Context(), filepath.Join(f.fleet.BinDir, "beckon"), "app", "push", "pushed", appDir,
		"--command", "./run.sh", "--node", f.node.ID)
	push.Env = proc.Environ("BECKON_URL="+f.fleet.URL, "BECKON_TOKEN="+f.fleet.Token)
	if out, err := push.CombinedOutput(); err != nil {
		t.Fatalf("push: %v\n%s", err, out)
	}
	pushed := testfleet.Must(f.fleet, api.GetApp, api.AppRequest{App: "pushed"}).Spec
	f.spec = api.SingleService{
		Archive: pushed.Archives()[0], Command: []string{"./run.sh"}, MinReadyS: 1,
		Env: map[string]string{"START_LOG": p.startLog},
	}
	return p
}

// starts returns the instance ID of every process ever started, and of those
// still running.
func (p processRuntime) starts() (all []string, running []string) {
	p.t.Helper()
	data, err := os.ReadFile(p.startLog)
	if err != nil {
		p.t.Fatal(err)
	}
	for line := range strings.Lines(string(data)) {
		var id, pid, startTime string
		if _, err := fmt.Sscan(line, &id, &pid, &startTime); err != nil {
			p.t.Fatalf("%q: %v", line, err)
		}
		all = append(all, id)
		stat, err := os.ReadFile("/proc/" + pid + "/stat")
		if fields := strings.Fields(string(stat)); err == nil && len(fields) > 21 && fields[21] == startTime {
			running = append(running, id)
		}
	}
	return all, running
}

func (p processRuntime) eventCounts() map[string]int {
	starts, running := p.starts()
	existing, _ := p.instances()
	created := slices.Compact(slices.Sorted(slices.Values(starts)))
	return map[string]int{
		"create":  len(created),
		"start":   len(starts),
		"die":     len(starts) - len(running),
		"destroy": len(created) - len(existing),
	}
}

func (p processRuntime) instances() (all, running []string) {
	p.t.Helper()
	dirs, err := filepath.Glob(filepath.Join(p.dir, "[a-z]*", "*")) // APP/INSTANCE
	if err != nil {
		p.t.Fatal(err)
	}
	for _, path := range dirs {
		all = append(all, filepath.Base(path))
	}
	_, running = p.starts()
	return all, running
}
