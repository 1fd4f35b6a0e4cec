package upgrade

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	// silenceTimeout is how long a node with an upgrade request may be out of contact.
	// It leaves time for the node to roll back a version that cannot connect, and to
	// report the rollback.
	silenceTimeout = 15 * time.Minute
	// progressTimeout is how long a connected node may report no progress.
	progressTimeout = 3 * time.Hour
)

// Sweep handles the changes that no agent reports: nodes that went offline,
// reconnected or were removed, and upgrade requests that timed out. It is idempotent.
func (s *Service) Sweep(ctx context.Context) error {
	s.mu.Lock()
	maps.DeleteFunc(s.upgradeChecks, func(_ string, check upgradeCheck) bool {
		return s.cfg.Clock().Sub(check.at).Abs() >= checkTTL
	})
	s.mu.Unlock()

	if err := s.cfg.Presence.Sync(ctx); err != nil {
		return err
	}
	var due []review
	var running bool
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		due, running, err = s.dueReviews(tx)
		return err
	})
	for reviews := range slices.Chunk(due, rollout.NodesPerStep) {
		err = errors.Join(err, s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
			for _, examine := range reviews {
				change, err := examine(tx)
				if err == nil && change != nil {
					err = change()
				}
				if err != nil {
					return err
				}
			}
			return nil
		}))
	}
	if running || len(due) > 0 { // a batch may be waiting for a node to reconnect
		s.cfg.Hub.Nudge(rollout.Topic)
	}
	return err
}

// A review examines one request, node or rollout. It returns the change to make in
// the same transaction, or nil if none is needed. Sweep runs each review in a read
// transaction to find work, and again in a write transaction to do that work.
type review func(*store.Tx) (change func() error, err error)

// dueReviews returns the reviews that lead to a change, and whether a rollout is running.
func (s *Service) dueReviews(tx *store.Tx) (due []review, running bool, err error) {
	var reviews []review
	// Two kinds of request need no review: those that have recently made progress,
	// and those of a completed rollout that are waiting for an offline node.
	requests, err := queryRequests(tx, isUnfinished+` AND (
		u.delivered AND u.updated_at <= $1
		OR NOT u.delivered AND EXISTS (SELECT 1 FROM rollouts WHERE id = u.rollout_id AND ended_at = 0)
		OR EXISTS (SELECT 1 FROM nodes
			WHERE id = u.node_id AND (status <> 'active' OR online AND NOT u.delivered)))`,
		tx.Now.Add(-silenceTimeout).UnixMilli())
	if err != nil {
		return nil, false, err
	}
	for _, req := range requests {
		reviews = append(reviews, func(tx *store.Tx) (func() error, error) {
			return s.reviewRequest(tx, req.nodeID)
		})
	}
	rollouts, err := rollout.Select(tx, api.RolloutOfAgent, hasWork)
	if err != nil {
		return nil, false, err
	}
	for _, r := range rollouts {
		running = running || r.State == api.RolloutRunning
		nodeIDs, err := s.offlineCandidates(tx, r)
		if err != nil {
			return nil, false, err
		}
		for _, nodeID := range nodeIDs {
			reviews = append(reviews, func(tx *store.Tx) (func() error, error) {
				return s.reviewOfflineNode(tx, r.ID, nodeID)
			})
		}
		reviews = append(reviews, func(tx *store.Tx) (func() error, error) { return reviewRollout(tx, r.ID) })
	}
	for _, examine := range reviews {
		change, err := examine(tx)
		if err != nil {
			return nil, false, err
		}
		if change != nil {
			due = append(due, examine)
		}
	}
	return due, running, nil
}

// reviewRequest withdraws a request that cannot be carried out, and fails one that
// has timed out.
func (s *Service) reviewRequest(tx *store.Tx, nodeID string) (func() error, error) {
	n, err := s.loadNode(tx, nodeID)
	req := n.request
	if err != nil || !req.unfinished() {
		return nil, err
	}
	r, t, err := loadUnlessHeld(tx, req.rolloutID)
	if err != nil || r.ID == "" {
		return nil, err
	}
	if reason := t.withdrawReason(n); reason != "" {
		return func() error { return s.skipAndOfferSlot(tx, r, req, reason) }, nil
	}
	if !req.delivered && r.Open() && n.Presence == api.Offline {
		return func() error {
			if withdrawn, err := s.withdraw(tx, req, "the node went offline"); err != nil || !withdrawn {
				return err
			}
			return rollout.Withdraw(tx, nodeID, req.id, api.RolloutNodeOffline)
		}, nil
	}
	if failure := s.timeoutReason(n, r, tx.Now); failure != "" {
		return func() error { return s.setState(tx, req, api.UpgradeFailed, failure) }, nil
	}
	return nil, nil
}

// timeoutReason returns why the request of n has timed out, or "" if it has not.
// Server downtime does not count toward the timeouts. A node that lost contact after
// it began the upgrade counts as failed rather than as offline, because the new
// version may be the cause.
func (s *Service) timeoutReason(n nodeInfo, r rollout.Rollout, now time.Time) string {
	stalled := s.cfg.Presence.IdleTime(n.request.updatedAt, now)
	silent := stalled
	if n.LastSeenAt != nil {
		silent = min(silent, s.cfg.Presence.IdleTime(*n.LastSeenAt, now))
	}
	switch {
	case !n.request.delivered:
		if r.Open() && stalled >= silenceTimeout {
			return fmt.Sprintf("the agent did not fetch the request within %.0f minutes", silenceTimeout.Minutes())
		}
	case silent >= silenceTimeout:
		return fmt.Sprintf("no contact with the node for %.0f minutes (last state: %s)",
			silenceTimeout.Minutes(), n.request.state)
	case stalled >= progressTimeout:
		return fmt.Sprintf("no progress for %.0f hours (last state: %s)", progressTimeout.Hours(), n.request.state)
	}
	return ""
}

// offlineCandidates returns the IDs of the nodes that r lists as offline and for which
// it has issued no upgrade request. While r is running or paused, the nodes that are
// still offline are omitted.
func (s *Service) offlineCandidates(tx *store.Tx, r rollout.Rollout) (ids []string, err error) {
	rows, err := tx.Query(`
		SELECT n.id, n.online OR n.status <> 'active' FROM rollout_nodes m JOIN nodes n ON n.id = m.node_id
		WHERE m.rollout_id = $1 AND m.state = 'offline' AND m.task_id = ''`, r.ID)
	if err != nil {
		return nil, fmt.Errorf("list offline nodes: %w", err)
	}
	_, err = store.Collect(rows, func(row store.Scanner) (id string, err error) {
		var changed bool
		err = row.Scan(&id, &changed)
		if _, checkedRecently := s.lastCheck(id, tx.Now); changed || checkedRecently || !r.Open() {
			ids = append(ids, id)
		}
		return id, err
	})
	return ids, err
}

// reviewOfflineNode makes a reconnected node eligible for the rollout's next batches.
// If the rollout has completed, it instead issues a request, which the node fetches
// when it is back online.
func (s *Service) reviewOfflineNode(tx *store.Tx, rolloutID, nodeID string) (func() error, error) {
	r, t, err := loadUnlessHeld(tx, rolloutID)
	if err != nil || r.ID == "" {
		return nil, err
	}
	var waiting bool
	err = tx.QueryRow(`
		SELECT COUNT(*) > 0 FROM rollout_nodes
		WHERE rollout_id = $1 AND node_id = $2 AND state = 'offline' AND task_id = ''`, r.ID, nodeID).Scan(&waiting)
	if err != nil || !waiting {
		return nil, err
	}
	n, err := s.loadNode(tx, nodeID)
	if err != nil {
		return nil, err
	}
	switch reason := t.skipReason(n); {
	case reason != "":
		return func() error { return r.Skip(tx, reason, nodeID) }, nil
	case r.Open() && n.Presence == api.Online:
		return func() error {
			return r.CompareAndSwap(tx, rollout.Member{NodeID: nodeID, State: api.RolloutNodeOffline},
				rollout.Member{State: api.RolloutNodePending})
		}, nil
	case r.State == api.RolloutCompleted && !n.busy():
		return func() error {
			id, err := s.issue(tx, r, nodeID)
			if err != nil {
				return err
			}
			return r.RecordCatchUp(tx, nodeID, id, api.RolloutNodeOffline)
		}, nil
	}
	return nil, nil
}

// reviewRollout fails a running rollout whose nodes have all been skipped. Unlike an
// app's rollout, it cannot gain more nodes.
func reviewRollout(tx *store.Tx, id string) (func() error, error) {
	r, err := rollout.Get(tx, id)
	if err != nil || r.State != api.RolloutRunning {
		return nil, err
	}
	status, err := r.Describe(tx)
	if err != nil || status.Counts[api.RolloutNodeSkipped] < status.Nodes {
		return nil, err
	}
	return func() error { return r.SetState(tx, api.RolloutFailed, "no selected node can be upgraded") }, nil
}

// loadUnlessHeld returns a rollout and its target, or the zero rollout if the
// rollout was restored from a backup and is on hold until "beckon fleet resume".
func loadUnlessHeld(tx *store.Tx, id string) (rollout.Rollout, target, error) {
	r, err := rollout.Get(tx, id)
	if err != nil || r.ID == "" {
		return r, target{}, err
	}
	if held, err := r.Held(tx); err != nil || held {
		return rollout.Rollout{}, target{}, err
	}
	t, err := loadTarget(tx, r)
	return r, t, err
}
