package node

import (
	"context"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// hold is which process speaks for a node. Where a state folder or a machine
// was copied there are two, and only one may get commands, acks and reports
// through (PROTOCOL.md section 2.10).
type hold struct {
	id, name string           // of the node
	by       api.AgentSession // the zero one before the first call
	since    time.Time
	heard    time.Time // when that one spoke last, as far as it is known
	fork     fork
}

// AcquireSession lets the caller in where its process holds the node, or takes the node
// over. A call that does not say of which process it is cannot be judged.
func (s *Service) AcquireSession(ctx context.Context) error {
	caller := auth.CallerFrom(ctx)
	if caller.Session == (api.AgentSession{}) || caller.Session.String() == caller.ActiveSession {
		return nil
	}
	var refused error // not returned inside: what was noticed must be stored
	err := s.Store.Update(ctx, func(tx *store.Tx) error {
		h, err := s.holdOf(tx, caller.Node)
		if err != nil {
			return err
		}
		switch {
		case caller.Session == h.by:
			refused = nil
		case s.silence(tx.Now, h.heard) >= h.patience(caller.Session, api.OfflineAfter(s.Pace)):
			refused, err = nil, s.takeOver(tx, h, caller.Session)
		default:
			refused, err = h.refuse(tx, caller, api.OfflineAfter(s.Pace))
		}
		return err
	})
	if err != nil {
		return err
	}
	return refused
}

func (s *Service) holdOf(tx *store.Tx, node string) (h hold, err error) {
	var by string
	var since, seen int64
	err = tx.QueryRow(`SELECT id, name, holder, holder_at, seen_at, fork, fork_at FROM nodes WHERE id = $1`, node).
		Scan(&h.id, &h.name, &by, &since, &seen, store.JSON(&h.fork), &h.fork.seen)
	if err != nil {
		return h, fmt.Errorf("read holder: %w", err)
	}
	if by == "" {
		return h, nil
	}
	if h.by, err = api.ParseAgentSession(by); err != nil {
		return h, fmt.Errorf("read holder: %w", err)
	}
	h.since, h.heard = time.UnixMilli(since), time.UnixMilli(max(since, seen))
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.lives[node]; l != nil && l.instance == h.by && l.seen.After(h.heard) { // it is not flushed yet
		h.heard = l.seen
	}
	return h, nil
}

// silence is how long a server that listened has not heard somebody.
func (s *Service) silence(now, heard time.Time) time.Duration {
	s.justBegan(now) // a clock that was set begins it anew
	s.mu.Lock()
	defer s.mu.Unlock()
	if heard.Before(s.started) || heard.After(now) {
		heard = s.started
	}
	return max(now.Sub(heard), 0)
}

// patience is how long the holder must have been silent before next may take
// its place. A later start on the same journal is a restart, before which the
// holder has ended; but where two are known to speak it may be the other's. What
// goes on from an earlier state, or on another journal, was restored or copied.
func (h hold) patience(next api.AgentSession, window time.Duration) time.Duration {
	restart := next.Inherits(h.by)
	switch {
	case h.by == (api.AgentSession{}), restart && !h.fork.certain():
		return 0
	case restart, !h.fork.certain():
		return window
	}
	return api.DuplicateIdentityTTL
}

// takeOver makes next the holder. What an earlier process had acked, and next
// does not go on with, is lost.
func (s *Service) takeOver(tx *store.Tx, h hold, next api.AgentSession) error {
	before := h
	h.by, h.since = next, tx.Now
	if !next.Inherits(before.by) {
		h.fork = fork{}
	}
	if err := h.keep(tx); err != nil {
		return err
	}
	if err := s.Reset(tx, h.id, next); err != nil {
		return err
	}
	switch {
	case before.fork.certain() && !h.fork.certain():
		return before.endFork(tx, "the process that held the node is gone, and the other one has taken its place")
	case before.by.Epoch == next.Epoch && !next.Inherits(before.by):
		return recordSetBack(tx, h.id)
	}
	return nil
}

// refuse keeps the caller out. One that was replaced, and whose last request
// came late, does not ask again; one that goes on asking while the holder speaks
// as well is a second one, which operators learn.
func (h hold) refuse(tx *store.Tx, c auth.Caller, window time.Duration) (refused, err error) {
	if other := c.Session.String(); h.fork.Other != other {
		h.fork.Other, h.fork.Asked = other, tx.Now
	}
	h.fork.Address, h.fork.seen = c.Address, tx.Now.UnixMilli()
	second := tx.Now.Sub(h.fork.Asked) >= window && h.heard.After(h.fork.Asked)
	if second && !h.fork.certain() {
		h.fork.Since = tx.Now
		if err := h.tellOfFork(tx); err != nil {
			return nil, err
		}
	}
	if second {
		return api.Errorf(api.DuplicateIdentity, "another process speaks with the identity of node %s and holds it: a state folder or a machine was copied. "+
			"On the copy, stop the agent, remove its state folder and join with a new token", h.name), h.keep(tx)
	}
	wait := api.Errorf(api.Unavailable, "another process of node %s spoke a moment ago; if that one has ended, this one takes its place in %v", h.name, window)
	wait.RetryAfter = window
	return wait, h.keep(tx)
}

func (h hold) keep(tx *store.Tx) error {
	_, err := tx.Exec(`UPDATE nodes SET holder = $2, holder_at = $3, fork = $4, fork_at = $5 WHERE id = $1`,
		h.id, h.by.String(), h.since.UnixMilli(), store.JSON(h.fork), h.fork.seen)
	if err != nil {
		return fmt.Errorf("keep holder: %w", err)
	}
	return nil
}

// beats follows the heartbeats of one process, which count up from 1.
type beats struct {
	n     int64     // the newest
	at    time.Time // when that one came
	first time.Time // since when older ones keep coming
	last  time.Time // when the last of those came
}

// take says whether heartbeat n is the newest. One that came late is not. When
// only older ones come, the process itself was set back, with its machine's
// memory; when older and newer ones keep coming there are twins: the machine was
// copied while it ran, and two processes count as one.
func (b *beats) take(n int64, now time.Time, window time.Duration) (newest, twins bool) {
	switch {
	case n == 0: // it does not count
		return true, false
	case n > b.n, now.Sub(b.at).Abs() >= window:
		b.n, b.at = n, now
		return true, false
	case now.Sub(b.last).Abs() >= window:
		b.first = now
	}
	b.last = now
	return false, now.Sub(b.first) >= window
}
