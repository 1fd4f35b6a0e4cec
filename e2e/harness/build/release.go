package build

import (
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
)

// Debs holds the paths of the Debian packages for this machine's architecture.
type Debs struct{ Server, Agent string }

// Packages builds Debian packages from the beckon and beckon-agent binaries in
// binDir. version sets the version of the packages, but not that of the binaries.
func Packages(t testing.TB, binDir, version string) Debs {
	t.Helper()
	dist := Release(t, binDir, version, "-images=false")
	suffix := "_" + version + "_" + runtime.GOARCH + ".deb"
	return Debs{Server: filepath.Join(dist, "beckon"+suffix), Agent: filepath.Join(dist, "beckon-agent"+suffix)}
}

// Release is like "make release" for this machine's platform, but uses the
// binaries in binDir. It passes flags to scripts/release and returns a temporary
// directory with the output.
func Release(t testing.TB, binDir, version string, flags ...string) string {
	t.Helper()
	root, err := Root()
	if err != nil {
		t.Fatal(err)
	}
	dist := t.TempDir()
	cmd := exec.Command("go", append([]string{
		"run", ".", "-out", dist, "-prebuilt", binDir, "-version", version, "-platforms", "linux/" + runtime.GOARCH,
	}, flags...)...)
	cmd.Dir = filepath.Join(root, "scripts", "release")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("scripts/release: %v\n%s", err, out)
	}
	return dist
}
