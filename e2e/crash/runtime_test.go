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
	"github.com/beckon-fleet/beckon/e2e/harness/cluster"
	"github.com/beckon-fleet/beckon/e2e/harness/dockerenv"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
)

// container is an app of an image. The engine itself is asked what happens.
type container struct {
	t       *testing.T
	node    string
	witness *dockerenv.Watcher
}

func newContainer(t *testing.T, s *scene) body {
	dockerenv.Require(t)
	name := suite.Image(t)
	t.Cleanup(func() {
		s.node.Process.Kill()
		if err := dockerenv.RemoveContainers(s.node.ID); err != nil {
			t.Error(err)
		}
	})
	s.spec = api.AppSpec{Image: name, Port: 8080, MinReadyS: 1}
	return container{t, s.node.ID, dockerenv.Watch(t, s.node.ID)}
}

func (c container) counts() map[string]int {
	all := map[string]int{}
	for _, action := range []string{"create", "start", "die", "destroy"} {
		all[action] = c.witness.Count(action)
	}
	return all
}

func (c container) instances() (all, up []string) {
	c.t.Helper()
	all, err := dockerenv.Containers(c.node)
	if err != nil {
		c.t.Fatal(err)
	}
	if up, err = dockerenv.Containers(c.node, "status=running"); err != nil {
		c.t.Fatal(err)
	}
	return all, up
}

// files are an app that runs among them. Each life of it writes down that it began.
type files struct {
	t     *testing.T
	dir   string // of the instances
	notes string
}

// life is what they do: it notes the instance, the process and when that began, since
// process ids come again.
const life = `#!/bin/sh
read -r stat </proc/$$/stat
set -- $stat
echo "$BECKON_INSTANCE $$ ${22}" >>"$NOTES"
exec sleep 3600
`

func newFiles(t *testing.T, s *scene) body {
	dir, err := os.MkdirTemp("", "beckon-notes-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	p := files{t: t, dir: s.node.State + "-apps", notes: filepath.Join(dir, "notes")}
	if os.Geteuid() != 0 {
		p.dir = filepath.Join(s.node.State, "apps")
	}
	pushed := t.TempDir()
	for path, text := range map[string]string{
		filepath.Join(pushed, "run.sh"): life, p.notes: "",
	} {
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for path, mode := range map[string]os.FileMode{dir: 0o711, p.notes: 0o666} { // another user writes them
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
	}
	push := exec.CommandContext(t.Context(), filepath.Join(s.cluster.BinDir, "beckon"), "app", "push", "pushed", pushed,
		"--command", "./run.sh", "--node", s.node.ID, "--min-ready", "1s", "--env", "NOTES="+p.notes)
	push.Env = proc.Environ("BECKON_URL="+s.cluster.URL, "BECKON_TOKEN="+s.cluster.Token)
	if out, err := push.CombinedOutput(); err != nil {
		t.Fatalf("push: %v\n%s", err, out)
	}
	s.spec = cluster.Must(s.cluster, api.GetApp, api.AppRequest{App: "pushed"}).Spec
	return p
}

// lives are the processes that there ever were, by instance.
func (p files) lives() (all []string, up []string) {
	p.t.Helper()
	text, err := os.ReadFile(p.notes)
	if err != nil {
		p.t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		var id, pid, began string
		if _, err := fmt.Sscan(line, &id, &pid, &began); err != nil {
			p.t.Fatalf("%q: %v", line, err)
		}
		all = append(all, id)
		stat, err := os.ReadFile("/proc/" + pid + "/stat")
		if now := strings.Fields(string(stat)); err == nil && len(now) > 21 && now[21] == began {
			up = append(up, id)
		}
	}
	return all, up
}

func (p files) counts() map[string]int {
	lives, up := p.lives()
	there, _ := p.instances()
	ever := slices.Compact(slices.Sorted(slices.Values(lives)))
	return map[string]int{"create": len(ever), "start": len(lives), "die": len(lives) - len(up), "destroy": len(ever) - len(there)}
}

func (p files) instances() (all, up []string) {
	p.t.Helper()
	folders, err := filepath.Glob(filepath.Join(p.dir, "*", "*"))
	if err != nil {
		p.t.Fatal(err)
	}
	for _, path := range folders {
		all = append(all, filepath.Base(path))
	}
	_, up = p.lives()
	return all, up
}
