package nudge

import (
	"context"
	"sync"

	"github.com/beckon-fleet/beckon/server/internal/bus"
)

// Bus topics. The payload is a nudge's topic, or a node ID.
const (
	nudgeTopic  = "nudge"
	revokeTopic = "revoke"
	streamTopic = "stream opened"
)

// maxConcurrentNudges limits the database connections that are used to nudge
// streams.
const maxConcurrentNudges = 4

// relay delivers the nudges of other servers. It queues the nudges for streams,
// because sending one may read the database, which a bus handler must not do.
type relay struct {
	hub    *Hub
	queued chan struct{} // signals that nodes is not empty
	missed chan struct{} // signals that every stream must be nudged

	mu    sync.Mutex
	nodes map[string]bool
}

func newRelay(h *Hub) *relay {
	r := &relay{hub: h, queued: make(chan struct{}, 1), missed: make(chan struct{}, 1), nodes: map[string]bool{}}
	h.bus.Subscribe(nudgeTopic, bus.Handler{Receive: r.nudge, Resync: r.nudgeAll, Poll: r.nudgeAll})
	h.bus.Subscribe(revokeTopic, bus.Handler{Receive: h.revoke})
	return r
}

func (r *relay) nudge(topic string) {
	r.hub.notify(topic)
	if r.hub.Streams.conn(topic) == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.nodes[topic] = true
	signal(r.queued)
}

// nudgeAll compensates for lost bus messages. That includes revocations, because a
// stream closes when reading its cursors shows that the node is revoked.
func (r *relay) nudgeAll() {
	r.hub.notifyAll()
	signal(r.missed)
}

// takeQueued returns the streams that have a queued nudge.
func (r *relay) takeQueued() (conns []*conn) {
	r.mu.Lock()
	nodes := r.nodes
	r.nodes = map[string]bool{}
	r.mu.Unlock()
	for node := range nodes {
		if c := r.hub.Streams.conn(node); c != nil {
			conns = append(conns, c)
		}
	}
	return conns
}

// run nudges streams until ctx is done. Single nudges have their own loop, so that
// they do not wait for a pass over all streams.
func (r *relay) run(ctx context.Context) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxConcurrentNudges)
	loop := func(wakeup <-chan struct{}, take func() []*conn) {
		for {
			select {
			case <-ctx.Done():
				return
			case <-wakeup:
			}
			for _, c := range take() {
				select {
				case <-ctx.Done():
					return
				case slots <- struct{}{}:
				}
				wg.Go(func() {
					c.nudge()
					<-slots
				})
			}
		}
	}
	wg.Go(func() { loop(r.missed, r.hub.Streams.all) })
	loop(r.queued, r.takeQueued)
	wg.Wait()
}

// signal sends on c unless a signal is already pending.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
