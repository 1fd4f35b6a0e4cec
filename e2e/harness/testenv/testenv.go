// Package testenv assigns tests to levels (go test -short, make test or make
// test-full) and handles missing prerequisites.
//
// A test that calls neither [SkipIfShort] nor [SkipUnlessFull] runs in every level,
// including go test -short. It must be fast and must not need root, Docker or
// any installed package. See docs/testing.md.
package testenv

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// SkipIfShort skips the test under go test -short. Call it from tests that
// build binaries, need Docker, PostgreSQL or another installed package, or take
// more than about a second.
func SkipIfShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("integration test: run make test")
	}
}

// SkipUnlessFull skips the test unless it runs under make test-full.
func SkipUnlessFull(t testing.TB) {
	t.Helper()
	if !IsFull() {
		t.Skip("slow test: run make test-full")
	}
}

// IsFull reports whether the test runs in make test-full (BECKON_TEST_FULL=1).
// Tests use it to choose between a sample and an exhaustive set of cases.
func IsFull() bool {
	return os.Getenv("BECKON_TEST_FULL") == "1" && !testing.Short()
}

// SkipOrFailInCI skips a test whose prerequisite is unavailable. With BECKON_CI=1 it
// fails the test instead. The remedy should name what to install.
func SkipOrFailInCI(t testing.TB, remedy string) {
	t.Helper()
	if os.Getenv("BECKON_CI") == "1" && !testing.Short() {
		t.Fatal(remedy)
	}
	t.Skip(remedy)
}

// Tools marks an integration test that needs the named executables. It calls
// [SkipOrFailInCI] if one is not in PATH.
func Tools(t testing.TB, names ...string) {
	t.Helper()
	SkipIfShort(t)
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			SkipOrFailInCI(t, name+" is not installed: see scripts/setup.sh")
		}
	}
}

// CachePath returns the path of name in the directory that holds the tools and
// images that are reused between test runs.
func CachePath(t testing.TB, name string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Join(cache, "beckon", name)
}

// SetupFile is like [CachePath] for a file that scripts/setup.sh creates for a
// suite. It calls [SkipOrFailInCI] if the file is missing.
func SetupFile(t testing.TB, suite, name string) string {
	t.Helper()
	path := CachePath(t, name)
	if _, err := os.Stat(path); err != nil {
		SkipOrFailInCI(t, "run scripts/setup.sh test-full "+suite+": "+err.Error())
	}
	return path
}

// SoakDuration returns the value of BECKON_SOAK, a duration such as "15m". It
// is zero except under make soak.
func SoakDuration(t *testing.T) time.Duration {
	text := os.Getenv("BECKON_SOAK")
	if text == "" {
		return 0
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		t.Fatal(err)
	}
	return d
}
