// Package nudge notifies goroutines and connected agents that something
// changed. A topic is the ID of the changed object, such as a node or a
// command.
//
// A nudge is only a hint. Receivers read the current state themselves and also
// poll it, so a lost nudge only adds latency.
package nudge

import (
	"context"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/admission"
	"github.com/beckon-fleet/beckon/server/internal/bus"
)

// Hub delivers nudges on this server and relays them to the others.
// It is safe for concurrent use.
type Hub struct {
	Streams *Streams

	bus   *bus.Bus
	relay *relay

	mu     sync.Mutex
	topics map[string]map[*Subscription]struct{}
	closed bool
}

// NewHub returns a hub whose event streams last at most streamMaxAge, or
// indefinitely if it is 0. The caller must run [Hub.Run].
func NewHub(b *bus.Bus, streamMaxAge time.Duration) *Hub {
	return &Hub{Streams: newStreams(streamMaxAge), bus: b, relay: newRelay(b)}
}

// Run delivers the nudges of other servers and maintains the event streams until
// ctx is done.
func (h *Hub) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { h.relay.run(ctx, h) })
	h.Streams.Run(ctx)
	wg.Wait()
}

// activeTopics returns the topics that have a subscriber or a stream.
func (h *Hub) activeTopics() map[string]bool {
	topics := map[string]bool{}
	for _, c := range h.Streams.all() {
		topics[c.node] = true
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for topic := range h.topics {
		topics[topic] = true
	}
	return topics
}

// A Subscription receives the nudges for one or more topics.
type Subscription struct {
	hub    *Hub
	topics []string
	c      chan struct{}
}

// C returns the channel on which nudges arrive. Pending nudges are coalesced.
// The channel is closed when the hub closes.
func (sub *Subscription) C() <-chan struct{} { return sub.c }

// Subscribe returns a subscription to topics. To avoid missing a change, read
// the state after subscribing. Call [Subscription.Unsubscribe] when finished.
func (h *Hub) Subscribe(topics ...string) *Subscription {
	sub := &Subscription{hub: h, topics: topics, c: make(chan struct{}, 1)}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		close(sub.c)
		return sub
	}
	if h.topics == nil {
		h.topics = map[string]map[*Subscription]struct{}{}
	}
	for _, topic := range topics {
		if h.topics[topic] == nil {
			h.topics[topic] = map[*Subscription]struct{}{}
		}
		h.topics[topic][sub] = struct{}{}
	}
	return sub
}

// Unsubscribe cancels the subscription.
func (sub *Subscription) Unsubscribe() {
	sub.hub.mu.Lock()
	defer sub.hub.mu.Unlock()
	sub.hub.removeLocked(sub)
}

func (h *Hub) removeLocked(sub *Subscription) {
	for _, topic := range sub.topics {
		delete(h.topics[topic], sub)
		if len(h.topics[topic]) == 0 {
			delete(h.topics, topic)
		}
	}
}

// Nudge notifies the topic's subscribers. If topic is a node ID, it also sends
// the latest resource versions (cursors) on the node's event stream. It never
// blocks on a receiver.
func (h *Hub) Nudge(topic string) {
	h.bus.Publish(busTopic, topic)
	h.nudgeLocal(topic)
}

func (h *Hub) nudgeLocal(topic string) {
	h.mu.Lock()
	for sub := range h.topics[topic] {
		select {
		case sub.c <- struct{}{}:
		default: // a nudge is already pending
		}
	}
	h.mu.Unlock()
	h.Streams.Nudge(topic)
}

// Revoke notifies the node's subscribers and closes its event stream.
func (h *Hub) Revoke(node string) {
	h.Nudge(node)
	h.Streams.Revoke(node)
}

// Close closes the channels of all current and future subscriptions, for
// shutdown.
func (h *Hub) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	seen := map[*Subscription]bool{}
	for _, subs := range h.topics {
		for sub := range subs {
			if !seen[sub] {
				seen[sub] = true
				close(sub.c)
			}
		}
	}
	h.topics = nil
}

// WaitWhile calls check immediately and after each notification on one of the
// topics, until it returns false or an error. When wait elapses, ctx is done or
// the hub closes, it calls check once more and returns.
func (h *Hub) WaitWhile(
	ctx context.Context, wait time.Duration, topics []string, check func() (pending bool, err error),
) error {
	sub := h.Subscribe(topics...)
	defer sub.Unsubscribe()
	timeout := time.NewTimer(wait)
	defer timeout.Stop()
	for waiting := wait > 0; ; {
		if pending, err := check(); err != nil || !pending || !waiting {
			return err
		}
		admission.Release(ctx)
		select {
		case <-timeout.C:
			waiting = false
		case <-ctx.Done():
			waiting = false
		case _, waiting = <-sub.C():
		}
	}
}
