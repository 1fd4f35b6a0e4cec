package presence

import (
	"maps"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// changeLog lists the latest nodes whose presence or transport changed for a
// reason other than the passage of time.
type changeLog struct {
	total  int64
	recent [1024]string // node IDs, indexed by their number modulo the length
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

	// The counts are valid under these conditions, up to this entry of the change log.
	conditions  countConditions
	from, until time.Time
	changes     int64
}

// countConditions holds what the presence of every node depends on.
type countConditions struct {
	tracker      *Tracker
	offlineAfter time.Duration
	grace        int64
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
		c.added, c.conditions = nil, countConditions{}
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
// looks up only the nodes that have changed, unless one may have timed out since
// it last looked up all of them.
func (t *Tracker) Count(c *Counter) (byPresence map[api.Presence]int, byTransport map[string]int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now, log := t.clock(), &t.changes
	conditions := countConditions{t, t.OfflineAfter(), t.graceLocked(now)}
	if c.conditions != conditions || now.Before(c.from) || !now.Before(c.until) ||
		log.total-c.changes > int64(len(log.recent)) {
		c.conditions, c.until = conditions, now.Add(conditions.offlineAfter)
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

// countLocked counts a node again, and limits c.until to when time alone could
// change its presence.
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
	c.limit(lastSeen, now)
	if t.wasShedLocked(n.ID, now) {
		c.limit(&t.health[n.ID].shed.at, now)
	}
	c.tally(n, 1)
}

// limit lowers c.until to when a heartbeat at the given time, if any, stops counting
// as recent. One from before the clock was set back has yet to start.
func (c *Counter) limit(heartbeat *time.Time, now time.Time) {
	if heartbeat == nil {
		return
	}
	next := heartbeat.Add(-c.conditions.offlineAfter)
	if next.Before(now) {
		next = heartbeat.Add(c.conditions.offlineAfter)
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
