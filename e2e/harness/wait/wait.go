// Package wait polls for conditions that depend on other processes.
package wait

import (
	"fmt"
	"testing"
	"time"
)

// Timeout is generous enough that only a bug exceeds it, even on a busy
// machine.
const Timeout = 2 * time.Minute

// Polling backs off exponentially to leave CPU time for the process under test.
// For the same reason, a slow check is followed by a longer pause.
const (
	minInterval = 20 * time.Millisecond
	maxInterval = 500 * time.Millisecond
)

// Until polls check until it returns nil. On timeout it wraps the last error.
func Until(timeout time.Duration, check func() error) error {
	deadline := time.NewTimer(timeout)
	defer deadline.Stop()
	for interval := minInterval; ; interval = min(2*interval, maxInterval) {
		start := time.Now()
		err := check()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(max(interval, min(2*time.Since(start), maxInterval))):
		case <-deadline.C:
			return fmt.Errorf("timed out after %v: %w", timeout, err)
		}
	}
}

// For polls check until it returns nil, and fails the test after [Timeout].
func For(t testing.TB, what string, check func() error) {
	t.Helper()
	if err := Until(Timeout, check); err != nil {
		t.Fatalf("waiting for %s: %v", what, err)
	}
}
