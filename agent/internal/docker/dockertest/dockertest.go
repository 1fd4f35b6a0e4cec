// Package dockertest provides a real Docker engine for tests, builds images
// without a registry, and runs the docker CLI to verify results independently.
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
	"github.com/beckon-fleet/beckon/e2e/harness/dockerenv"
)

// Engine returns a driver for the local Docker engine, in a new namespace whose
// resources are removed when the test ends. It calls [dockerenv.Require].
func Engine(t testing.TB) *docker.Driver {
	t.Helper()
	dockerenv.Require(t)
	driver, err := docker.New(docker.Config{Namespace: "test-" + strings.ToLower(rand.Text()[:8]), NodeID: Node(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = driver.Close() })
	return driver
}

// CLI runs the docker command and returns its trimmed, combined output.
func CLI(t testing.TB, args ...string) string {
	t.Helper()
	out, err := exec.Command("docker", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("docker %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// Binary is the test binary in agent/internal/app/testdata/instance. It is
// compiled on first use.
type Binary struct {
	once sync.Once
	data []byte
	err  error
}

// Data returns the compiled binary.
func (p *Binary) Data() ([]byte, error) {
	p.once.Do(func() { p.data, p.err = compile() })
	return p.data, p.err
}

func compile() ([]byte, error) {
	dir, err := os.MkdirTemp("", "beckon-program-")
	if err != nil {
		return nil, fmt.Errorf("create temporary directory: %w", err)
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "program")
	if err := build.Static("./agent/internal/app/testdata/instance", path); err != nil {
		return nil, err
	}
	return os.ReadFile(path)
}

// Image creates an image containing only the binary and returns its name. Each
// change is a Dockerfile instruction. The image is removed when the test ends.
func (p *Binary) Image(t testing.TB, changes ...string) string {
	t.Helper()
	dir := t.TempDir()
	program, err := p.Data()
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "program"), program, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	tarball := filepath.Join(dir, "image.tar")
	if out, err := exec.Command("tar", "-C", dir, "-cf", tarball, "program").CombinedOutput(); err != nil {
		t.Fatalf("pack image: %v\n%s", err, out)
	}
	image := "beckon-test/" + strings.ToLower(rand.Text()) + ":1"
	args := []string{"import"}
	for _, change := range append([]string{`ENTRYPOINT ["/program"]`}, changes...) {
		args = append(args, "--change", change)
	}
	CLI(t, append(args, tarball, image)...)
	id := CLI(t, "image", "inspect", "--format", "{{.Id}}", image)
	t.Cleanup(func() {
		if err := dockerenv.RemoveImage(id); err != nil {
			t.Error(err)
		}
	})
	return image
}

// Node returns a unique node ID. Containers, networks and volumes labeled with
// it are removed when the test ends.
func Node(t testing.TB) string {
	node := "node_" + strings.ToLower(rand.Text())
	t.Cleanup(func() {
		if err := dockerenv.RemoveResources(node); err != nil {
			t.Error(err)
		}
	})
	return node
}
