// Package dockertest gives tests a real Docker engine, images without a
// registry, and the docker command as a second opinion.
package dockertest

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// Engine is the engine of this machine. Without one the test is skipped, or
// fails where nothing may be skipped (BECKON_CI=1).
func Engine(t testing.TB) *docker.Driver {
	t.Helper()
	driver, err := docker.New("", nil)
	if err == nil {
		_, err = driver.Version(t.Context())
	}
	if err == nil {
		_, err = exec.LookPath("docker")
	}
	if err != nil {
		testenv.Missing(t, "this test needs Docker: install docker.io, start it, and run as a user who may use it: "+err.Error())
	}
	t.Cleanup(func() { _ = driver.Close() })
	return driver
}

// CLI runs the docker command and returns what it wrote.
func CLI(t testing.TB, args ...string) string {
	t.Helper()
	out, err := exec.Command("docker", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("docker %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// Program is that of agent/internal/app/testdata/instance, whose arguments say what
// it does. It is compiled at its first use.
type Program struct {
	once sync.Once
	data []byte
	err  error
}

// Data is what the program's file holds.
func (p *Program) Data() ([]byte, error) {
	p.once.Do(func() { p.data, p.err = compile() })
	return p.data, p.err
}

func compile() ([]byte, error) {
	dir, err := os.MkdirTemp("", "beckon-program-")
	if err != nil {
		return nil, fmt.Errorf("make folder: %w", err)
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "program")
	if err := build.Static("./agent/internal/app/testdata/instance", path); err != nil {
		return nil, err
	}
	return os.ReadFile(path)
}

// Image makes an image of the program and nothing else, and removes it with the
// test. Each of changes is a line of a Dockerfile.
func (p *Program) Image(t testing.TB, changes ...string) string {
	t.Helper()
	dir := t.TempDir()
	program, err := p.Data()
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "program"), program, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("tar", "-C", dir, "-cf", filepath.Join(dir, "image.tar"), "program").CombinedOutput(); err != nil {
		t.Fatalf("pack image: %v\n%s", err, out)
	}
	image := "beckon-test/" + strings.ToLower(rand.Text()) + ":1"
	args := []string{"import"}
	for _, change := range append([]string{`ENTRYPOINT ["/program"]`}, changes...) {
		args = append(args, "--change", change)
	}
	CLI(t, append(args, filepath.Join(dir, "image.tar"), image)...)
	t.Cleanup(func() { CLI(t, "image", "rm", "--force", image) })
	return image
}

// Node is the id of a node that nobody else has. What carries its label is
// removed with the test.
func Node(t testing.TB) string {
	node := "node_" + strings.ToLower(rand.Text())
	t.Cleanup(func() {
		for _, id := range strings.Fields(CLI(t, "ps", "--all", "--quiet", "--filter", "label=beckon.node="+node)) {
			CLI(t, "rm", "--force", "--volumes", id)
		}
	})
	return node
}
