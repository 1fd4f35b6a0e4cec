package node

import (
	"cmp"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
)

// vitals is how a node is, as it last said, and since when. It is in memory
// only, as life; but it outlives the process that said it. Times are of
// receipt, by the server's clock.
type vitals struct {
	skew     *int64
	health   *api.Health
	healthAt time.Time
	sample   *api.Sample
	fresh    time.Duration // for how long the sample is current
	told     string        // the digest of the config that it should have; "" before its approval
	echoes   string        // of the one that it says it has
	refused  *auth.Caller  // in a protocol that is not served, and nothing was accepted since
	held     []held        // of each of the conditions
}

// held is what a condition last was, and since when.
type held struct {
	status api.ConditionStatus
	reason string
	since  time.Time
}

// as is since when the condition is what c says.
func (h *held) as(c api.Condition, now time.Time) time.Time {
	if h.status != c.Status || h.reason != c.Reason || h.since.After(now) {
		*h = held{c.Status, c.Reason, now.UTC()}
	}
	return h.since
}

// feel takes in what a heartbeat says of how the node is. s.mu is held.
func (s *Service) feel(node string, req api.HeartbeatRequest, now time.Time) {
	v := s.vitalsOf(node)
	v.skew, v.echoes, v.refused = req.ClockSkewS, req.ConfigDigest, nil
	if req.Health != nil {
		v.health, v.healthAt = req.Health, now
	}
	if m := req.Metrics; m != nil {
		v.sample = &api.Sample{TakenAt: now.UTC(), Node: m.Node, Instances: m.Instances, Omitted: m.Omitted}
		v.fresh = 2 * cmp.Or(time.Duration(m.IntervalS)*time.Second, api.MetricsInterval)
	}
}

func (s *Service) vitalsOf(node string) *vitals {
	v := s.vitals[node]
	if v == nil {
		v = &vitals{held: make([]held, len(conditions))}
		s.vitals[node] = v
	}
	return v
}

// RecordProtocolMismatch notes that a caller was turned away for its protocol, if it is a node.
// Nothing else comes of such a call.
func (s *Service) RecordProtocolMismatch(caller auth.Caller) {
	if caller.Node == "" {
		return
	}
	s.mu.Lock()
	s.vitalsOf(caller.Node).refused = &caller
	s.mu.Unlock()
	s.notice(caller.Node)
}

// notice has the conditions of a node that has just called worked out, so that
// they know since when they hold although nobody looks.
func (s *Service) notice(id string) {
	now := s.Clock()
	n := api.Node{ID: id, Status: api.StatusActive, Presence: api.Online}
	s.overlay(&n, now)
	s.judge(n, now)
}

// show adds to a node how it is. What is too old to be believed is left out, or
// says so.
func (v *vitals) show(n *api.Node, pace time.Duration, now time.Time) {
	n.ClockSkewS = v.skew
	if v.health != nil && now.Sub(v.healthAt).Abs() < api.HealthTTL(pace) {
		n.Health = v.health
	}
	if v.sample != nil {
		sample := *v.sample
		sample.Current = now.Sub(sample.TakenAt).Abs() < v.fresh
		n.Metrics = &sample
	}
}
