// Package durabletest gives tests disks that fail for real.
package durabletest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// SmallDisk mounts a disk of so many bytes, empty, until the test ends. The
// test is skipped where that is not allowed.
func SmallDisk(t *testing.T, bytes int) (dir string) {
	t.Helper()
	dir = t.TempDir()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", fmt.Sprintf("size=%d,mode=0700", bytes), "beckon-test", dir).CombinedOutput(); err != nil {
		testenv.Missing(t, fmt.Sprintf("a small disk needs root and the right to mount: %v: %s", err, strings.TrimSpace(string(out))))
	}
	t.Cleanup(func() {
		if out, err := exec.Command("umount", dir).CombinedOutput(); err != nil {
			t.Errorf("unmount %s: %v: %s", dir, err, out)
		}
	})
	return dir
}

// ReadOnly makes a SmallDisk refuse every write, until mend is called.
func ReadOnly(t *testing.T, dir string) (mend func()) {
	t.Helper()
	remount := func(how string) {
		t.Helper()
		if out, err := exec.Command("mount", "-o", "remount,"+how, dir).CombinedOutput(); err != nil {
			t.Fatalf("remount %s: %v: %s", dir, err, out)
		}
	}
	remount("ro")
	return func() { t.Helper(); remount("rw") }
}

// Fill leaves no byte free on the disk of a folder, until the file that it
// returns is removed.
func Fill(t *testing.T, dir string) (ballast string) {
	t.Helper()
	ballast = filepath.Join(dir, "ballast")
	f, err := os.Create(ballast)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for block := make([]byte, 4096); err == nil; {
		_, err = f.Write(block)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	return ballast
}
