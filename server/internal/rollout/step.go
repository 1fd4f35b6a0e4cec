package rollout

import (
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// NodesPerStep limits the nodes that one transaction starts.
const NodesPerStep = 50

// A Driver carries out the updates of a rollout.
type Driver interface {
	// Start begins to update the given nodes and returns their new states. It
	// omits the nodes that have to wait for other work to finish.
	Start(tx *store.Tx, r Rollout, nodeIDs []string) ([]Member, error)
	// CanRollBack reports whether there is an earlier version to return to.
	CanRollBack(tx *store.Tx, r Rollout) (bool, error)
	// RollBack creates the rollout that reverts r, and returns its ID.
	RollBack(tx *store.Tx, r Rollout) (string, error)
}

// Due reports whether [Step] has work to do, without writing. poll is true while a
// batch's health is unconfirmed, in which case the caller should check again soon.
func Due(tx *store.Tx, r Rollout) (due, poll bool, err error) {
	if r.State != api.RolloutRunning {
		return false, false, nil
	}
	p, err := loadProgress(tx, r)
	d := decide(r, p)
	return d.start || d.state != r.State || d.message != r.Message, p.unconfirmed > 0, err
}

// Step advances a rollout by a bounded amount of work. It reports whether the
// rollout or any of its nodes changed state.
func Step(tx *store.Tx, id string, driver Driver) (changed bool, err error) {
	r, err := Get(tx, id)
	if err != nil || r.State != api.RolloutRunning {
		return false, err
	}
	p, err := loadProgress(tx, r)
	if err != nil {
		return false, err
	}
	d := decide(r, p)
	if d.failed && r.Policy.OnFailure == api.OnFailureRollback {
		return true, rollBack(tx, r, d, driver)
	}
	if d.state != api.RolloutRunning {
		return true, r.SetState(tx, d.state, d.message)
	}
	before := r
	r.Message = d.message
	if d.newBatch > 0 {
		if p.healthy > 0 {
			r.LastVerifiedBatch, r.CanaryPassed = r.Batches, true
		}
		r.Batches, r.BatchRemaining = r.Batches+1, d.newBatch
	}
	if d.start {
		if changed, err = r.startNodes(tx, driver); err != nil {
			return false, err
		}
		if !changed {
			r.Message = "waiting for earlier updates to finish"
		}
	}
	if !changed && r.Batches == before.Batches && r.Message == before.Message {
		return false, nil
	}
	return changed, r.Save(tx)
}

// startNodes fills the rest of the current batch with pending nodes.
func (r *Rollout) startNodes(tx *store.Tx, driver Driver) (changed bool, err error) {
	ids, err := tx.QueryStrings(`
		SELECT node_id FROM rollout_nodes WHERE rollout_id = $1 AND state = 'pending'
		ORDER BY priority, sort_name LIMIT $2`, r.ID, min(r.BatchRemaining, NodesPerStep))
	if err != nil {
		return false, fmt.Errorf("list pending nodes: %w", err)
	}
	members, err := driver.Start(tx, *r, ids)
	if err != nil {
		return false, err
	}
	for _, m := range members {
		if err := r.CompareAndSwap(tx, Member{NodeID: m.NodeID, State: api.RolloutNodePending}, m); err != nil {
			return false, err
		}
		if m.State == api.RolloutNodeUpdating {
			r.BatchRemaining--
		}
	}
	return len(members) > 0, nil
}

func rollBack(tx *store.Tx, r Rollout, d decision, driver Driver) error {
	possible, err := driver.CanRollBack(tx, r)
	if err != nil {
		return err
	}
	if !possible {
		return r.SetState(tx, d.state, d.message+", and there is nothing to roll back to")
	}
	if err := r.SetState(tx, api.RolloutRolledBack, d.message); err != nil {
		return err
	}
	if r.RollbackID, err = driver.RollBack(tx, r); err != nil {
		return err
	}
	return r.Save(tx)
}

// loadProgress summarizes the states of a rollout's nodes. To stay cheap in a
// large fleet, it scans only the failed nodes and, when no node is updating, the
// unverified batches.
func loadProgress(tx *store.Tx, r Rollout) (p progress, err error) {
	const inState = ` FROM rollout_nodes WHERE rollout_id = $1 AND state = `
	err = tx.QueryRow(`
		SELECT EXISTS (SELECT 1`+inState+`'pending'), EXISTS (SELECT 1`+inState+`'updating'),
			EXISTS (SELECT 1`+inState+`'succeeded'), EXISTS (SELECT 1`+inState+`'failed'),
			EXISTS (SELECT 1`+inState+`'offline'), (SELECT COUNT(*)`+inState+`'failed' AND NOT ignored)`,
		r.ID).Scan(&p.pending, &p.updating, &p.succeeded, &p.failed, &p.offline, &p.failures)
	if err != nil {
		return p, fmt.Errorf("read rollout progress: %w", err)
	}
	if !p.updating && r.Batches > r.LastVerifiedBatch {
		p.health, err = batchHealth(tx, r)
	}
	return p, err
}

// presenceLag is how long a node that has sent a result may still be stored as
// offline, because heartbeats are written with a delay.
const presenceLag = 10 * time.Second

func batchHealth(tx *store.Tx, r Rollout) (h health, err error) {
	rows, err := tx.Query(`
		SELECT m.state, m.updated_at, n.seen_at, n.online
		FROM rollout_nodes m JOIN nodes n ON n.id = m.node_id
		WHERE m.rollout_id = $1 AND m.batch > $2 AND m.task_id <> '' AND m.state <> 'failed'`,
		r.ID, r.LastVerifiedBatch)
	if err != nil {
		return h, fmt.Errorf("read batch health: %w", err)
	}
	minHealthy := int64(*r.Policy.MinHealthyS) * 1000
	_, err = store.Collect(rows, func(row store.Scanner) (state api.RolloutNodeState, err error) {
		var updated, seen int64
		var online bool
		err = row.Scan(&state, &updated, &seen, &online)
		switch {
		case state == api.RolloutNodeOffline, !online && tx.Now.Sub(time.UnixMilli(updated)) > presenceLag:
			h.wentOffline++
		case state == api.RolloutNodeSucceeded && (minHealthy == 0 || seen >= updated+minHealthy):
			h.healthy++
		default:
			h.unconfirmed++
		}
		return state, err
	})
	return h, err
}
