//go:build !linux

package proc

import "syscall"

// killOnParentExit is a no-op, because parent-death signals require Linux.
func killOnParentExit(*syscall.SysProcAttr) {}
