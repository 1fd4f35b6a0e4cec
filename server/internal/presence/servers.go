package presence

import (
	"maps"
	"math"
	"slices"
	"time"
)

const (
	// serverTimeout is how long a server may go without appending a batch (a row) to
	// the [statusLog] before it counts as stopped.
	serverTimeout = 10 * time.Second
	// minOutage is how long [Tracker.FlushStatus] must fail or stall to count as a
	// database outage.
	minOutage = 5 * time.Second
	// maxClockSkew is the largest expected difference between the servers' clocks.
	maxClockSkew = 10 * time.Second
)

// server is the state of a server process according to the [statusLog].
type server struct {
	seq     int64           // sequence number of the server's last batch
	at      time.Time       // time of the server's last batch
	streams map[string]bool // IDs of the nodes that have an event stream open to the server
}

// streamChange lists the nodes whose event stream on a server has opened or closed.
type streamChange struct {
	Complete bool     `json:"complete,omitzero"` // Opened lists every open stream
	Opened   []string `json:"opened,omitzero"`
	Closed   []string `json:"closed,omitzero"`
}

// server returns the state of a server, creating it if needed.
func (l *statusLog) server(writer string) *server {
	if l.servers[writer] == nil {
		l.servers[writer] = &server{streams: map[string]bool{}}
	}
	return l.servers[writer]
}

func (s *server) update(seq int64, at time.Time, change streamChange) {
	s.seq, s.at = seq, at
	if change.Complete {
		clear(s.streams)
	}
	for _, id := range change.Opened {
		s.streams[id] = true
	}
	for _, id := range change.Closed {
		delete(s.streams, id)
	}
}

func (s *server) running(now time.Time) bool { return now.Sub(s.at).Abs() < serverTimeout }

// takeStreamChange compares this server's streams with those in the log. It reports
// a closed stream one flush late, so that a node stays connected while it moves to
// another server. The caller must hold t.log.appending.
func (t *Tracker) takeStreamChange(complete bool) streamChange {
	l, current, open := t.log, t.streams.Nodes(), map[string]bool{}
	for _, id := range slices.Concat(l.lastStreams, current) {
		open[id] = true
	}
	l.lastStreams = current
	change := streamChange{Complete: complete}
	t.mu.Lock()
	defer t.mu.Unlock()
	logged := l.server(l.writer).streams
	for id := range open {
		if complete || !logged[id] {
			change.Opened = append(change.Opened, id)
		}
	}
	for id := range logged {
		if !open[id] {
			change.Closed = append(change.Closed, id)
		}
	}
	return change
}

// streamLoggedLocked reports whether the log shows a stream of the node on a
// running server.
func (t *Tracker) streamLoggedLocked(nodeID string, now time.Time) bool {
	if t.log == nil {
		return false
	}
	for _, s := range t.log.servers {
		if s.streams[nodeID] && s.running(now) {
			return true
		}
	}
	return false
}

// graceCutoffLocked returns a cutoff time in Unix milliseconds. A node that was last
// seen after the cutoff is in a grace period: it may be healthy even if its heartbeat
// is overdue.
//
// All nodes are in the grace period until the servers have been listening for one
// reconnect period. For one reconnect period after a server stops, the grace period
// covers the nodes that were online when it stopped, because that server may have
// received heartbeats that it never stored.
func (t *Tracker) graceCutoffLocked(now time.Time) (seenAfter int64) {
	threshold, period := t.OfflineAfter(), t.reconnectPeriod()
	if now.Sub(t.observeClockLocked(now)) < period {
		return math.MinInt64
	}
	seenAfter = math.MaxInt64
	if t.log == nil {
		return seenAfter
	}
	for writer, s := range t.log.servers {
		if writer != t.log.writer && !s.running(now) && now.Sub(s.at).Abs() < period {
			seenAfter = min(seenAfter, s.at.Add(-threshold).UnixMilli())
		}
	}
	return seenAfter
}

// adoptListeningSinceLocked moves t.listeningSince back to since, if another server
// was listening for heartbeats from since to until and that period overlaps this
// server's. A new server then applies the same timeouts as the others.
func (t *Tracker) adoptListeningSinceLocked(since, until, now time.Time) {
	ours := t.observeClockLocked(now)
	if !since.IsZero() && since.Before(ours) && until.After(ours) && now.Sub(until).Abs() < serverTimeout {
		t.listeningSince = since
	}
}

// inOutageLocked reports whether this server cannot exchange status with the others.
func (t *Tracker) inOutageLocked(now time.Time) bool {
	return t.log != nil && !t.log.flushingSince.IsZero() && now.Sub(t.log.flushingSince) >= minOutage
}

func (t *Tracker) beginFlush() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.log.flushingSince.IsZero() {
		t.log.flushingSince = t.clock()
	}
}

// endFlush records a successful flush, which ends an outage.
func (t *Tracker) endFlush() {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.clock()
	t.observeClockLocked(now)
	t.log.flushingSince = time.Time{}
	maps.DeleteFunc(t.log.servers, func(_ string, s *server) bool {
		return now.Sub(s.at).Abs() >= 2*logRetention+t.reconnectPeriod()
	})
}

// ClockSkew returns how far the times that another server recorded may be ahead
// of this server's clock. It is 0 if there cannot be other servers.
func (t *Tracker) ClockSkew() time.Duration {
	if t.log == nil {
		return 0
	}
	return maxClockSkew
}
