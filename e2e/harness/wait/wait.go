// Package wait is how a test waits for what another process does: it looks
// again and again, and gives up at a deadline that only a broken program meets.
package wait

import (
	"fmt"
	"testing"
	"time"
)

// Timeout is enough for whatever takes a moment, on a busy machine too.
const Timeout = 2 * time.Minute

// The pauses between looks, from the first to the longest: what is looked at
// wants the processor, too.
const (
	minInterval = 20 * time.Millisecond
	maxInterval = 500 * time.Millisecond
)

// Until looks until look is content. The error says what look said last.
func Until(timeout time.Duration, check func() error) error {
	deadline := time.NewTimer(timeout)
	defer deadline.Stop()
	for interval := minInterval; ; interval = min(2*interval, maxInterval) {
		err := check()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(interval):
		case <-deadline.C:
			return fmt.Errorf("not within %v: %w", timeout, err)
		}
	}
}

// For is Until for a test, which fails when it waited in vain.
func For(t testing.TB, what string, check func() error) {
	t.Helper()
	if err := Until(Timeout, check); err != nil {
		t.Fatalf("waiting for %s: %v", what, err)
	}
}
