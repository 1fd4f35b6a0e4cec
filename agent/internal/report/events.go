package report

import (
	"slices"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// maxEvents is the capacity of the event queue. The oldest events are dropped.
	maxEvents = 100
	// tooLargeInterval is the minimum time between request_too_large events.
	tooLargeInterval = time.Hour
)

// Events queues node events for the next report. It is safe for concurrent use.
type Events struct {
	clock  func() time.Time
	wakeup loop.Signal // wakes the Reporter

	mu           sync.Mutex
	queue        []api.EventReport
	lastTooLarge time.Time
}

// NewEvents returns an empty queue that timestamps events with clock.
func NewEvents(clock func() time.Time) *Events {
	return &Events{clock: clock, wakeup: loop.NewSignal()}
}

// Wakeup returns the signal that wakes the Reporter.
func (e *Events) Wakeup() loop.Signal { return e.wakeup }

// Record queues an event and wakes the Reporter.
func (e *Events) Record(kind, message string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	event := api.EventReport{Kind: kind, Message: api.Truncate(message, api.MaxMessage), At: e.clock().UTC()}
	e.queue = dropOldest(append(e.queue, event))
	e.wakeup.Notify()
}

// RecordTooLarge notifies the operator that a proxy is blocking an upload that
// cannot be split. It is rate limited, so it may be called on every retry.
func (e *Events) RecordTooLarge(upload string) {
	e.mu.Lock()
	due := time.Since(e.lastTooLarge) >= tooLargeInterval
	if due {
		e.lastTooLarge = time.Now()
	}
	e.mu.Unlock()
	if due {
		e.Record("request_too_large",
			"a proxy rejected "+upload+" with HTTP 413; raise its request body limit to 1 MB")
	}
}

// take removes and returns all queued events.
func (e *Events) take() []api.EventReport {
	e.mu.Lock()
	defer e.mu.Unlock()
	events := e.queue
	e.queue = nil
	return events
}

// requeue returns unsent events to the front of the queue.
func (e *Events) requeue(events []api.EventReport) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.queue = dropOldest(slices.Concat(events, e.queue))
}

// dropOldest shortens events to at most maxEvents by dropping the oldest.
func dropOldest(events []api.EventReport) []api.EventReport {
	return events[max(len(events)-maxEvents, 0):]
}
