package launcher

import (
	"os"
	"strconv"
	"syscall"
	"time"
)

// An agent that runs as the launcher's child process shows that it is alive by sending
// a signal to the launcher. A signal needs no disk space, file descriptor or clock.
// These constants must never change, because a launcher may be years older than its
// child. See docs/adr/0042-agent-launcher.md.
const (
	// envPID is the environment variable that holds the launcher's process ID.
	envPID      = "BECKON_LAUNCHER_PID"
	aliveSignal = syscall.SIGUSR1
	// HangTimeout is how long a child may go without reporting that it is alive. It
	// is well above the longest delay between two heartbeat attempts.
	HangTimeout = 15 * time.Minute
)

// AliveFunc returns the function with which a child reports that it is alive, or nil
// if the process is not the child of a launcher.
func AliveFunc() func() {
	pid, err := strconv.Atoi(os.Getenv(envPID))
	if err != nil || pid <= 0 || pid != os.Getppid() {
		return nil
	}
	// The error can be ignored, because the child is killed if the launcher exits.
	return func() { _ = syscall.Kill(pid, aliveSignal) }
}

// detectHang returns true once no signal has arrived on alive for timeout, or false
// when done is closed. It counts its own ticks instead of reading a clock, so the time
// during which the machine or the service was suspended counts as one tick at most.
func detectHang(alive <-chan os.Signal, done <-chan struct{}, timeout time.Duration) bool {
	const ticks = 30
	for silent := 0; silent < ticks; {
		select {
		case <-done:
			return false
		case <-alive:
			silent = 0
		case <-time.After(timeout / ticks):
			silent++
		}
	}
	return true
}
