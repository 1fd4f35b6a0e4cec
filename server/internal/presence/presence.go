// Package presence tracks which nodes are online, what their agents last
// reported, and the conditions derived from those reports.
//
// Heartbeats are recorded in memory, and [Tracker.Flush] periodically stores a
// summary. On SQLite, heartbeat data that is not in the summary is unknown after a
// server restart until the agents report it again. On PostgreSQL, servers share that
// data through the database; see [Tracker.Sync] and [Tracker.Commit]. See also
// PROTOCOL.md, "Presence".
package presence

import (
	"cmp"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Tracker holds the live state of all nodes. It is safe for concurrent use.
type Tracker struct {
	store    *store.Store
	streams  *nudge.Streams
	samples  SampleRecorder
	log      *statusLog // shares node status with other servers; nil on SQLite
	clock    func() time.Time
	protocol api.ProtocolRange

	intervals intervals

	mu             sync.Mutex
	listeningSince time.Time               // server start, or last clock jump or database outage
	latestTime     time.Time               // latest clock reading, for detecting jumps
	sessions       map[string]*session     // by node ID
	health         map[string]*healthState // by node ID
	changes        changeLog
	refreshInput   conditionInput // reused by RefreshConditions
}

// A SampleRecorder receives the metrics samples that other servers received.
type SampleRecorder interface {
	// RecordAt must not do I/O or call the [Tracker].
	RecordAt(nodeID string, receivedAt time.Time, m api.Metrics)
}

// New returns a Tracker that expects a heartbeat from each node every interval.
// If interval is 0, the size of the fleet determines it; see [Tracker.UpdateInterval].
// protocol is the range of versions that the server supports. The caller must run
// [Tracker.Run].
func New(
	st *store.Store, streams *nudge.Streams, samples SampleRecorder, clock func() time.Time,
	interval time.Duration, protocol api.ProtocolRange,
) *Tracker {
	now := clock()
	t := &Tracker{
		store: st, streams: streams, samples: samples, clock: clock, protocol: protocol,
		listeningSince: now, latestTime: now,
		sessions: map[string]*session{}, health: map[string]*healthState{},
	}
	if st.Bus().MultiServer() {
		t.log = newStatusLog(st.Bus())
	}
	t.intervals.fixed, t.intervals.changedAt = interval, now
	t.intervals.current.Store(int64(cmp.Or(interval, api.HeartbeatInterval)))
	t.intervals.longest.Store(t.intervals.current.Load())
	return t
}

// Annotate adds presence, conditions and the latest heartbeat data to a node read
// from the database. storedOnline is the value of the node's online column.
func (t *Tracker) Annotate(n *api.Node, storedOnline bool, now time.Time) {
	n.Presence = api.PresenceUnknown
	if !n.Status.Joined() {
		return
	}
	t.AnnotatePresence(n, storedOnline, now)
	n.Conditions = t.evalConditions(*n, now)
}

// AnnotatePresence is like [Tracker.Annotate] for a joined node, but omits the
// conditions. It reads only the node's ID and LastSeenAt.
func (t *Tracker) AnnotatePresence(n *api.Node, storedOnline bool, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.applyLiveStateLocked(n, now)
	n.Presence = t.presenceLocked(n.ID, n.LastSeenAt, storedOnline, now)
}

// Stored is the presence of a node according to the database.
type Stored struct {
	ID       string
	Online   bool
	LastSeen *time.Time
}

// Lookup returns the presence of a joined node.
type Lookup func(Stored) api.Presence

// Inspect lets fn look up the presence of many nodes while the tracker is locked.
// Heartbeats wait until fn returns, so fn must not do I/O or call other methods of t.
func (t *Tracker) Inspect(now time.Time, fn func(Lookup)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fn(func(n Stored) api.Presence {
		if s := t.sessions[n.ID]; s != nil {
			return t.presenceLocked(n.ID, &s.lastSeen, n.Online, now)
		}
		return t.presenceLocked(n.ID, n.LastSeen, n.Online, now)
	})
}

// applyLiveStateLocked copies the node's in-memory state, if any, to n.
func (t *Tracker) applyLiveStateLocked(n *api.Node, now time.Time) {
	s := t.sessions[n.ID]
	if s == nil {
		return
	}
	t.healthLocked(n.ID).applyTo(n, t.LongestInterval(), now)
	n.LastSeenAt, n.Protocol, n.AgentVersion = new(s.lastSeen.UTC()), s.caller.Protocol, s.caller.Version
	n.CPUCores, n.MemBytes, n.DiskBytes = s.capacity.CPUCores, s.capacity.MemBytes, s.capacity.DiskBytes
	n.Hello, n.Process, n.TransportStatus, n.Proxy = s.hello, s.process, s.transport, s.proxy
}

// presenceLocked classifies a joined node using only the server's clock.
func (t *Tracker) presenceLocked(nodeID string, lastSeen *time.Time, storedOnline bool, now time.Time) api.Presence {
	switch {
	case lastSeen == nil:
		return api.PresenceUnknown
	case now.Sub(*lastSeen).Abs() < t.OfflineAfter(), storedOnline && t.wasShedLocked(nodeID, now):
		return api.Online
	case storedOnline && lastSeen.UnixMilli() > t.graceCutoffLocked(now):
		return api.PresenceUnknown
	}
	return api.Offline
}

// IdleTime returns the time since lastSeen, counting only the period in which
// a server could have received a heartbeat. That period starts again after a
// database outage.
func (t *Tracker) IdleTime(lastSeen, now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if since := t.observeClockLocked(now); lastSeen.Before(since) || lastSeen.After(now.Add(t.ClockSkew())) {
		lastSeen = since
	}
	return max(now.Sub(lastSeen), 0)
}

func (t *Tracker) observeClock(now time.Time) (listeningSince time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.observeClockLocked(now)
}

// observeClockLocked records a clock reading and returns the time since which the
// server has been listening continuously. A database outage or a clock jump resets that
// time. A jump means either that the clock was changed and older timestamps are not
// comparable, or that the machine was suspended and could not receive heartbeats.
func (t *Tracker) observeClockLocked(now time.Time) (listeningSince time.Time) {
	if step := now.Sub(t.latestTime); step.Abs() > t.OfflineAfter() || t.inOutageLocked(now) {
		t.listeningSince, t.latestTime = now, now
	} else if step > 0 {
		t.latestTime = now
	}
	return t.listeningSince
}

// Remove discards the in-memory state of a node that was revoked or has left.
func (t *Tracker) Remove(nodeID string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.sessions, nodeID)
	delete(t.health, nodeID)
	t.changes.add(nodeID)
}
