// Package dockertest provides a real Docker engine for tests, builds images
// without a registry, and runs the docker CLI to verify results independently.
package dockertest

import (
	"crypto/rand"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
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
	out, err := dockerenv.Docker(args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Image returns the test image of [dockerenv.Image], which is removed when the test
// ends, and the path of a tar file that contains its binary, ./program.
func Image(t testing.TB) (name, archive string) {
	t.Helper()
	var image dockerenv.Image
	t.Cleanup(func() {
		if err := image.Remove(); err != nil {
			t.Error(err)
		}
	})
	name, err := image.Name()
	if err == nil {
		archive, err = image.Archive()
	}
	if err != nil {
		t.Fatal(err)
	}
	return name, archive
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
