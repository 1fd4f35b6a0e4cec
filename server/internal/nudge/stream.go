package nudge

import (
	"context"
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"net/http"
	"net/url"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/bus"
	sse "github.com/r3labs/sse/v2"
)

const writeTimeout = 5 * time.Second

// Streams manages the agents' event streams, at most one per node. See
// PROTOCOL.md, "Event stream".
type Streams struct {
	// maxAge limits a stream's lifetime so that the server closes it before a
	// proxy does. Up to 25% is subtracted as jitter. 0 means no limit.
	maxAge time.Duration

	events *sse.Server
	bus    *bus.Bus

	mu     sync.Mutex
	conns  map[string]*conn // by node
	closed bool
}

// newStreams configures r3labs/sse. To avoid races in that library, each
// connection gets its own sse stream, which is removed only after its
// subscriber has gone.
func newStreams(b *bus.Bus, maxAge time.Duration) *Streams {
	s := sse.New()
	s.AutoReplay = false // replay retains every event forever
	s.AutoStream = false // automatic removal races with reconnects
	s.BufferSize = 1     // the default is 1024 per stream
	s.Headers = map[string]string{"Cache-Control": "no-store, no-transform", "X-Accel-Buffering": "no"}
	streams := &Streams{maxAge: maxAge, events: s, bus: b, conns: map[string]*conn{}}
	b.Subscribe(streamTopic, bus.Handler{Receive: func(node string) {
		if c := streams.conn(node); c != nil {
			c.cancel(finalEvent(api.StreamReplaced))
		}
	}})
	return streams
}

// closeOnOtherServers closes the node's streams on other servers by publishing a
// bus message. It then waits for earlier bus messages to be delivered, so that the
// message published for an older stream cannot close the new stream. If a server misses
// the message, its old stream stays open, which is harmless.
func (s *Streams) closeOnOtherServers(ctx context.Context, node string) {
	s.bus.Publish(streamTopic, node)
	_ = s.bus.Sync(ctx)
}

// A CursorSource provides the data that streams send.
type CursorSource interface {
	// CursorsJSON returns the node's encoded cursors (resource versions), or nil
	// if they are temporarily unavailable.
	CursorsJSON(ctx context.Context, nodeID string) []byte
}

// Serve serves a node's event stream until the client disconnects, the stream
// is replaced or closed, or r's context is done.
//
// If Serve returns an error, it has not written a response.
func (s *Streams) Serve(w http.ResponseWriter, r *http.Request, node string, cursors CursorSource) error {
	s.closeOnOtherServers(r.Context(), node)
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	c := &conn{
		events: s.events, streamID: rand.Text(), ctx: r.Context(), cancel: cancel,
		node: node, cursors: cursors, dirty: true,
	}
	if !s.add(node, c) {
		return api.Errorf(api.Unavailable, "the server is shutting down")
	}
	if s.maxAge > 0 {
		lifetime := s.maxAge - mathrand.N(s.maxAge/4+1)
		timer := time.AfterFunc(lifetime, func() { cancel(finalEvent(api.StreamReconnect)) })
		defer timer.Stop()
	}
	s.events.CreateStream(c.streamID)
	defer func() {
		s.remove(node, c)
		s.events.RemoveStream(c.streamID) // safe now that it has no subscriber
	}()

	r = r.WithContext(ctx)
	r.URL = &url.URL{Path: r.URL.Path, RawQuery: "stream=" + c.streamID} // clients must not choose the stream
	r.Header = nil                                                       // or send Last-Event-ID
	out := &deadlineWriter{ResponseWriter: w, controller: http.NewResponseController(w), onFlush: c.onFlush}
	s.events.ServeHTTP(out, r)
	if last, ok := context.Cause(ctx).(finalEvent); ok {
		fmt.Fprintf(out, "event: %s\ndata: {}\n\n", last)
		out.Flush()
	}
	return nil
}

// Open reports whether the node has an open stream.
func (s *Streams) Open(node string) bool { return s.conn(node) != nil }

// Count returns the number of open streams.
func (s *Streams) Count() int { return len(s.all()) }

// Nodes returns the IDs of the nodes that have an open stream.
func (s *Streams) Nodes() (nodes []string) {
	for _, c := range s.all() {
		nodes = append(nodes, c.node)
	}
	return nodes
}

// Nudge sends the latest cursors on the node's stream, if it has one. It never
// blocks on the client.
func (s *Streams) Nudge(node string) {
	if c := s.conn(node); c != nil {
		c.nudge()
	}
}

// Revoke closes the node's stream with a "revoked" event. The agent treats the
// event as a hint and confirms it with a request.
func (s *Streams) Revoke(node string) {
	if c := s.conn(node); c != nil {
		c.cancel(finalEvent(api.StreamRevoked))
	}
}

// keepalivesPerYield is how many streams get their keepalive before other goroutines
// run. Otherwise, requests would wait behind the keepalives of a whole fleet.
const keepalivesPerYield = 250

// Run sends keepalives until ctx is done, then closes all streams.
func (s *Streams) Run(ctx context.Context) {
	tick := time.NewTicker(api.Keepalive - api.StreamQuietPeriod)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			s.close()
			return
		case <-tick.C:
			for conns := range slices.Chunk(s.all(), keepalivesPerYield) {
				for _, c := range conns {
					c.keepalive()
				}
				runtime.Gosched()
			}
		}
	}
}

func (s *Streams) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	for _, c := range s.all() {
		c.cancel(nil)
	}
}

// add registers c, or returns false after shutdown. It replaces any existing
// stream, so that a half-open connection cannot block a reconnecting agent.
func (s *Streams) add(node string, c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	if old := s.conns[node]; old != nil {
		old.cancel(finalEvent(api.StreamReplaced))
	}
	s.conns[node] = c
	return true
}

func (s *Streams) remove(node string, c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conns[node] == c {
		delete(s.conns, node)
	}
}

func (s *Streams) conn(node string) *conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.conns[node]
}

func (s *Streams) all() (conns []*conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.conns {
		conns = append(conns, c)
	}
	return conns
}
