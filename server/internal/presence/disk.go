package presence

import "time"

// DiskPercent returns a node's disk usage, rounded down. It reports false if
// there is no current measurement.
func (t *Tracker) DiskPercent(nodeID string, now time.Time) (percent int, known bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.diskPercentLocked(nodeID, now)
}

// FullDisks returns the IDs of the nodes whose current disk usage is at least
// minPercent.
func (t *Tracker) FullDisks(minPercent int, now time.Time) (nodeIDs []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id := range t.sessions {
		if percent, known := t.diskPercentLocked(id, now); known && percent >= minPercent {
			nodeIDs = append(nodeIDs, id)
		}
	}
	return nodeIDs
}

func (t *Tracker) diskPercentLocked(nodeID string, now time.Time) (percent int, known bool) {
	s, h := t.sessions[nodeID], t.health[nodeID]
	if s == nil || h == nil || h.sample == nil {
		return 0, false
	}
	// Samples arrive with heartbeats, so allow extra time for a late or lost
	// heartbeat. Otherwise the usage would briefly be unknown, which would reset
	// the timer of a pending disk alert.
	if now.Sub(h.sample.TakenAt).Abs() >= h.sampleTTL+t.OfflineAfter() {
		return 0, false
	}
	usage := h.sample.Node
	if usage == nil || usage.DiskUsed == nil || s.capacity.DiskBytes <= 0 {
		return 0, false
	}
	return int(min(*usage.DiskUsed*100/s.capacity.DiskBytes, 100)), true
}
