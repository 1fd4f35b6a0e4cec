// Package durabletest provides full disks, read-only disks and corrupt files
// for tests.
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

// SmallDisk mounts a tmpfs of the given size for the duration of the test and
// marks t as an integration test. If mounting fails, it calls
// [testenv.SkipOrFailInCI].
func SmallDisk(t *testing.T, bytes int) (dir string) {
	t.Helper()
	testenv.SkipIfShort(t)
	dir = t.TempDir()
	out, err := exec.Command("mount", "-t", "tmpfs", "-o", fmt.Sprintf("size=%d,mode=0700", bytes),
		"beckon-test", dir).CombinedOutput()
	if err != nil {
		testenv.SkipOrFailInCI(t, fmt.Sprintf("run as root with permission to mount tmpfs: %v: %s",
			err, strings.TrimSpace(string(out))))
	}
	t.Cleanup(func() {
		if out, err := exec.Command("umount", dir).CombinedOutput(); err != nil {
			t.Errorf("unmount %s: %v: %s", dir, err, out)
		}
	})
	return dir
}

// ReadOnly remounts a [SmallDisk] read-only until restore is called.
func ReadOnly(t *testing.T, dir string) (restore func()) {
	t.Helper()
	remount := func(mode string) {
		t.Helper()
		if out, err := exec.Command("mount", "-o", "remount,"+mode, dir).CombinedOutput(); err != nil {
			t.Fatalf("remount %s: %v: %s", dir, err, out)
		}
	}
	remount("ro")
	return func() { t.Helper(); remount("rw") }
}

// Fill creates a file in dir that uses all free space and returns its path.
func Fill(t *testing.T, dir string) (filler string) {
	t.Helper()
	filler = filepath.Join(dir, "ballast")
	f, err := os.Create(filler)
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
	return filler
}
