package presence

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
)

// session holds the latest data reported by one agent process.
type session struct {
	caller        auth.Caller
	lastSeen      time.Time
	sequence      sequenceTracker
	journalSeq    int64 // highest command seq in the agent's journal; math.MaxInt64 if unknown
	capacity      capacity
	hello         *api.Hello // the heartbeat field with host details
	helloRequests int64      // value of healthState.helloRequests when hello arrived
	process       *api.ProcessStats
	transport     *api.TransportStatus
	proxy         *api.Proxy // nil unless the node signs requests instead of using mutual TLS
	dirty         bool       // changed since the last Flush
}

// capacity holds the fields of the same name in [api.HeartbeatRequest].
type capacity struct {
	CPUCores  int   `json:"cpu_cores"`
	MemBytes  int64 `json:"mem_bytes"`
	DiskBytes int64 `json:"disk_bytes"`
}

// FollowUp lists the actions that a recorded heartbeat requires.
type FollowUp struct {
	// ReceivedAt is the time under which the heartbeat was recorded.
	ReceivedAt time.Time
	// RequestHello is set if this session has not sent an [api.Hello] yet, or
	// since [Tracker.RequestHello] was called.
	RequestHello bool
	// RequestNewSession is set if two processes appear to share the session ID.
	RequestNewSession bool
	// CheckJournal is set if the reported journal position is the session's first
	// or is lower than before, so the journal (the agent's on-disk record of
	// received commands) may have been rolled back.
	CheckJournal bool
	// RecordMetrics is set if the heartbeat has a metrics sample, arrived in order
	// and is not a duplicate.
	RecordMetrics bool
}

// Record records a heartbeat in memory. A heartbeat that arrives out of order
// shows that the node is online, but its contents are ignored. Call
// [Tracker.Refresh] first and [Tracker.Commit] afterward.
func (t *Tracker) Record(caller auth.Caller, req api.HeartbeatRequest) FollowUp {
	t.mu.Lock()
	defer t.mu.Unlock()
	now, h := t.clock(), t.healthLocked(caller.Node)
	if t.log == nil {
		return t.recordLocked(caller, req, h, now)
	}
	var old session
	if s := t.sessions[caller.Node]; s != nil {
		old = *s
	}
	oldReport := reportOf(t.sessions[caller.Node], h)
	recovered := now.Sub(old.lastSeen).Abs() >= t.OfflineAfter() || h.incompatible != nil ||
		req.Health != nil && now.Sub(h.healthAt).Abs() >= api.HealthTTL(t.LongestInterval())

	followUp := t.recordLocked(caller, req, h, now)

	s := t.sessions[caller.Node]
	if ahead := old.lastSeen.Sub(now); ahead > 0 && ahead <= maxClockSkew {
		s.lastSeen = old.lastSeen // from a server whose clock is ahead
	}
	changed := recovered || !reportOf(s, h).equal(oldReport)
	rewound := s.sequence.newest < old.sequence.newest
	if caller.Session != old.caller.Session || rewound || changed && req.Seq == 0 {
		h.generation++
	}
	if h.log.changes++; changed || rewound {
		h.log.urgent = h.log.changes
	}
	return followUp
}

func (t *Tracker) recordLocked(caller auth.Caller, req api.HeartbeatRequest, h *healthState, now time.Time) FollowUp {
	s := t.sessions[caller.Node]
	if s == nil || s.caller.Session != caller.Session {
		s = &session{journalSeq: math.MaxInt64}
		t.sessions[caller.Node] = s
	}
	previous, transport := s.lastSeen, s.transportName()
	s.lastSeen, s.caller, s.dirty = now, caller, true
	repeated := req.Seq != 0 && req.Seq == s.sequence.newest
	newest, cloned := s.sequence.observe(req.Seq, now, t.OfflineAfter())
	followUp := FollowUp{
		ReceivedAt: now, RequestNewSession: cloned, RecordMetrics: newest && !repeated && req.Metrics != nil,
	}
	if newest {
		s.capacity = capacity{req.CPUCores, req.MemBytes, req.DiskBytes}
		s.process = req.Process
		s.transport, s.proxy = sanitizeTransportStatus(req.TransportStatus), sanitizeProxy(caller, req.Proxy)
		if req.Hello != nil {
			s.hello, s.helloRequests = req.Hello, h.helloRequests
		}
		if req.Applied != nil {
			followUp.CheckJournal = req.Applied.Commands < s.journalSeq
			s.journalSeq = req.Applied.Commands
		}
		h.record(req, now)
	}
	if gap := now.Sub(previous); gap < 0 || gap >= t.OfflineAfter() || s.transportName() != transport {
		t.changes.add(caller.Node)
	}
	followUp.RequestHello = s.hello == nil || s.helloRequests < h.helloRequests
	return followUp
}

// RequestHello makes heartbeat responses ask the node to resend its [api.Hello],
// which describes the agent and its machine.
func (t *Tracker) RequestHello(nodeID string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if h := t.health[nodeID]; h != nil {
		h.helloRequests++
		h.log.changes++
	}
}

// RequestJournalCheck sets [FollowUp.CheckJournal] for the node's next heartbeat. Call
// it if the journal check could not be completed, so that it is retried.
func (t *Tracker) RequestJournalCheck(nodeID string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.sessions[nodeID]; s != nil {
		s.journalSeq = math.MaxInt64
		t.healthLocked(nodeID).log.changes++
	}
}

// Hello returns the hello and ID of the node's latest agent session. The hello is
// nil if the server has none from that session.
func (t *Tracker) Hello(nodeID string) (*api.Hello, api.AgentSession) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.sessions[nodeID]; s != nil {
		return s.hello, s.caller.Session
	}
	return nil, api.AgentSession{}
}

// LastSeen returns the time of the node's last heartbeat, if it came from the given
// session, and the zero time otherwise. A heartbeat counts even if the server rejected
// it because of overload.
func (t *Tracker) LastSeen(nodeID string, id api.AgentSession) (at time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.sessions[nodeID]; s != nil && s.caller.Session == id {
		at = s.lastSeen
	}
	if h := t.health[nodeID]; h != nil && h.shed.holder == id && h.shed.holderAt.After(at) {
		at = h.shed.holderAt
	}
	return at
}

// sanitizeTransportStatus returns a size-limited copy of status, or nil if its
// transport is unknown.
func sanitizeTransportStatus(status *api.TransportStatus) *api.TransportStatus {
	if status == nil || !slices.Contains(api.Transports, status.Transport) {
		return nil
	}
	return &api.TransportStatus{
		Transport: status.Transport, Reason: api.Truncate(status.Reason, 255), Since: status.Since,
	}
}

// sanitizeProxy returns a size-limited copy of the TLS-intercepting proxy that
// the agent reported, or nil if the caller uses mutual TLS.
func sanitizeProxy(caller auth.Caller, p *api.Proxy) *api.Proxy {
	if !caller.Signed {
		return nil
	}
	p = cmp.Or(p, &api.Proxy{})
	return &api.Proxy{Issuer: api.Truncate(p.Issuer, 255), SHA256: api.Truncate(p.SHA256, 64)}
}

// sequenceTracker tracks a session's heartbeat sequence numbers, which start at 1.
type sequenceTracker struct {
	newest       int64
	newestAt     time.Time
	firstStaleAt time.Time // start of the current series of stale heartbeats
	lastStaleAt  time.Time
}

// observe records a sequence number and reports whether it is the newest.
//
// A single stale number is a delayed request. If only stale numbers arrive for a
// whole window, the process was restored from a memory snapshot, and tracking
// continues from its lower numbers. If stale and new numbers both keep arriving, a
// running machine was cloned and two processes share the session.
func (s *sequenceTracker) observe(seq int64, now time.Time, window time.Duration) (newest, cloned bool) {
	switch {
	case seq == 0: // the agent does not number its heartbeats
		return true, false
	case seq > s.newest, now.Sub(s.newestAt).Abs() >= window:
		s.newest, s.newestAt = seq, now
		return true, false
	case now.Sub(s.lastStaleAt).Abs() >= window:
		s.firstStaleAt = now
	}
	s.lastStaleAt = now
	return false, now.Sub(s.firstStaleAt) >= window
}
