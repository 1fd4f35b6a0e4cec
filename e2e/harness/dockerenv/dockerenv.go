// Package dockerenv gives black-box tests the container engine of this machine:
// an image without a registry, and a witness of what containers do.
package dockerenv

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// testAppPackage is what images hold: its behaviour is its arguments.
const testAppPackage = "./agent/internal/app/testdata/instance"

// Require skips a test where no engine answers. Where nothing may be skipped
// (BECKON_CI=1) the test fails.
func Require(t testing.TB) {
	t.Helper()
	testenv.Integration(t)
	if _, err := Docker("version", "--format", "{{.Server.Version}}"); err != nil {
		testenv.Missing(t, "this test needs Docker: install docker.io, start it, and run as a user who may use it: "+err.Error())
	}
}

// Docker runs the docker command and returns what it wrote.
func Docker(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, "docker", args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("docker %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

// Image is one image for a run of tests. The zero value makes it at the first
// use; nobody else has its name.
type Image struct {
	once sync.Once
	name string
	dir  string // of what it is made of
	err  error
}

// Name makes the image where that was not done, and returns its name. An
// instance without a command of its own says "begun" and serves on $PORT.
func (i *Image) Name() (string, error) {
	i.once.Do(func() {
		if i.dir, i.err = os.MkdirTemp("", "beckon-image-"); i.err != nil {
			return
		}
		if i.err = build.Static(testAppPackage, filepath.Join(i.dir, "program")); i.err == nil {
			i.name, i.err = importFiles(i.dir, `ENTRYPOINT ["/program"]`, `CMD ["echo", "begun", "serve"]`, "ENV PORT=8080 TEXT=hello")
		}
	})
	return i.name, i.err
}

// Archive is a tar with the image's program, for apps that run as a process.
func (i *Image) Archive() (path string, err error) {
	_, err = i.Name()
	return filepath.Join(i.dir, archiveName), err
}

// Remove removes the image, and before it whatever still runs it.
func (i *Image) Remove() error {
	if err := os.RemoveAll(i.dir); err != nil || i.name == "" {
		return err
	}
	ids, err := Docker("ps", "--all", "--quiet", "--filter", "ancestor="+i.name)
	if err != nil {
		return err
	}
	if err := removeByID(ids); err != nil {
		return err
	}
	_, err = Docker("image", "rm", "--force", i.name)
	return err
}

// archiveName is the tar that an image is made of.
const archiveName = "image.tar"

// importFiles makes an image that holds what is in dir, and nothing else.
func importFiles(dir string, changes ...string) (name string, err error) {
	tar := exec.Command("tar", "-C", dir, "--exclude=./"+archiveName, "-cf", filepath.Join(dir, archiveName), ".")
	if out, err := tar.CombinedOutput(); err != nil {
		return "", fmt.Errorf("tar: %w\n%s", err, out)
	}
	name = "beckon-e2e/" + strings.ToLower(rand.Text()) + ":1"
	args := []string{"import"}
	for _, change := range changes {
		args = append(args, "--change", change)
	}
	_, err = Docker(append(args, filepath.Join(dir, archiveName), name)...)
	return name, err
}

// Containers lists the ids of a node's containers, those that have ended too.
func Containers(node string, filters ...string) ([]string, error) {
	args := []string{"ps", "--all", "--quiet", "--no-trunc", "--filter", "label=beckon.node=" + node}
	for _, filter := range filters {
		args = append(args, "--filter", filter)
	}
	ids, err := Docker(args...)
	return strings.Fields(ids), err
}

// RemoveContainers removes all containers of a node.
func RemoveContainers(node string) error {
	ids, err := Docker("ps", "--all", "--quiet", "--filter", "label=beckon.node="+node)
	if err != nil {
		return err
	}
	return removeByID(ids)
}

// removeByID is content when somebody else has removed them meanwhile.
func removeByID(ids string) (errs error) {
	for _, id := range strings.Fields(ids) {
		if _, err := Docker("rm", "--force", "--volumes", id); err != nil && !strings.Contains(err.Error(), "No such container") {
			errs = errors.Join(errs, err)
		}
	}
	return errs
}
