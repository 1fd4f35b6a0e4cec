//go:build !linux

package mount

import (
	"os"
	"syscall"
)

// openRegular opens an existing regular file, without blocking on a FIFO.
func (t tree) openRegular(name string, flag int) (*os.File, error) {
	return t.openIfRegular(name, flag|syscall.O_NONBLOCK|syscall.O_NOCTTY)
}
