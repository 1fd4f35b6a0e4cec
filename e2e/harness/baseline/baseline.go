// Package baseline builds the earlier version of Beckon that this one must be
// compatible with. See docs/testing.md, "Compatibility with earlier versions".
package baseline

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/version"
)

// Version is the version that the baseline's binaries report.
const Version = "0.0.0-baseline"

var buildOnce = sync.OnceValues(func() (string, error) {
	root, err := build.Root()
	if err != nil {
		return "", err
	}
	pinned, err := os.ReadFile(filepath.Join(root, "schema", "baseline", "commit.txt"))
	if err != nil {
		return "", err
	}
	revision := cmp.Or(os.Getenv("BECKON_TEST_BASELINE"), strings.TrimSpace(string(pinned)))
	commit, err := run(root, "git", "rev-parse", "--verify", "--quiet", revision+"^{commit}")
	if err != nil {
		return "", fmt.Errorf("revision %s not found: this test needs a git clone with its full history "+
			"(git fetch --unshallow): %w", revision, err)
	}
	return buildCached(root, commit)
})

// BinDir returns a directory that contains the baseline's beckon and beckon-agent.
// They are built once per commit and cached in ~/.cache/beckon/baseline. BinDir
// skips the test unless it runs under make test-full.
func BinDir(t testing.TB) string {
	t.Helper()
	testenv.SkipUnlessFull(t)
	testenv.Tools(t, "git", "tar")
	dir, err := buildOnce()
	if err != nil {
		t.Fatalf("build the baseline: %v", err)
	}
	return dir
}

// buildCached builds a commit unless it is cached, and returns its directory.
func buildCached(repo, commit string) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "beckon", "baseline", commit)
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return "", err
	}
	work, err := os.MkdirTemp(filepath.Dir(dir), "build-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(work)
	archive := filepath.Join(work, "source.tar")
	if _, err := run(repo, "git", "archive", "--output", archive, commit); err != nil {
		return "", err
	}
	if _, err := run(work, "tar", "-xf", archive); err != nil {
		return "", err
	}
	_, err = run(work, "env", "CGO_ENABLED=0", "go", "build", "-trimpath", "-buildvcs=false", "-o", "bin/",
		"-ldflags=-w "+version.LinkerFlag(Version),
		"./server/cmd/beckon", "./agent/cmd/beckon-agent")
	if err != nil {
		return "", err
	}
	// Another test run may have finished the same build in the meantime.
	if err := os.Rename(filepath.Join(work, "bin"), dir); err != nil && !errors.Is(err, os.ErrExist) {
		return "", err
	}
	return dir, nil
}

func run(dir string, args ...string) (stdout string, err error) {
	var stderr bytes.Buffer
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", strings.Join(args, " "), err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
