//go:build faults

// Package fault provides named crash points for tests. They are active only in
// binaries built with -tags faults.
package fault

import (
	"os"
	"syscall"
)

// CrashPoint kills the process with SIGKILL if the content of the file named by
// BECKON_FAULT equals point. It removes the file first, so that the restarted
// process does not crash again.
func CrashPoint(point string) {
	path := os.Getenv("BECKON_FAULT")
	if data, err := os.ReadFile(path); err != nil || string(data) != point || os.Remove(path) != nil {
		return
	}
	if err := syscall.Kill(os.Getpid(), syscall.SIGKILL); err != nil {
		os.Exit(137)
	}
	select {} // wait for the signal
}
