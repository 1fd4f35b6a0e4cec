// Package dockerenv provides test fixtures on the local Docker daemon: an image
// that needs no registry, a container event watcher, and private networks.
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

// testAppPackage is the binary in the test image. Its arguments list the
// actions that it performs.
const testAppPackage = "./agent/internal/app/testdata/instance"

// Require marks an integration test that needs Docker. It calls
// [testenv.SkipOrFailInCI] if the daemon is unreachable.
func Require(t testing.TB) {
	t.Helper()
	testenv.SkipIfShort(t)
	if _, err := Docker("version", "--format", "{{.Server.Version}}"); err != nil {
		testenv.SkipOrFailInCI(t, "Docker is required: install docker.io, start it and grant this user access: "+err.Error())
	}
}

// Docker runs the docker CLI and returns its trimmed, combined output.
func Docker(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, "docker", args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("docker %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

// Image is a lazily built test image with a unique name. The zero value is
// ready to use.
type Image struct {
	once sync.Once
	name string
	dir  string // the image's root file system
	err  error
}

// Name builds the image if necessary and returns its name. The default command
// prints "started" and serves HTTP on $PORT.
func (i *Image) Name() (string, error) {
	i.once.Do(func() {
		if i.dir, i.err = os.MkdirTemp("", "beckon-image-"); i.err != nil {
			return
		}
		if i.err = build.Static(testAppPackage, filepath.Join(i.dir, "program")); i.err == nil {
			i.name, i.err = importFiles(i.dir, `ENTRYPOINT ["/program"]`,
				`CMD ["echo", "started", "serve"]`, "ENV PORT=8080 TEXT=hello")
		}
	})
	return i.name, i.err
}

// Archive returns the path of a tar file that contains the image's binary, for
// use with the process runtime.
func (i *Image) Archive() (path string, err error) {
	_, err = i.Name()
	return filepath.Join(i.dir, archiveName), err
}

// Remove removes the image and any containers created from it.
func (i *Image) Remove() error {
	if err := os.RemoveAll(i.dir); err != nil || i.name == "" {
		return err
	}
	return RemoveImage(i.name)
}

// RemoveImage removes an image, all of its tags, including those that agents
// have added, and any containers created from it. The image need not exist.
func RemoveImage(name string) error {
	id, err := Docker("image", "inspect", "--format", "{{.Id}}", name)
	if err != nil {
		if strings.Contains(err.Error(), "No such image") || strings.Contains(err.Error(), "image not known") {
			return nil
		}
		return err
	}
	ids, err := Docker("ps", "--all", "--quiet", "--filter", "ancestor="+id)
	if err != nil {
		return err
	}
	if err := removeByID(strings.Fields(ids)); err != nil {
		return err
	}
	_, err = Docker("image", "rm", "--force", id)
	return err
}

// archiveName is the tar file passed to docker import.
const archiveName = "image.tar"

// importFiles creates an image from the files in dir. The changes are
// Dockerfile instructions.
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

// Containers returns the IDs of a node's containers, including stopped ones,
// that match the given docker ps filters.
func Containers(node string, filters ...string) ([]string, error) {
	args := []string{"ps", "--all", "--quiet", "--no-trunc", "--filter", "label=beckon.node=" + node}
	for _, filter := range filters {
		args = append(args, "--filter", filter)
	}
	ids, err := Docker(args...)
	return strings.Fields(ids), err
}

// RemoveResources removes all of a node's containers, networks and volumes.
func RemoveResources(node string) error {
	containers, errs := Containers(node)
	errs = errors.Join(errs, removeByID(containers))
	for _, kind := range []string{"network", "volume"} {
		ids, err := Docker(kind, "ls", "--quiet", "--filter", "label=beckon.node="+node)
		if ids != "" {
			_, err = Docker(append([]string{kind, "rm"}, strings.Fields(ids)...)...)
		}
		errs = errors.Join(errs, err)
	}
	return errs
}

// removeByID removes containers, ignoring those that no longer exist.
func removeByID(ids []string) (errs error) {
	for _, id := range ids {
		_, err := Docker("rm", "--force", "--volumes", id)
		if err != nil && !strings.Contains(err.Error(), "No such container") {
			errs = errors.Join(errs, err)
		}
	}
	return errs
}
