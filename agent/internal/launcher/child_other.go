//go:build !linux

package launcher

import "syscall"

// dieWithParent is a no-op on systems without Pdeathsig, which have no remote upgrades.
func dieWithParent(*syscall.SysProcAttr) {}
