//go:build !linux

package disk

import (
	"errors"
	"os"
	"syscall"
)

// Sync is a no-op on systems without syncfs.
func Sync(string) error { return nil }

// Exchange requires Linux.
func Exchange(string, string) error { return errors.ErrUnsupported }

// OpenRegular opens an existing regular file in dir, without blocking on a FIFO.
func OpenRegular(dir *os.Root, name string, flag int) (*os.File, error) {
	return openIfRegular(dir, name, flag|syscall.O_NONBLOCK|syscall.O_NOCTTY)
}
