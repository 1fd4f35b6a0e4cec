package heartbeat

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/admission"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/presence"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// sessionLease records which agent process may act for a node. Copying a state
// directory or a machine produces two processes with one identity, and only the
// lease holder may fetch commands, ack them and send reports.
type sessionLease struct {
	nodeID, nodeName string
	holder           api.AgentSession // zero before the node's first request
	acquiredAt       time.Time
	lastSeen         time.Time // the holder's last known activity
	duplicate        node.Duplicate
}

// AcquireSession returns nil if the calling agent process holds the node's
// session lease or can take it over. Requests without a session ID always pass.
//
// It returns [api.Unavailable] if another process was active recently, and
// [api.DuplicateIdentity] once both are known to be running. See PROTOCOL.md,
// "Agent sessions".
func (s *Service) AcquireSession(ctx context.Context) error {
	caller := auth.CallerFrom(ctx)
	if caller.Session == (api.AgentSession{}) || caller.Session.String() == caller.ActiveSession {
		return nil
	}
	return s.requestLease(ctx, caller)
}

func (s *Service) requestLease(ctx context.Context, caller auth.Caller) error {
	ctx, err := s.limiter.Acquire(ctx, caller.Node)
	if errors.Is(err, api.Overloaded) { // the heartbeat handler will not see this request
		s.presence.RecordShed(caller)
	}
	if err != nil {
		return err
	}
	defer admission.ReleaseSlot(ctx)
	if err := s.presence.Sync(ctx); err != nil {
		return err
	}
	offlineAfter := s.presence.OfflineAfter()
	var rejection error // returned after the commit, so that the attempt is stored
	err = s.store.Update(ctx, func(tx *store.Tx) error {
		rejection = nil
		lease, err := s.loadLease(tx, caller.Node)
		if err != nil || caller.Session == lease.holder {
			return err
		}
		if s.presence.IdleTime(lease.lastSeen, tx.Now) >= lease.takeoverDelay(caller.Session, offlineAfter) {
			return s.takeOver(tx, lease, caller.Session)
		}
		rejection, err = lease.reject(tx, caller, offlineAfter, s.presence.ClockSkew())
		return err
	})
	if err != nil {
		return err
	}
	return rejection
}

func (s *Service) loadLease(tx *store.Tx, nodeID string) (l sessionLease, err error) {
	var holder string
	var acquiredAt, seenAt int64
	err = tx.QueryRow(`
		SELECT id, name, agent_session, agent_session_at, seen_at, duplicate_identity, duplicate_seen_at
		FROM nodes WHERE id = $1`, nodeID).
		Scan(&l.nodeID, &l.nodeName, &holder, &acquiredAt, &seenAt,
			store.JSON(&l.duplicate), &l.duplicate.LastSeenMillis)
	if err != nil {
		return l, fmt.Errorf("read session lease: %w", err)
	}
	if holder == "" {
		return l, nil
	}
	if l.holder, err = api.ParseAgentSession(holder); err != nil {
		return l, fmt.Errorf("parse session lease holder: %w", err)
	}
	l.acquiredAt, l.lastSeen = time.UnixMilli(acquiredAt), time.UnixMilli(max(acquiredAt, seenAt))
	if unflushed := s.presence.LastSeen(nodeID, l.holder); unflushed.After(l.lastSeen) {
		l.lastSeen = unflushed
	}
	return l, nil
}

func (l sessionLease) save(tx *store.Tx) error {
	node.Invalidate(tx, l.nodeID)
	_, err := tx.Exec(`
		UPDATE nodes SET agent_session = $2, agent_session_at = $3, duplicate_identity = $4, duplicate_seen_at = $5
		WHERE id = $1`,
		l.nodeID, l.holder.String(), l.acquiredAt.UnixMilli(), store.JSON(l.duplicate), l.duplicate.LastSeenMillis)
	if err != nil {
		return fmt.Errorf("store session lease: %w", err)
	}
	return nil
}

// takeoverDelay returns how long the holder must be idle before next can take
// over the lease.
//
// A higher start count with the same journal is a restart: the holder has exited,
// so there is no delay. The exception is a node with a confirmed duplicate, because
// the duplicate may be the process that restarted. Any other session comes from
// restored or copied state and must wait.
func (l sessionLease) takeoverDelay(next api.AgentSession, offlineAfter time.Duration) time.Duration {
	restart := next.CanTakeOverFrom(l.holder)
	switch {
	case l.holder == (api.AgentSession{}), restart && !l.duplicate.Confirmed():
		return 0
	case restart, !l.duplicate.Confirmed():
		return offlineAfter
	}
	return api.DuplicateIdentityTTL
}

// takeOver gives the lease to next. Acked commands that next cannot resume from
// its journal are marked lost.
func (s *Service) takeOver(tx *store.Tx, l sessionLease, next api.AgentSession) error {
	prev := l
	l.holder, l.acquiredAt = next, tx.Now
	if !next.CanTakeOverFrom(prev.holder) {
		l.duplicate = node.Duplicate{}
	}
	if err := l.save(tx); err != nil {
		return err
	}
	if err := s.commands.SessionReplaced(tx, l.nodeID, next); err != nil {
		return err
	}
	switch {
	case prev.duplicate.Confirmed() && !l.duplicate.Confirmed():
		return l.recordDuplicateResolved(tx, "the first agent stopped connecting and the second took over")
	case prev.holder.Epoch == next.Epoch && !next.CanTakeOverFrom(prev.holder):
		return recordReverted(tx, l.nodeID)
	}
	return nil
}

// reject records a request from a process other than the holder and returns the
// error to send to it. A single request may be a delayed one from a process that
// has exited. A duplicate is therefore confirmed only if it is still sending
// requests after offlineAfter and the holder has been active in the meantime. That
// comparison allows for the servers' clocks to differ by skew.
func (l sessionLease) reject(tx *store.Tx, c auth.Caller, offlineAfter, skew time.Duration) (rejection, err error) {
	dup := &l.duplicate
	if session := c.Session.String(); dup.Session != session {
		dup.Session, dup.FirstRejectedAt = session, tx.Now
	}
	dup.Address, dup.LastSeenMillis = c.Address, tx.Now.UnixMilli()
	bothRunning := tx.Now.Sub(dup.FirstRejectedAt) >= offlineAfter && l.lastSeen.Sub(dup.FirstRejectedAt) > skew
	if !bothRunning {
		retry := api.Errorf(api.Unavailable,
			"another agent for node %s was active recently; if it has exited, this one takes over in %v",
			l.nodeName, offlineAfter)
		retry.RetryAfter = offlineAfter
		return retry, l.save(tx)
	}
	if !dup.Confirmed() {
		dup.ConfirmedAt = tx.Now
		if err := l.recordDuplicate(tx); err != nil {
			return nil, err
		}
	}
	return api.Errorf(api.DuplicateIdentity, "another agent is using the identity of node %s: %s",
		l.nodeName, presence.DuplicateIdentityHint), l.save(tx)
}
