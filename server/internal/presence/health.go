package presence

import (
	"cmp"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
)

// healthState holds a node's latest health and metrics. Unlike a session, it
// survives agent restarts. Timestamps are receipt times on the server's clock.
type healthState struct {
	clockSkewS     *int64
	health         *api.Health
	healthAt       time.Time
	sample         *api.Sample
	sampleTTL      time.Duration // how long sample counts as current
	desiredDigest  string        // digest of the config the agent should have
	reportedDigest string        // digest of the config the agent has applied
	incompatible   *auth.Caller  // set if the last request used an unsupported protocol
	shed           shedState
	transitions    []transition // one for each entry of conditions, in the same order
	helloRequests  int64        // number of calls to Tracker.RequestHello

	// These fields are for sharing the state with other servers.
	generation           int64 // see compareHeartbeats
	compatibilityVersion int64 // increases when incompatible changes
	log                  logState
}

// healthLocked returns the node's health state, creating it if needed. t.mu must
// be held.
func (t *Tracker) healthLocked(nodeID string) *healthState {
	h := t.health[nodeID]
	if h == nil {
		h = &healthState{transitions: make([]transition, len(conditions))}
		t.health[nodeID] = h
	}
	return h
}

func (h *healthState) record(req api.HeartbeatRequest, now time.Time) {
	h.clockSkewS, h.reportedDigest = req.ClockSkewS, req.ConfigDigest
	if h.incompatible != nil {
		h.incompatible = nil
		h.compatibilityVersion++
	}
	if req.Health != nil {
		h.health, h.healthAt = req.Health, now
	}
	if m := req.Metrics; m != nil {
		h.sample = &api.Sample{TakenAt: now.UTC(), Node: m.Node, Instances: m.Instances, Omitted: m.Omitted}
		h.sampleTTL = 2 * cmp.Or(time.Duration(m.IntervalS)*time.Second, api.MetricsInterval)
	}
}

// applyTo copies h to n. Stale health is omitted; a stale metrics sample is
// marked as not current.
func (h *healthState) applyTo(n *api.Node, heartbeatInterval time.Duration, now time.Time) {
	n.ClockSkewS = h.clockSkewS
	if h.health != nil && now.Sub(h.healthAt).Abs() < api.HealthTTL(heartbeatInterval) {
		n.Health = h.health
	}
	if h.sample != nil {
		sample := *h.sample
		sample.Current = now.Sub(sample.TakenAt).Abs() < max(h.sampleTTL, 2*heartbeatInterval)
		n.Metrics = &sample
	}
}

// SetDesiredConfig records the digest of the config that the node should have.
func (t *Tracker) SetDesiredConfig(nodeID, digest string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.healthLocked(nodeID).desiredDigest = digest
}

// RecordProtocolMismatch records that a request was rejected for its protocol
// version. This affects only [api.ConditionCompatible]. Callers that have not
// joined are ignored.
func (t *Tracker) RecordProtocolMismatch(caller auth.Caller) {
	if caller.Node == "" {
		return
	}
	t.mu.Lock()
	h := t.healthLocked(caller.Node)
	h.incompatible = &caller
	h.compatibilityVersion++
	h.log.changes++
	t.mu.Unlock()
	t.RefreshConditions(caller.Node)
}
