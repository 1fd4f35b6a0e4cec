package cgroup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// oomCounter counts the out-of-memory events of a cgroup v1 with an eventfd. The
// kernel's oom_kill counter cannot be used, because it excludes descendant cgroups.
type oomCounter struct {
	fd    int
	total uint64
}

func newOOMCounter(dir string) (*oomCounter, error) {
	control, err := os.Open(filepath.Join(dir, "memory.oom_control"))
	if err != nil {
		return nil, err
	}
	defer control.Close()
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("create eventfd: %w", err)
	}
	if err := Write(dir, "cgroup.event_control", fmt.Sprintf("%d %d", fd, control.Fd())); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return &oomCounter{fd: fd}, nil
}

func (c *oomCounter) count() uint64 {
	var value [8]byte
	if _, err := unix.Read(c.fd, value[:]); err == nil { // fails if there is no new event
		c.total += binary.NativeEndian.Uint64(value[:])
	}
	return c.total
}

func (c *oomCounter) close() error { return unix.Close(c.fd) }
