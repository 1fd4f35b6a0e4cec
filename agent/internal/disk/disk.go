// Package disk opens, measures, flushes and deletes the untrusted directory trees
// that hold app files.
package disk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"syscall"
)

// MinFreeBytes is the number of bytes that uploads and pulls must leave free.
const MinFreeBytes = 64 << 20

// Available returns the number of bytes that uploads may use on the file system
// of dir. It returns an error if that is less than need.
func Available(dir string, need int64) (int64, error) {
	var stat syscall.Statfs_t
	if err := syscall.Statfs(dir, &stat); err != nil {
		return 0, fmt.Errorf("check free disk space: %w", err)
	}
	free := max(0, int64(stat.Bavail)*int64(stat.Bsize)-MinFreeBytes)
	if free < need {
		return 0, fmt.Errorf("not enough disk space on this node: "+
			"%d bytes are needed, but only %d are available", need, free)
	}
	return free, nil
}

// OpenDir is like [os.Root.OpenRoot], but never opens a FIFO or device.
func OpenDir(parent *os.Root, name string) (*os.Root, error) { return parent.OpenRoot(name + "/.") }

// openIfRegular opens name and fails unless it is a regular file.
func openIfRegular(dir *os.Root, name string, flag int) (*os.File, error) {
	file, err := dir.OpenFile(name, flag, 0)
	if err != nil {
		return nil, err
	}
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, errors.Join(fmt.Errorf("%q is not a regular file", name), err, file.Close())
	}
	return file, nil
}

// Size returns the total size in bytes of the regular files at or below path,
// without following symlinks. It returns nil if part of the tree is unreadable
// or ctx is done.
func Size(ctx context.Context, path string) *int64 {
	var total int64
	err := filepath.WalkDir(path, func(_ string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			var info fs.FileInfo
			if info, err = e.Info(); err == nil {
				total += min(info.Size(), math.MaxInt64-total) // sparse files can be exabytes long
			}
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // the app may be deleting files
			return err
		}
		return ctx.Err()
	})
	if err != nil {
		return nil
	}
	return &total
}

// RemoveAll is like os.RemoveAll but also removes read-only directories. It
// skips the chmod as root, where it is unnecessary and could follow a symlink
// planted by another user.
func RemoveAll(path string) error {
	err := os.RemoveAll(path)
	if err == nil || os.Geteuid() == 0 {
		return err
	}
	err = filepath.WalkDir(path, func(path string, e fs.DirEntry, err error) error {
		if e != nil && e.IsDir() {
			return os.Chmod(path, 0o700)
		}
		return err
	})
	return errors.Join(err, os.RemoveAll(path))
}

// Prune deletes the entries of dir whose names are not in keep, and dir itself
// if that leaves it empty. A missing directory is not an error.
func Prune(dir string, keep map[string]bool) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if !keep[e.Name()] {
			err = errors.Join(err, RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	_ = os.Remove(dir) // fails unless it is empty
	return err
}
