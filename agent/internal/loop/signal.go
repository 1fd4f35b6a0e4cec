package loop

import (
	"context"
	"time"
)

// A Signal wakes one loop. Notifications that arrive while the loop is busy are
// coalesced. A nil Signal never fires.
type Signal chan struct{}

// NewSignal returns a Signal with no pending notification.
func NewSignal() Signal { return make(Signal, 1) }

// Notify wakes the loop without blocking.
func (s Signal) Notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// Wait blocks until s is notified, timeout elapses or ctx is done.
func (s Signal) Wait(ctx context.Context, timeout time.Duration) {
	select {
	case <-ctx.Done():
	case <-s:
	case <-time.After(timeout):
	}
}
