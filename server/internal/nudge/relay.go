package nudge

import (
	"context"
	"sync"

	"github.com/beckon-fleet/beckon/server/internal/bus"
)

// Topics on the message bus between servers. The payload of nudgeTopic is the argument
// of [Hub.Nudge]. The payload of the other topics is a node ID.
const (
	nudgeTopic  = "nudge"
	revokeTopic = "revoke"
	streamTopic = "stream opened"
)

// maxConcurrentNudges limits the database connections that are used to nudge
// streams.
const maxConcurrentNudges = 4

// relay delivers the nudges (change notifications) that other servers publish. It
// queues those for agents' event streams, because sending a nudge on a stream may
// read the database, which a bus handler must not do.
type relay struct {
	hub    *Hub
	queued chan struct{} // signals that nodes is not empty
	missed chan struct{} // signals that every stream must be nudged

	mu    sync.Mutex
	nodes map[string]bool // IDs of the nodes that have a queued nudge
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

// run nudges streams until ctx is done. Nudges for individual nodes have their own
// loop, so that they are not delayed while nudgeAll's request to nudge every stream
// is being handled.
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
