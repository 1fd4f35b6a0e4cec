// Package durable writes small files atomically. After a power failure, a file
// has either its old content or its new content.
package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// tempPrefix starts the names of files that are still being written.
const tempPrefix = ".tmp-"

// Write atomically replaces the file at path and syncs it to disk. If the write
// fails, the old content is untouched. A directory at path is moved aside with
// [Quarantine].
func Write(path string, data []byte, mode fs.FileMode) error {
	temp, err := writeTemp(filepath.Dir(path), data, mode)
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := Rename(temp, path); err != nil {
		return fmt.Errorf("write %s: %w", path, errors.Join(err, os.Remove(temp)))
	}
	return SyncDir(filepath.Dir(path))
}

// Rename is like os.Rename, but quarantines a directory at path, which would
// otherwise block every future write.
func Rename(file, path string) error {
	err := os.Rename(file, path)
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	if _, err := Quarantine(path, time.Now()); err != nil {
		return err
	}
	return os.Rename(file, path)
}

// WriteWith is like [Write], but calls fill with the path of an empty temporary
// file to produce the content.
func WriteWith(path string, mode fs.FileMode, fill func(temp string) error) error {
	temp, err := writeTemp(filepath.Dir(path), nil, mode)
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err = fill(temp); err == nil {
		err = syncFile(temp)
	}
	if err == nil {
		err = Rename(temp, path)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", path, errors.Join(err, os.Remove(temp)))
	}
	return SyncDir(filepath.Dir(path))
}

// ReadPrivate reads a file and sets its mode to 0600 if other users have
// access.
func ReadPrivate(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if info, err := os.Stat(path); err != nil {
		return nil, err
	} else if info.Mode()&0o077 != 0 {
		if err := os.Chmod(path, 0o600); err != nil {
			return nil, err
		}
	}
	return data, nil
}

func syncFile(path string) error {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

// writeTemp writes and syncs a temporary file in dir, removing it on failure.
func writeTemp(dir string, data []byte, mode fs.FileMode) (path string, err error) {
	file, err := os.CreateTemp(dir, tempPrefix)
	if err != nil {
		return "", err
	}
	_, err = file.Write(data)
	if err == nil {
		err = file.Chmod(mode)
	}
	if err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return "", errors.Join(err, os.Remove(file.Name()))
	}
	return file.Name(), nil
}

// RemoveTempFiles deletes the files that interrupted writes left in dir. It
// must not run concurrently with writes; call it at startup after locking dir.
func RemoveTempFiles(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("remove temporary files: %w", err)
	}
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), tempPrefix) || !entry.Type().IsRegular() {
			continue
		}
		if err := os.Remove(filepath.Join(dir, entry.Name())); err != nil {
			return fmt.Errorf("remove temporary files: %w", err)
		}
	}
	return nil
}

// Quarantine renames a corrupt file or directory to <path>.corrupt-<unix time>
// and returns the new path. It appends a counter if that name is taken.
func Quarantine(path string, now time.Time) (moved string, err error) {
	name := fmt.Sprintf("%s.corrupt-%d", path, now.Unix())
	moved = name
	for n := 2; ; n++ {
		if _, err := os.Lstat(moved); errors.Is(err, fs.ErrNotExist) {
			break
		} else if err != nil {
			return "", fmt.Errorf("quarantine file: %w", err)
		}
		moved = fmt.Sprintf("%s-%d", name, n)
	}
	if err := os.Rename(path, moved); err != nil {
		return "", fmt.Errorf("quarantine file: %w", err)
	}
	return moved, SyncDir(filepath.Dir(path))
}

// SyncDir syncs a directory's entries to disk. It does nothing on file systems
// that do not support this, such as some network file systems.
func SyncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("sync directory: %w", err)
	}
	defer dir.Close()
	err = dir.Sync()
	if err != nil && !errors.Is(err, syscall.EINVAL) && !errors.Is(err, errors.ErrUnsupported) {
		return fmt.Errorf("sync directory: %w", err)
	}
	return nil
}
