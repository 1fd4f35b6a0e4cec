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

// recheckInterval is how often [Hub.WaitWhile] polls when several servers may share
// the database. Polling is needed because another server can crash after it commits a
// change but before it sends the nudge.
const recheckInterval = 5 * time.Second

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
	h := &Hub{Streams: newStreams(b, streamMaxAge), bus: b}
	h.relay = newRelay(h)
	return h
}

// Run delivers the nudges of other servers and maintains the event streams until
// ctx is done.
func (h *Hub) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { h.relay.run(ctx) })
	h.Streams.Run(ctx)
	wg.Wait()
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
	if h.bus.MultiServer() {
		h.bus.Publish(nudgeTopic, topic)
		h.relay.nudge(topic) // reading cursors takes a round trip, which the caller must not wait for
		return
	}
	h.notify(topic)
	h.Streams.Nudge(topic)
}

// notify wakes the topic's subscribers on this server.
func (h *Hub) notify(topic string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for sub := range h.topics[topic] {
		signal(sub.c)
	}
}

func (h *Hub) notifyAll() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, subs := range h.topics {
		for sub := range subs {
			signal(sub.c)
		}
	}
}

// Tx is the part of a write transaction (store.Tx) that [Hub.Revoke] uses.
type Tx interface {
	Publish(topic, payload string)
	AfterCommit(func())
}

// Revoke notifies the node's subscribers and closes its event stream, on all
// servers, when tx commits.
func (h *Hub) Revoke(tx Tx, node string) {
	tx.Publish(revokeTopic, node)
	tx.AfterCommit(func() { h.revoke(node) })
}

func (h *Hub) revoke(node string) {
	h.notify(node)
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

// coalesceDelay is the minimum time between two calls of fn in [Hub.RunOnChange].
const coalesceDelay = 100 * time.Millisecond

// RunOnChange calls fn at the start, after notifications on the topics, and whenever
// interval passes without one. It returns when ctx is done or the hub closes.
func (h *Hub) RunOnChange(ctx context.Context, interval time.Duration, topics []string, fn func()) {
	sub := h.Subscribe(topics...)
	defer sub.Unsubscribe()
	for open := true; open; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(coalesceDelay):
		}
		fn()
		select {
		case <-ctx.Done():
			return
		case _, open = <-sub.C():
		case <-time.After(interval):
		}
	}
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
	var recheck <-chan time.Time
	if h.bus.MultiServer() {
		recheck = time.Tick(recheckInterval)
	}
	for waiting := wait > 0; ; {
		if pending, err := check(); err != nil || !pending || !waiting {
			return err
		}
		admission.ReleaseSlot(ctx)
		select {
		case <-timeout.C:
			waiting = false
		case <-ctx.Done():
			waiting = false
		case _, waiting = <-sub.C():
		case <-recheck:
		}
	}
}
