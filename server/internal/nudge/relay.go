package nudge

import (
	"context"
	"maps"
	"sync"

	"github.com/beckon-fleet/beckon/server/internal/bus"
)

// busTopic carries nudges between servers. The payload is the nudge's topic.
const busTopic = "nudge"

// relay delivers the nudges of other servers. It queues them, because nudging a
// stream may read the database, which a bus handler must not do.
type relay struct {
	wakeup chan struct{}

	mu     sync.Mutex
	topics map[string]bool
	missed bool // every topic must be nudged
}

func newRelay(b *bus.Bus) *relay {
	r := &relay{wakeup: make(chan struct{}, 1), topics: map[string]bool{}}
	b.Subscribe(busTopic, bus.Handler{
		Receive: func(topic string) { r.update(func() { r.topics[topic] = true }) },
		Resync:  func() { r.update(func() { r.missed = true }) },
	})
	return r
}

func (r *relay) update(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change()
	select {
	case r.wakeup <- struct{}{}:
	default:
	}
}

func (r *relay) run(ctx context.Context, h *Hub) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.wakeup:
		}
		r.mu.Lock()
		topics, missed := r.topics, r.missed
		r.topics, r.missed = map[string]bool{}, false
		r.mu.Unlock()
		if missed {
			maps.Copy(topics, h.activeTopics())
		}
		for topic := range topics {
			h.nudgeLocal(topic)
		}
	}
}
