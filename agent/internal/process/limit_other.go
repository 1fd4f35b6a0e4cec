//go:build !linux

package process

import "syscall"

// limiter is a no-op on systems without cgroups.
type limiter struct{ memLimited bool }

// newLimiter returns a warning if any limit is set.
func newLimiter(_ string, limits Limits) (*limiter, []string) {
	if !limits.requested() {
		return &limiter{}, nil
	}
	return &limiter{}, []string{"limits are not enforced: this system does not support cgroups"}
}

func (l *limiter) apply(*syscall.SysProcAttr) bool { return false }

func (l *limiter) release(*syscall.SysProcAttr) {}

func (l *limiter) oomKilled() bool { return false }

func (l *limiter) close() error { return nil }
