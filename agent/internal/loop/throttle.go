package loop

import (
	"context"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/retry"
)

// A Throttle limits work that untrusted parties can trigger, for example with
// forged change notifications, to one iteration per second.
//
// It allows a burst of two. At startup a genuine notification can arrive while
// the first fetch is in flight and cause a redundant fetch, which must not delay
// the next command.
//
// The zero value is ready for use by a single goroutine.
type Throttle struct {
	next time.Time
}

// Wait blocks until another iteration is allowed or ctx is done.
func (t *Throttle) Wait(ctx context.Context) {
	const interval, burst = time.Second, 2
	now := time.Now()
	if earliest := now.Add(-burst * interval); t.next.Before(earliest) {
		t.next = earliest
	}
	t.next = t.next.Add(interval)
	retry.Sleep(ctx, t.next.Sub(now))
}
