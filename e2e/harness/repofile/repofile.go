// Package repofile reads files of the repository under test, regardless of the
// test's working directory.
package repofile

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/build"
)

// FS returns the file system rooted at the repository root.
func FS(t testing.TB) fs.FS {
	t.Helper()
	root, err := build.Root()
	if err != nil {
		t.Fatal(err)
	}
	return os.DirFS(root)
}

// Glob returns the files that match any pattern. Patterns and results are
// relative to the repository root. It fails the test if nothing matches.
func Glob(t testing.TB, patterns ...string) (paths []string) {
	t.Helper()
	for _, pattern := range patterns {
		matches, err := fs.Glob(FS(t), pattern)
		if err != nil {
			t.Fatal(err)
		}
		paths = append(paths, matches...)
	}
	if len(paths) == 0 {
		t.Fatalf("no files match %q", patterns)
	}
	return paths
}

// Read returns the concatenated contents of the files that [Glob] finds.
func Read(t testing.TB, patterns ...string) string {
	t.Helper()
	var contents strings.Builder
	for _, path := range Glob(t, patterns...) {
		data, err := fs.ReadFile(FS(t), path)
		if err != nil {
			t.Fatal(err)
		}
		contents.Write(data)
	}
	return contents.String()
}

// Docs returns the paths of the repository's Markdown documents.
func Docs(t testing.TB) []string {
	t.Helper()
	return Glob(t, "*.md", "docs/*.md", "docs/*/*.md")
}

// CrashPoints returns the string literals passed to fault.CrashPoint in non-test files
// under dir, such as "server" or "agent".
func CrashPoints(t testing.TB, dir string) (names []string) {
	t.Helper()
	call := regexp.MustCompile(`fault\.CrashPoint\("([^"]+)"\)`)
	err := fs.WalkDir(FS(t), dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		for _, m := range call.FindAllStringSubmatch(Read(t, path), -1) {
			names = append(names, m[1])
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// ReconcilerCrashPoints returns the [CrashPoints] that the agent reaches while it
// changes an app's instances and data.
func ReconcilerCrashPoints(t testing.TB) []string {
	t.Helper()
	return append(CrashPoints(t, "agent/internal/app"), CrashPoints(t, "agent/internal/mount")...)
}

// UpgradeCrashPoints returns the [CrashPoints] that the agent reaches during an
// upgrade or its rollback.
func UpgradeCrashPoints(t testing.TB) []string {
	t.Helper()
	return append(CrashPoints(t, "agent/internal/upgrade"), CrashPoints(t, "agent/internal/launcher")...)
}
