package presence

import (
	"maps"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// changeLog lists the nodes whose presence or transport recently changed for a
// reason other than the passage of time.
type changeLog struct {
	total  int64
	recent [1024]string // node IDs, in a ring buffer
}

func (l *changeLog) add(nodeID string) {
	l.recent[l.total%int64(len(l.recent))] = nodeID
	l.total++
}

// A Counter holds a set of joined nodes and their counts, so that [Tracker.Count]
// need not look up each node every time. It is not safe for concurrent use.
type Counter struct {
	nodes       map[string]*countedNode
	byPresence  map[api.Presence]int
	byTransport map[string]int
	added       []string // nodes that are not counted yet

	// The counts are valid only for these parameters and between these times.
	params      countParams
	from, until time.Time
	changes     int64 // number of change log entries that the counts include
}

// countParams holds the values that affect the presence of every node.
type countParams struct {
	tracker      *Tracker
	offlineAfter time.Duration
	grace        int64 // result of [Tracker.graceCutoffLocked]
}

type countedNode struct {
	Stored
	presence  api.Presence // empty if the node is not counted
	transport string
}

// NewCounter returns a Counter without nodes.
func NewCounter() *Counter {
	return &Counter{
		nodes:       map[string]*countedNode{},
		byPresence:  map[api.Presence]int{api.Online: 0, api.Offline: 0, api.PresenceUnknown: 0},
		byTransport: map[string]int{},
	}
}

// Add adds or replaces a node.
func (c *Counter) Add(n Stored) {
	c.Remove(n.ID)
	c.nodes[n.ID], c.added = &countedNode{Stored: n}, append(c.added, n.ID)
	if len(c.added) > len(c.nodes) { // counting all nodes is cheaper
		c.added, c.params = nil, countParams{}
	}
}

// Remove removes a node, if c has it.
func (c *Counter) Remove(nodeID string) {
	if n := c.nodes[nodeID]; n != nil {
		c.tally(n, -1)
		delete(c.nodes, nodeID)
	}
}

func (c *Counter) tally(n *countedNode, delta int) {
	if n.presence != "" {
		c.byPresence[n.presence] += delta
	}
	if n.transport != "" {
		if c.byTransport[n.transport] += delta; c.byTransport[n.transport] == 0 {
			delete(c.byTransport, n.transport)
		}
	}
}

// Count counts the nodes of c by presence, and the online ones by transport. It
// looks up only the nodes that have changed, unless a node may have timed out since
// the last full count.
func (t *Tracker) Count(c *Counter) (byPresence map[api.Presence]int, byTransport map[string]int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now, log := t.clock(), &t.changes
	params := countParams{t, t.OfflineAfter(), t.graceCutoffLocked(now)}
	if c.params != params || now.Before(c.from) || !now.Before(c.until) ||
		log.total-c.changes > int64(len(log.recent)) {
		c.params, c.until = params, now.Add(params.offlineAfter)
		for _, n := range c.nodes {
			t.countLocked(c, n, now)
		}
	} else {
		for i := c.changes; i < log.total; i++ {
			c.added = append(c.added, log.recent[i%int64(len(log.recent))])
		}
		for _, id := range c.added {
			if n := c.nodes[id]; n != nil {
				t.countLocked(c, n, now)
			}
		}
	}
	c.added, c.from, c.changes = nil, now, log.total
	return maps.Clone(c.byPresence), maps.Clone(c.byTransport)
}

// countLocked counts a node again, and lowers c.until to the next time at which its
// presence could change without a heartbeat.
func (t *Tracker) countLocked(c *Counter, n *countedNode, now time.Time) {
	c.tally(n, -1)
	lastSeen, transport := n.LastSeen, ""
	if s := t.sessions[n.ID]; s != nil {
		lastSeen, transport = &s.lastSeen, s.transportName()
	}
	n.presence, n.transport = t.presenceLocked(n.ID, lastSeen, n.Online, now), ""
	if n.presence == api.Online {
		n.transport = transport
	}
	c.limitValidity(lastSeen, now)
	if t.wasShedLocked(n.ID, now) {
		c.limitValidity(&t.health[n.ID].shed.at, now)
	}
	c.tally(n, 1)
}

// limitValidity lowers c.until to the next time at which heartbeat, which may be nil,
// starts or stops counting as recent. If the clock was set back, a heartbeat can be so
// far in the future that it is not recent yet.
func (c *Counter) limitValidity(heartbeat *time.Time, now time.Time) {
	if heartbeat == nil {
		return
	}
	next := heartbeat.Add(-c.params.offlineAfter)
	if next.Before(now) {
		next = heartbeat.Add(c.params.offlineAfter)
		if !next.After(now) {
			return
		}
	}
	if next.Before(c.until) {
		c.until = next
	}
}

// transportName returns the session's transport, or "" if it is unknown.
func (s *session) transportName() string {
	if s.transport == nil {
		return ""
	}
	return s.transport.Transport
}
