package presence

import (
	"bytes"
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
)

// status is a server's complete in-memory state of a node, in the form in which
// servers exchange it. Merging gives the same result in any order. Servers of
// adjacent versions must be able to read each other's encoding.
type status struct {
	NodeID string `json:"node_id"`

	// A merge takes these fields from whichever status has the later heartbeat; see
	// [compareHeartbeats].
	Generation  int64             `json:"generation"`
	Seq         int64             `json:"seq,omitzero"`
	SeqAt       time.Time         `json:"seq_at,omitzero"`
	Report      *report           `json:"report,omitzero"` // nil before the first heartbeat
	JournalSeq  int64             `json:"journal_seq,omitzero"`
	Process     *api.ProcessStats `json:"process,omitzero"`
	ClockSkewS  *int64            `json:"clock_skew_s,omitzero"`
	Desired     string            `json:"desired_digest,omitzero"`
	Transitions []namedTransition `json:"transitions,omitzero"`

	// Each of the following groups is merged separately. The whole group is taken from
	// the status in which its first field is newer or greater. See [healthState],
	// [shedState] and [sequenceTracker] for the meaning of the fields.
	LastSeen time.Time `json:"last_seen,omitzero"`

	HealthAt time.Time `json:"health_at,omitzero"`

	ShedAt time.Time `json:"shed_at,omitzero"`

	HolderShedAt time.Time        `json:"holder_shed_at,omitzero"`
	HolderShed   api.AgentSession `json:"holder_shed,omitzero"`

	LastStaleAt  time.Time `json:"last_stale_at,omitzero"`
	FirstStaleAt time.Time `json:"first_stale_at,omitzero"`

	Sample     *api.Sample `json:"sample,omitzero"`
	SampleTTLS int64       `json:"sample_ttl_s,omitzero"`

	HelloRequests int64 `json:"hello_requests,omitzero"`

	CompatibilityVersion int64 `json:"compatibility_version,omitzero"`
	UnsupportedProtocol  *int  `json:"unsupported_protocol,omitzero"`
}

// report is the part of a node's status that the server bases decisions on, such as the
// agent's version, capacity and health. It rarely changes.
type report struct {
	Session       api.AgentSession     `json:"session"`
	Protocol      int                  `json:"protocol"`
	Version       string               `json:"version"`
	CA            seal.Pin             `json:"ca"`
	Capacity      capacity             `json:"capacity"`
	Hello         *api.Hello           `json:"hello,omitzero"`
	HelloRequests int64                `json:"hello_requests,omitzero"` // status.HelloRequests when Hello arrived
	Transport     *api.TransportStatus `json:"transport,omitzero"`
	Proxy         *api.Proxy           `json:"proxy,omitzero"`
	Health        *api.Health          `json:"health,omitzero"`
	ConfigDigest  string               `json:"config_digest,omitzero"`
}

type namedTransition struct {
	Type   api.ConditionType   `json:"type"`
	Status api.ConditionStatus `json:"status"`
	Reason string              `json:"reason"`
	At     time.Time           `json:"at"`
}

// reportOf builds a report from a node's session and health. It returns nil if s is nil.
func reportOf(s *session, h *healthState) *report {
	if s == nil {
		return nil
	}
	return &report{
		Session: s.caller.Session, Protocol: s.caller.Protocol, Version: s.caller.Version, CA: s.caller.CA,
		Capacity: s.capacity, Hello: s.hello, HelloRequests: s.helloRequests,
		Transport: s.transport, Proxy: s.proxy, Health: h.health, ConfigDigest: h.reportedDigest,
	}
}

// equal ignores the differences that encoding removes, such as that between a nil
// and an empty slice.
func (r *report) equal(other *report) bool {
	if reflect.DeepEqual(r, other) {
		return true
	}
	a, errA := json.Marshal(r)
	b, errB := json.Marshal(other)
	return errA == nil && errB == nil && bytes.Equal(a, b)
}

// statusLocked returns the status of a node, which must have an entry in t.health.
func (t *Tracker) statusLocked(nodeID string) status {
	s, h := t.sessions[nodeID], t.health[nodeID]
	st := status{
		NodeID: nodeID, Generation: h.generation, Report: reportOf(s, h),
		ClockSkewS: h.clockSkewS, Desired: h.desiredDigest, HealthAt: h.healthAt,
		ShedAt: h.shed.at, HolderShedAt: h.shed.holderAt, HolderShed: h.shed.holder,
		Sample: h.sample, SampleTTLS: int64(h.sampleTTL.Seconds()),
		HelloRequests: h.helloRequests, CompatibilityVersion: h.compatibilityVersion,
	}
	if s != nil {
		st.LastSeen, st.JournalSeq, st.Process = s.lastSeen, s.journalSeq, s.process
		st.Seq, st.SeqAt = s.sequence.newest, s.sequence.newestAt
		st.FirstStaleAt, st.LastStaleAt = s.sequence.firstStaleAt, s.sequence.lastStaleAt
	}
	if h.incompatible != nil {
		st.UnsupportedProtocol = &h.incompatible.Protocol
	}
	for i, last := range h.transitions {
		if last.status != "" {
			st.Transitions = append(st.Transitions,
				namedTransition{conditions[i].kind, last.status, last.reason, last.at})
		}
	}
	return st
}

// compareHeartbeats compares the latest heartbeat in st with the one recorded in s and
// h. The result is positive if the heartbeat in st is newer. It compares generations,
// then sequence numbers, then receipt times, so the servers' clocks matter only for
// agents that do not number their heartbeats.
//
// A server increments the generation when sequence numbers cannot show which heartbeat
// is newer, as when a new session starts. By then the server has seen every earlier
// generation, because each one is stored before the agent gets a response.
func compareHeartbeats(st status, s *session, h *healthState) int {
	if s == nil {
		return 1
	}
	return cmp.Or(cmp.Compare(st.Generation, h.generation), cmp.Compare(st.Seq, s.sequence.newest),
		st.LastSeen.Compare(s.lastSeen))
}

// mergeLocked applies a status from another server. It reports whether that status
// includes the latest heartbeat that this server has recorded.
func (t *Tracker) mergeLocked(st status, now time.Time) (current bool) {
	h := t.healthLocked(st.NodeID)
	// A time far in the future is from before the clock was set back.
	limit := now.Add(t.OfflineAfter())
	newer := func(theirs, ours time.Time) bool {
		if theirs.After(limit) != ours.After(limit) {
			return ours.After(limit)
		}
		return theirs.After(ours)
	}
	current = t.sessions[st.NodeID] == nil
	if st.Report != nil {
		current = t.mergeSessionLocked(st, h, newer)
	}
	if newer(st.HealthAt, h.healthAt) {
		h.healthAt = st.HealthAt
	}
	if newer(st.ShedAt, h.shed.at) {
		h.shed.at = st.ShedAt
		t.changes.add(st.NodeID)
	}
	if newer(st.HolderShedAt, h.shed.holderAt) {
		h.shed.holder, h.shed.holderAt = st.HolderShed, st.HolderShedAt
	}
	if m := st.Sample; m != nil && (h.sample == nil || newer(m.TakenAt, h.sample.TakenAt)) {
		h.sample, h.sampleTTL = m, time.Duration(st.SampleTTLS)*time.Second
		if now.Sub(m.TakenAt).Abs() < 2*logRetention { // not the last sample of an offline node
			t.samples.RecordAt(st.NodeID, m.TakenAt,
				api.Metrics{IntervalS: int(st.SampleTTLS / 2), Node: m.Node, Instances: m.Instances})
		}
	}
	h.helloRequests = max(h.helloRequests, st.HelloRequests)
	if st.CompatibilityVersion > h.compatibilityVersion {
		h.compatibilityVersion, h.incompatible = st.CompatibilityVersion, nil
		if st.UnsupportedProtocol != nil {
			h.incompatible = &auth.Caller{Protocol: *st.UnsupportedProtocol}
		}
	}
	return current
}

func (t *Tracker) mergeSessionLocked(
	st status, h *healthState, newer func(theirs, ours time.Time) bool,
) (current bool) {
	s, r := t.sessions[st.NodeID], st.Report
	current = compareHeartbeats(st, s, h) >= 0
	if s == nil {
		s = &session{}
		t.sessions[st.NodeID] = s
	}
	previous, transport := s.lastSeen, s.transportName()
	if current {
		if s.caller.Session != r.Session {
			s.sequence = sequenceTracker{}
		}
		s.caller = auth.Caller{
			Node: st.NodeID, Session: r.Session, Protocol: r.Protocol, Version: r.Version, CA: r.CA,
		}
		s.sequence.newest, s.sequence.newestAt = st.Seq, st.SeqAt
		s.capacity, s.hello, s.helloRequests = r.Capacity, r.Hello, r.HelloRequests
		s.transport, s.proxy, s.process, s.journalSeq = r.Transport, r.Proxy, st.Process, st.JournalSeq
		h.generation, h.health, h.clockSkewS = st.Generation, r.Health, st.ClockSkewS
		h.reportedDigest, h.desiredDigest = r.ConfigDigest, cmp.Or(st.Desired, h.desiredDigest)
		for i, def := range conditions {
			j := slices.IndexFunc(st.Transitions, func(n namedTransition) bool { return n.Type == def.kind })
			if j >= 0 {
				h.transitions[i] = transition{st.Transitions[j].Status, st.Transitions[j].Reason, st.Transitions[j].At}
			}
		}
	}
	if newer(st.LastSeen, s.lastSeen) {
		s.lastSeen = st.LastSeen
	}
	if s.caller.Session == r.Session && newer(st.LastStaleAt, s.sequence.lastStaleAt) {
		s.sequence.firstStaleAt, s.sequence.lastStaleAt = st.FirstStaleAt, st.LastStaleAt
	}
	// Unlike a heartbeat, a status from another server can arrive after this server has
	// already considered the node offline.
	if s.lastSeen.Before(previous) || t.clock().Sub(previous) >= t.OfflineAfter() || s.transportName() != transport {
		t.changes.add(st.NodeID)
	}
	return current
}
