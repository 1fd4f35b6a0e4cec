//go:build faults

// Package fault provides named crash points for tests. They are active only in
// binaries built with -tags faults.
package fault

import (
	"os"
	"os/signal"
	"strings"
	"syscall"
)

// CrashPoint kills the process with SIGKILL if the content of the file named by
// BECKON_FAULT equals point. It removes the file first, so that the restarted
// process does not crash again.
//
// If the content is "pause " followed by point, the process stops until it
// receives SIGCONT, so that a test can act at that exact moment.
func CrashPoint(point string) {
	path := os.Getenv("BECKON_FAULT")
	data, err := os.ReadFile(path)
	name, pause := strings.CutPrefix(string(data), "pause ")
	if err != nil || name != point || os.Remove(path) != nil {
		return
	}
	if pause {
		resumed := make(chan os.Signal, 1)
		signal.Notify(resumed, syscall.SIGCONT)
		defer signal.Stop(resumed)
		if syscall.Kill(os.Getpid(), syscall.SIGSTOP) == nil {
			<-resumed // the stop is asynchronous
		}
		return
	}
	if err := syscall.Kill(os.Getpid(), syscall.SIGKILL); err != nil {
		os.Exit(137)
	}
	select {} // wait for the signal
}
