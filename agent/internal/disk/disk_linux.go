package disk

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Sync flushes the file system that contains dir. For a tree of files, this is
// much faster than flushing each one.
func Sync(dir string) error {
	file, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := unix.Syncfs(int(file.Fd())); err != nil {
		return fmt.Errorf("sync file system of %s: %w", dir, err)
	}
	return nil
}

// Exchange atomically swaps two files or directories on the same file system.
func Exchange(a, b string) error {
	if err := unix.Renameat2(unix.AT_FDCWD, a, unix.AT_FDCWD, b, unix.RENAME_EXCHANGE); err != nil {
		return &os.LinkError{Op: "exchange", Old: a, New: b, Err: err}
	}
	return nil
}

// OpenRegular opens an existing regular file in dir. It checks the type through an
// O_PATH descriptor first, because merely opening a device can affect the host.
func OpenRegular(dir *os.Root, name string, flag int) (*os.File, error) {
	handle, err := openIfRegular(dir, name, unix.O_PATH)
	if err != nil {
		return nil, err
	}
	defer handle.Close()
	file, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", handle.Fd()), flag, 0)
	if err != nil {
		return nil, fmt.Errorf("open %q: %w", name, errors.Unwrap(err))
	}
	return file, nil
}
