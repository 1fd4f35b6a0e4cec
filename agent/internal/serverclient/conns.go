package serverclient

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// connTracker dials and tracks a transport's connections so that they can be
// closed by force. http.Transport closes only idle connections, and one whose
// stream has just ended may still count as busy.
type connTracker struct {
	dial dialFunc

	mu          sync.Mutex
	open        map[*trackedConn]struct{}
	closed      bool
	dials       int       // dials since the last response from the server
	firstDialAt time.Time // time of the first of those dials
	lastErr     error     // why the last request got no response
}

// maxOutageDials limits dials during the first minute of an outage, when the
// retries of all loops together would cause a connection storm. After that the
// backoff delays are long, and suppressing a dial would delay recovery.
const maxOutageDials = 10

// reservedHeartbeatDials is how many of maxOutageDials only heartbeats may use. All
// of the agent's loops dial when it starts. Without this reservation they could use
// up the limit, and heartbeats could not detect that the server is reachable again.
const reservedHeartbeatDials = 4

// heartbeatKey is the context key that marks a heartbeat request.
type heartbeatKey struct{}

// allowDial counts a dial, or returns the last error if the limit has been
// reached.
func (c *connTracker) allowDial(ctx context.Context) error {
	limit := maxOutageDials
	if ctx.Value(heartbeatKey{}) == nil {
		limit -= reservedHeartbeatDials
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dials == 0 {
		c.firstDialAt = time.Now()
	}
	if c.dials >= limit && c.lastErr != nil && time.Since(c.firstDialAt) < time.Minute {
		return c.lastErr
	}
	c.dials++
	return nil
}

// recordResult records the outcome of a request.
func (c *connTracker) recordResult(err error) {
	if errors.Is(err, context.Canceled) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	_, fromServer := errors.AsType[*api.Error](err)
	if err == nil || fromServer || errors.Is(err, client.ErrNotModified) {
		c.dials, err = 0, nil
	}
	if c.lastErr == nil || !errors.Is(err, c.lastErr) { // do not nest the error returned by allowDial
		c.lastErr = err
	}
}

// Dial implements http.Transport.DialContext.
func (c *connTracker) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	if err := c.allowDial(ctx); err != nil {
		return nil, err
	}
	raw, err := c.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	conn := &trackedConn{Conn: raw, tracker: c}
	conn.lastRead.Store(time.Now().UnixNano())
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, errors.Join(net.ErrClosed, raw.Close())
	}
	c.open[conn] = struct{}{}
	return conn, nil
}

// close closes all connections, including those still being dialed.
func (c *connTracker) close() {
	c.mu.Lock()
	open := c.open
	c.open, c.closed = nil, true
	c.mu.Unlock()
	for conn := range open {
		conn.Conn.Close()
	}
}

// closeSilent closes connections that have received nothing since the given
// time. The transport would keep using a dead connection as long as a stream is
// open on it.
func (c *connTracker) closeSilent(since time.Time) {
	c.mu.Lock()
	var dead []*trackedConn
	for conn := range c.open {
		if conn.lastRead.Load() < since.UnixNano() {
			dead = append(dead, conn)
		}
	}
	c.mu.Unlock()
	for _, conn := range dead {
		conn.Close()
	}
}

type trackedConn struct {
	net.Conn
	tracker  *connTracker
	lastRead atomic.Int64 // Unix nanoseconds
}

func (c *trackedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.lastRead.Store(time.Now().UnixNano())
	}
	return n, err
}

func (c *trackedConn) Close() error {
	c.tracker.mu.Lock()
	delete(c.tracker.open, c)
	c.tracker.mu.Unlock()
	return c.Conn.Close()
}
