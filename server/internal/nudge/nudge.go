// Package nudge notifies goroutines and connected agents that something
// changed. A topic is the ID of the changed object, such as a node or a
// command.
//
// A nudge is only a hint. Receivers read the current state themselves and also
// poll it, so a lost nudge only adds latency.
package nudge

import (
	"sync"
	"time"
)

// Hub delivers nudges within one server process. It is safe for concurrent use.
type Hub struct {
	Streams *Streams

	mu     sync.Mutex
	topics map[string]map[*Waiter]struct{}
	closed bool
}

// NewHub returns a hub whose event streams last at most streamMaxAge, or
// indefinitely if it is 0. The caller must run [Streams.Run].
func NewHub(streamMaxAge time.Duration) *Hub { return &Hub{Streams: newStreams(streamMaxAge)} }

// A Waiter is a subscription to one or more topics.
type Waiter struct {
	hub    *Hub
	topics []string
	c      chan struct{}
}

// C returns the channel on which nudges arrive. Pending nudges are coalesced.
// The channel is closed when the hub closes.
func (w *Waiter) C() <-chan struct{} { return w.c }

// Wait subscribes to topics. To avoid missing a change, read the state after
// calling Wait. Call [Waiter.Done] when finished.
func (h *Hub) Wait(topics ...string) *Waiter {
	w := &Waiter{hub: h, topics: topics, c: make(chan struct{}, 1)}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		close(w.c)
		return w
	}
	if h.topics == nil {
		h.topics = map[string]map[*Waiter]struct{}{}
	}
	for _, topic := range topics {
		if h.topics[topic] == nil {
			h.topics[topic] = map[*Waiter]struct{}{}
		}
		h.topics[topic][w] = struct{}{}
	}
	return w
}

// Done cancels the subscription.
func (w *Waiter) Done() {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	w.hub.removeLocked(w)
}

func (h *Hub) removeLocked(w *Waiter) {
	for _, topic := range w.topics {
		delete(h.topics[topic], w)
		if len(h.topics[topic]) == 0 {
			delete(h.topics, topic)
		}
	}
}

// Nudge wakes the topic's waiters. If topic is a node ID, it also sends the
// latest cursors on the node's stream. It never blocks on a receiver.
func (h *Hub) Nudge(topic string) {
	h.mu.Lock()
	for w := range h.topics[topic] {
		select {
		case w.c <- struct{}{}:
		default: // a nudge is already pending
		}
	}
	h.mu.Unlock()
	h.Streams.Nudge(topic)
}

// Revoke wakes the node's waiters and closes its stream.
func (h *Hub) Revoke(node string) {
	h.Nudge(node)
	h.Streams.Revoke(node)
}

// Close closes the channels of all current and future waiters, for shutdown.
func (h *Hub) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	seen := map[*Waiter]bool{}
	for _, waiters := range h.topics {
		for w := range waiters {
			if !seen[w] {
				seen[w] = true
				close(w.c)
			}
		}
	}
	h.topics = nil
}
