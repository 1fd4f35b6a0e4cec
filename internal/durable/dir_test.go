package durable_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

func TestEnsurePrivateDir(t *testing.T) {
	old := filepath.Join(t.TempDir(), "old")
	if err := os.Mkdir(old, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(old, 0o755); err != nil {
		t.Fatal(err)
	}
	writeFile(t, filepath.Join(old, "existing"), "")
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(old, link); err != nil {
		t.Fatal(err)
	}
	for name, path := range map[string]string{
		"new": filepath.Join(t.TempDir(), "a", "b"), "world-readable": old, "symlink": link, "repeated": old,
	} {
		if err := durable.EnsurePrivateDir(path); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		info, err := os.Stat(path)
		if err != nil || info.Mode().Perm() != 0o700 {
			t.Errorf("%s: Stat() = %v, %v; want mode 0700", name, info, err)
		}
	}
	if got := listDir(t, old); len(got) != 1 || got[0] != "existing" {
		t.Errorf("files = %v, want [existing]", got)
	}
}

func TestEnsurePrivateDirErrors(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(t *testing.T) (path string)
		want    string
	}{
		"file": {func(t *testing.T) string {
			path := filepath.Join(t.TempDir(), "file")
			writeFile(t, path, "existing")
			return path
		}, "is not a directory: move it"},
		"parent is a file": {func(t *testing.T) string {
			path := filepath.Join(t.TempDir(), "file")
			writeFile(t, path, "existing")
			return filepath.Join(path, "dir")
		}, "cannot access"},
		"wrong owner": {otherUsersDir, "belongs to user"},
		"read-only":   {readOnlyDir, "is not writable"},
		"mode cannot be changed": {func(t *testing.T) string {
			dir := durabletest.SmallDisk(t, 64<<10)
			if err := os.Chmod(dir, 0o755); err != nil {
				t.Fatal(err)
			}
			durabletest.ReadOnly(t, dir)
			return dir
		}, "accessible to other users"},
		"full disk": {func(t *testing.T) string {
			dir := durabletest.SmallDisk(t, 16<<10)
			writeFile(t, filepath.Join(dir, "big"), strings.Repeat("x", 16<<10))
			return dir
		}, "no space left"},
	} {
		t.Run(name, func(t *testing.T) {
			path := c.prepare(t)
			err := durable.EnsurePrivateDir(path)
			if err == nil || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), path) {
				t.Errorf("EnsurePrivateDir() = %v, want an error with the path and %q", err, c.want)
			}
		})
	}
}

// otherUsersDir returns a directory that the current user does not own.
func otherUsersDir(t *testing.T) string {
	if os.Geteuid() != 0 {
		return "/usr"
	}
	dir := t.TempDir()
	if err := os.Chown(dir, 65534, 65534); err != nil {
		t.Fatal(err)
	}
	return dir
}

// readOnlyDir returns an unwritable directory owned by the current user. Root
// ignores permissions, so it gets a read-only mount.
func readOnlyDir(t *testing.T) string {
	if os.Geteuid() == 0 {
		dir := durabletest.SmallDisk(t, 64<<10)
		durabletest.ReadOnly(t, dir)
		return dir
	}
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o500); err != nil {
		t.Fatal(err)
	}
	return dir
}
