package upgrade

import (
	"cmp"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// A request asks a node to run an agent version. The rollout stores the request's ID
// as the node's task ID.
type request struct {
	id, nodeID, rolloutID string
	version               string
	state                 api.UpgradeState
	message               string
	delivered             bool // the agent has fetched it, and may have begun
	updatedAt             time.Time
}

func (r request) unfinished() bool { return r.id != "" && !r.state.Terminal() }

// isUnfinished is an SQL condition for the requests that have not finished. The table
// node_upgrades must have the alias u.
const isUnfinished = `u.state IN ('pending', 'downloading', 'waiting', 'trial')`

// queryRequests returns the requests that match an SQL condition, in which u is the
// alias of node_upgrades.
func queryRequests(tx *store.Tx, condition string, args ...any) ([]request, error) {
	rows, err := tx.Query(`
		SELECT request_id, node_id, rollout_id, version, state, message, delivered, updated_at
		FROM node_upgrades u WHERE `+condition, args...)
	if err != nil {
		return nil, fmt.Errorf("list upgrade requests: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (r request, err error) {
		var updated int64
		err = row.Scan(&r.id, &r.nodeID, &r.rolloutID, &r.version, &r.state, &r.message, &r.delivered, &updated)
		r.updatedAt = time.UnixMilli(updated)
		return r, err
	})
}

// findRequest returns a node's request, or the zero value if it has none.
func findRequest(tx *store.Tx, nodeID string) (request, error) {
	found, err := queryRequests(tx, `u.node_id = $1`, nodeID)
	if len(found) == 0 {
		return request{}, err
	}
	return found[0], err
}

// issue replaces a node's request with a new one and returns its ID.
func (s *Service) issue(tx *store.Tx, r rollout.Rollout, nodeID string) (string, error) {
	req := request{id: tx.NewID("upg"), nodeID: nodeID, rolloutID: r.ID, version: r.VersionID}
	_, err := tx.Exec(`
		INSERT INTO node_upgrades (node_id, request_id, rollout_id, version, state, updated_at)
		VALUES ($1, $2, $3, $4, 'pending', $5)
		ON CONFLICT (node_id) DO UPDATE SET request_id = $2, rollout_id = $3, version = $4,
			state = 'pending', message = '', delivered = FALSE, updated_at = $5`,
		nodeID, req.id, r.ID, req.version, tx.Now.UnixMilli())
	if err != nil {
		return "", fmt.Errorf("store upgrade request: %w", err)
	}
	return req.id, s.announce(tx, req, "upgrade_requested", "")
}

// whereUnchanged is an SQL clause that matches a request only if it has not changed
// since it was read. [request.whereArgs] returns the clause's parameters.
const whereUnchanged = ` WHERE node_id = $1 AND request_id = $2 AND state = $3 AND delivered = $4`

// whereArgs returns the parameters of whereUnchanged, followed by more.
func (r request) whereArgs(more ...any) []any {
	return append([]any{r.nodeID, r.id, r.state, r.delivered}, more...)
}

// withdraw deletes a request, unless it has changed since it was read, and reports
// whether it did so. The caller updates the rollout.
func (s *Service) withdraw(tx *store.Tx, req request, reason string) (bool, error) {
	deleted, err := tx.ExecAffected(`DELETE FROM node_upgrades`+whereUnchanged, req.whereArgs()...)
	if err != nil {
		return false, fmt.Errorf("withdraw upgrade request: %w", err)
	}
	if !deleted {
		return false, nil
	}
	return true, s.announce(tx, req, "upgrade_withdrawn", reason)
}

// skip withdraws a request and marks its node as skipped in r, the request's rollout.
func (s *Service) skip(tx *store.Tx, r rollout.Rollout, req request, reason string) error {
	if withdrawn, err := s.withdraw(tx, req, reason); err != nil || !withdrawn {
		return err
	}
	return r.Skip(tx, reason, req.nodeID)
}

// skipUndelivered skips the requests of r that no agent has fetched.
func (s *Service) skipUndelivered(tx *store.Tx, r rollout.Rollout, reason string) error {
	requests, err := queryRequests(tx, `u.rollout_id = $1 AND NOT u.delivered AND `+isUnfinished, r.ID)
	for i := 0; i < len(requests) && err == nil; i++ {
		err = s.skip(tx, r, requests[i], reason)
	}
	return err
}

// setState stores a request's progress or outcome, unless the request has changed
// since it was read. It passes an outcome on to the rollout.
func (s *Service) setState(tx *store.Tx, req request, state api.UpgradeState, message string) error {
	stored, err := tx.ExecAffected(`UPDATE node_upgrades SET state = $5, message = $6, updated_at = $7`+whereUnchanged,
		req.whereArgs(state, message, tx.Now.UnixMilli())...)
	if err != nil {
		return fmt.Errorf("update upgrade request: %w", err)
	}
	if !stored || !state.Terminal() || state == req.state {
		return nil
	}
	if err := s.announce(tx, req, "upgrade_"+string(state), message); err != nil {
		return err
	}
	var failure string
	switch state {
	case api.UpgradeFailed:
		failure = cmp.Or(message, "the agent gave no reason")
	case api.UpgradeRolledBack:
		failure = "rolled back: " + cmp.Or(message, "the agent gave no reason")
	}
	if err := rollout.Record(tx, req.nodeID, req.id, failure); err != nil {
		return err
	}
	if state == api.UpgradeRolledBack {
		if err := s.stopCatchUpIfFailing(tx, req.rolloutID); err != nil {
			return err
		}
	}
	return s.offerSlots(tx, req.rolloutID)
}

// stopCatchUpIfFailing skips the offline nodes of a completed rollout if the nodes
// that have rolled back since it completed outnumber those that still run its
// version. A completed rollout cannot pause, so the offline nodes would otherwise
// install the bad release when they reconnect.
func (s *Service) stopCatchUpIfFailing(tx *store.Tx, rolloutID string) error {
	r, err := rollout.Get(tx, rolloutID)
	if err != nil || r.State != api.RolloutCompleted {
		return err
	}
	var rolledBack, succeeded int
	err = tx.QueryRow(`
		SELECT COUNT(*) FILTER (WHERE state = 'rolled_back' AND updated_at >= $2),
			COUNT(*) FILTER (WHERE state = 'succeeded')
		FROM node_upgrades WHERE rollout_id = $1`, r.ID, r.EndedAt.UnixMilli()).Scan(&rolledBack, &succeeded)
	if err != nil {
		return fmt.Errorf("count upgrade outcomes: %w", err)
	}
	if rolledBack <= succeeded {
		return nil
	}
	members, err := r.Members(tx)
	if err != nil {
		return err
	}
	var withoutRequest []string
	for id, m := range members {
		if m.State == api.RolloutNodeOffline && m.TaskID == "" {
			withoutRequest = append(withoutRequest, id)
		}
	}
	const reason = "most upgraded nodes have since rolled back"
	if err := r.Skip(tx, reason, withoutRequest...); err != nil {
		return err
	}
	return s.skipUndelivered(tx, r, reason)
}

// announce records an event about a request that was issued, was withdrawn or has
// finished, and notifies the node and the rollout controller.
func (s *Service) announce(tx *store.Tx, req request, kind, detail string) error {
	e := api.Event{Kind: kind, NodeID: req.nodeID, Subject: req.rolloutID, Message: "agent " + req.version}
	if detail != "" {
		e.Message += ": " + detail
	}
	if err := event.Record(tx, e); err != nil {
		return err
	}
	s.wake(tx)
	return node.Upgrade.BumpCursor(tx, s.cfg.Hub, req.nodeID)
}
