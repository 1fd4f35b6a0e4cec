//go:build !linux

package process

import (
	"context"
	"runtime"
	"syscall"
)

// kernelVersion returns the operating system name.
func kernelVersion() string { return runtime.GOOS }

// restrictChildren is a no-op. Descriptors are closed by close-on-exec.
func restrictChildren() error { return nil }

// dieWithParent is a no-op on systems without Pdeathsig.
func dieWithParent(*syscall.SysProcAttr) {}

// allowPrivilegedPorts is a no-op on systems without capabilities.
func allowPrivilegedPorts(*syscall.SysProcAttr) {}

// killAll is a no-op. On these systems only the process group is killed.
func killAll(context.Context, string) error { return nil }
