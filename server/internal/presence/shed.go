package presence

import (
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
)

// shedState records the heartbeats of a node that the server was too busy to read.
type shedState struct {
	at time.Time // when a heartbeat from any agent session was last shed (rejected)

	// holderAt is when a heartbeat from the node's active session was last shed, and
	// holder is the session that was active then.
	holder   api.AgentSession
	holderAt time.Time
}

// RecordShed records that a heartbeat was rejected because the server is
// overloaded. An online node stays online, and keeps its session and health. Its
// last-seen time does not advance, because rollouts take that as a sign of health.
func (t *Tracker) RecordShed(caller auth.Caller) {
	now := t.clock()
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.healthLocked(caller.Node)
	h.shed.at = now
	h.log.changes++
	t.changes.add(caller.Node)
	if caller.Session.String() == caller.ActiveSession {
		h.shed.holder, h.shed.holderAt = caller.Session, now
	}
	if now.Sub(h.healthAt).Abs() < api.HealthTTL(t.LongestInterval()) {
		h.healthAt = now
	}
}

// wasShedLocked reports whether a heartbeat of the node was shed within the
// offline threshold.
func (t *Tracker) wasShedLocked(nodeID string, now time.Time) bool {
	h := t.health[nodeID]
	return h != nil && now.Sub(h.shed.at).Abs() < t.OfflineAfter()
}
