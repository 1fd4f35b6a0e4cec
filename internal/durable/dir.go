package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

const (
	privateMode    = 0o700
	groupOtherBits = 0o077
)

// EnsurePrivateDir creates the directory if necessary and ensures that it is
// owned by the current user, writable, and inaccessible to others. Call it
// before an irreversible step whose result must be saved there.
func EnsurePrivateDir(path string) error {
	info, err := makeDir(path)
	if err != nil {
		return err
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && int(stat.Uid) != os.Geteuid() {
		return fmt.Errorf("directory %s belongs to user %d, but this process runs as user %d: "+
			"run as the owner or use `chown -R %[3]d %[1]s`",
			path, stat.Uid, os.Geteuid())
	}
	if info.Mode()&groupOtherBits != 0 {
		if err := restrictMode(path); err != nil {
			return err
		}
	}
	return checkWritable(path)
}

func makeDir(path string) (fs.FileInfo, error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		if err := os.MkdirAll(path, privateMode); err != nil {
			return nil, fmt.Errorf("cannot create directory %s: %w", path, err)
		}
		if err := SyncDir(filepath.Dir(path)); err != nil {
			return nil, err
		}
		info, err = os.Stat(path)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot access directory %s: %w", path, err)
	}
	if !info.IsDir() {
		return nil, fmt.Errorf("%s is not a directory: move it or choose another path", path)
	}
	return info, nil
}

// restrictMode makes a directory private and verifies the result, because some
// file systems silently ignore chmod.
func restrictMode(path string) error {
	err := os.Chmod(path, privateMode)
	if info, statErr := os.Stat(path); statErr != nil || info.Mode()&groupOtherBits != 0 {
		return fmt.Errorf("directory %s is accessible to other users and cannot be set to mode 0700: "+
			"use a file system that supports permissions: %w",
			path, errors.Join(err, statErr, fs.ErrPermission))
	}
	return nil
}

// checkWritable writes a test file, because permissions do not reveal a full or
// read-only file system.
func checkWritable(path string) error {
	temp, err := writeTemp(path, make([]byte, 4096), 0o600)
	if err == nil {
		err = os.Remove(temp)
	}
	if err != nil {
		return fmt.Errorf("directory %s is not writable: %w", path, err)
	}
	return nil
}
