// Package baseline builds the earlier version of Beckon that this one must be
// compatible with. See docs/testing.md, "Compatibility with earlier versions".
package baseline

import (
	"bytes"
	"cmp"
	_ "embed"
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
)

// Version is the version that the baseline's binaries report.
const Version = "0.0.0-baseline"

// pinnedCommit is the baseline until there is a release.
//
//go:embed commit.txt
var pinnedCommit string

var buildOnce = sync.OnceValues(func() (string, error) {
	root, err := build.Root()
	if err != nil {
		return "", err
	}
	commit, err := resolve(root, os.Getenv("BECKON_TEST_BASELINE"), strings.TrimSpace(pinnedCommit))
	if err != nil {
		return "", err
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

// resolve returns the baseline's commit hash: that of override if it is set, and
// otherwise of the last release before HEAD or, if there is none, of pinned.
func resolve(repo, override, pinned string) (string, error) {
	shallow, err := run(repo, "git", "rev-parse", "--is-shallow-repository")
	if err != nil {
		return "", fmt.Errorf("this test needs a git clone: %w", err)
	}
	if shallow == "true" {
		return "", errors.New("a shallow clone may lack the last release: run 'git fetch --unshallow --tags'")
	}
	// Omit tags on HEAD, or a release would be tested against itself.
	tags, err := run(repo, "git", "tag", "--list", "v[0-9]*", "--merged", "HEAD", "--no-contains", "HEAD",
		"--sort=-version:refname")
	if err != nil {
		return "", err
	}
	var release string
	for tag := range strings.FieldsSeq(tags) {
		if !strings.Contains(tag, "-") { // not a prerelease
			release = cmp.Or(release, tag)
		}
	}
	revision := cmp.Or(override, release, pinned)
	commit, err := run(repo, "git", "rev-parse", "--verify", "--quiet", revision+"^{commit}")
	if err != nil {
		return "", fmt.Errorf("revision %s is not in this repository: fetch it, or set BECKON_TEST_BASELINE", revision)
	}
	return commit, nil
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
		"-ldflags=-w -X github.com/beckon-fleet/beckon/internal/version.version="+Version,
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
