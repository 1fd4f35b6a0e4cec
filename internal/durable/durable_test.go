package durable_test

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/internal/durable"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

func listDir(t *testing.T, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestWriteReplacesFile(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	for _, w := range []struct {
		text string
		mode fs.FileMode
	}{{"first", 0o600}, {"", 0o644}, {strings.Repeat("x", 1<<20), 0o640}} {
		if err := durable.Write(path, []byte(w.text), w.mode); err != nil {
			t.Fatal(err)
		}
		got, err := os.ReadFile(path)
		info, statErr := os.Stat(path)
		if err != nil || statErr != nil || string(got) != w.text || info.Mode() != w.mode {
			t.Errorf("got %d bytes, mode %v; want %d bytes, mode %v (error: %v)",
				len(got), info.Mode(), len(w.text), w.mode, errors.Join(err, statErr))
		}
	}
	if files := listDir(t, dir); len(files) != 1 {
		t.Errorf("files = %v, want only the target", files)
	}
}

func TestWriteQuarantinesDirectory(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	if err := os.MkdirAll(filepath.Join(path, "old"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := durable.Write(path, []byte("new"), 0o600); err != nil {
		t.Fatal(err)
	}
	if data, err := os.ReadFile(path); err != nil || string(data) != "new" {
		t.Errorf("content = %q, %v; want new", data, err)
	}
	quarantined, err := filepath.Glob(path + ".corrupt-*/old")
	if err != nil || len(quarantined) != 1 || len(listDir(t, dir)) != 2 {
		t.Errorf("files = %v, %v; want the target and the quarantined directory", listDir(t, dir), err)
	}
}

func TestWriteWith(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	writeFile(t, path, "old")
	errFill := errors.New("broken")
	if err := durable.WriteWith(path, 0o600, func(temp string) error {
		writeFile(t, temp, "half")
		return errFill
	}); !errors.Is(err, errFill) {
		t.Errorf("WriteWith() = %v, want the callback's error", err)
	}
	if data, err := os.ReadFile(path); err != nil || string(data) != "old" {
		t.Errorf("content after a failed write = %q, %v; want old", data, err)
	}
	if err := durable.WriteWith(path, 0o640, func(temp string) error {
		writeFile(t, temp, "new")
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(path)
	if info, statErr := os.Stat(path); err != nil || statErr != nil || string(data) != "new" || info.Mode() != 0o640 {
		t.Errorf("got %q, %v, %v; want new content with mode 0640", data, err, info)
	}
	if files := listDir(t, dir); len(files) != 1 {
		t.Errorf("files = %v, want only the target", files)
	}
}

func TestFailedWritePreservesContent(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(t *testing.T) (path string)
		want    error
	}{
		"missing directory": {
			func(t *testing.T) string { return filepath.Join(t.TempDir(), "none", "file") }, fs.ErrNotExist,
		},
		"parent is a file": {func(t *testing.T) string {
			path := filepath.Join(t.TempDir(), "file")
			writeFile(t, path, "old")
			return filepath.Join(path, "file")
		}, syscall.ENOTDIR},
		"full disk": {func(t *testing.T) string {
			path := filepath.Join(durabletest.SmallDisk(t, 64<<10), "file")
			writeFile(t, path, "old")
			return path
		}, syscall.ENOSPC},
		"read-only disk": {func(t *testing.T) string {
			dir := durabletest.SmallDisk(t, 64<<10)
			writeFile(t, filepath.Join(dir, "file"), "old")
			durabletest.ReadOnly(t, dir)
			return filepath.Join(dir, "file")
		}, syscall.EROFS},
	} {
		t.Run(name, func(t *testing.T) {
			path := c.prepare(t)
			before, _ := os.ReadFile(path)
			err := durable.Write(path, bytes.Repeat([]byte("x"), 1<<20), 0o600)
			if !errors.Is(err, c.want) || !strings.Contains(err.Error(), path) {
				t.Errorf("Write() = %v, want %v with the path", err, c.want)
			}
			after, _ := os.ReadFile(path)
			if !bytes.Equal(before, after) {
				t.Errorf("content = %.10q, want it unchanged", after)
			}
			if files, _ := filepath.Glob(filepath.Join(filepath.Dir(path), ".tmp-*")); len(files) != 0 {
				t.Errorf("leftover temporary files: %v", files)
			}
		})
	}
}

func TestRemoveTempFiles(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{".tmp-123", ".tmp-", "file", "file.tmp", "x.tmp-1"} {
		writeFile(t, filepath.Join(dir, name), "")
	}
	if err := os.Mkdir(filepath.Join(dir, ".tmp-dir"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := durable.RemoveTempFiles(dir); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(listDir(t, dir), " "); got != ".tmp-dir file file.tmp x.tmp-1" {
		t.Errorf("remaining files = %s, want all but the temporary files", got)
	}
	if err := durable.RemoveTempFiles(filepath.Join(dir, "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("RemoveTempFiles(missing) = %v, want fs.ErrNotExist", err)
	}
}

func TestQuarantineNeverOverwrites(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	now := time.Unix(1700000000, 5)
	for i, want := range []string{".corrupt-1700000000", ".corrupt-1700000000-2", ".corrupt-1700000000-3"} {
		if i == 1 { // directories can be quarantined too
			if err := os.MkdirAll(filepath.Join(path, "inside"), 0o700); err != nil {
				t.Fatal(err)
			}
		} else {
			writeFile(t, path, want)
		}
		moved, err := durable.Quarantine(path, now)
		if err != nil || moved != path+want {
			t.Fatalf("Quarantine() = %s, %v; want %s", moved, err, path+want)
		}
		if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("Lstat(original) = %v, want fs.ErrNotExist", err)
		}
	}
	if got, err := os.ReadFile(path + ".corrupt-1700000000"); string(got) != ".corrupt-1700000000" {
		t.Errorf("the first quarantined file was overwritten: %q, %v", got, err)
	}
	if _, err := durable.Quarantine(path, now); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Quarantine(missing) = %v, want fs.ErrNotExist", err)
	}
}
