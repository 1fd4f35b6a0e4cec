package mount

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// openRegular opens an existing regular file. It checks the type through an
// O_PATH descriptor first, because merely opening a device can affect the host.
func (t tree) openRegular(name string, flag int) (*os.File, error) {
	handle, err := t.openIfRegular(name, unix.O_PATH)
	if err != nil {
		return nil, err
	}
	defer handle.Close()
	file, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", handle.Fd()), flag, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", name, errors.Unwrap(err))
	}
	return file, nil
}
