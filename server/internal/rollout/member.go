package rollout

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Member is the state of one node in a rollout.
type Member struct {
	NodeID  string
	State   api.RolloutNodeState
	TaskID  string // identifies the update, such as a deployment, once it has started
	Message string
}

// Add adds nodes to a rollout. They are updated in order of ascending priority,
// then by name.
func (r Rollout) Add(tx *store.Tx, state api.RolloutNodeState, priority int, nodeIDs ...string) error {
	for ids := range slices.Chunk(nodeIDs, 100) {
		args := []any{r.ID, state, priority, tx.Now.UnixMilli()}
		selected := store.AndIn(&args, "id", ids)
		tx.InvalidateCache()
		_, err := tx.Exec(`
			INSERT INTO rollout_nodes (rollout_id, state, priority, updated_at, node_id, sort_name)
			SELECT $1, $2, $3, $4, id, name FROM nodes WHERE TRUE`+selected+`
			ON CONFLICT DO NOTHING`, args...)
		if err != nil {
			return fmt.Errorf("add nodes to rollout: %w", err)
		}
	}
	return nil
}

// Members returns the members of a rollout, keyed by node ID.
func (r Rollout) Members(tx *store.Tx) (map[string]Member, error) {
	rows, err := tx.Query(`
		SELECT node_id, state, task_id, message FROM rollout_nodes WHERE rollout_id = $1`, r.ID)
	if err != nil {
		return nil, fmt.Errorf("list rollout nodes: %w", err)
	}
	members := map[string]Member{}
	_, err = store.Collect(rows, func(row store.Scanner) (m Member, err error) {
		err = row.Scan(&m.NodeID, &m.State, &m.TaskID, &m.Message)
		members[m.NodeID] = m
		return m, err
	})
	return members, err
}

// CompareAndSwap replaces a member, unless it has changed since old was read.
func (r Rollout) CompareAndSwap(tx *store.Tx, old, next Member) error {
	tx.InvalidateCache()
	_, err := tx.Exec(`
		UPDATE rollout_nodes SET state = $5, task_id = $6, message = $7, updated_at = $8,
			batch = CASE WHEN task_id = $6 THEN batch ELSE $9 END
		WHERE rollout_id = $1 AND node_id = $2 AND state = $3 AND task_id = $4`,
		r.ID, old.NodeID, old.State, old.TaskID, next.State, next.TaskID, next.Message,
		tx.Now.UnixMilli(), r.Batches)
	if err != nil {
		return fmt.Errorf("update rollout node: %w", err)
	}
	return nil
}

// RecordCatchUp records a new task for a node that had not been updated when the
// rollout completed.
func (r Rollout) RecordCatchUp(tx *store.Tx, nodeID, taskID string, state api.RolloutNodeState) error {
	tx.InvalidateCache()
	_, err := tx.Exec(`
		UPDATE rollout_nodes SET state = $4, task_id = $3, message = '', batch = 0
		WHERE rollout_id = $1 AND node_id = $2 AND state <> 'succeeded'`, r.ID, nodeID, taskID, state)
	return err
}

// Skip marks the given nodes as skipped, unless they have succeeded, and stops
// tracking their tasks.
func (r Rollout) Skip(tx *store.Tx, reason string, nodeIDs ...string) error {
	for ids := range slices.Chunk(nodeIDs, 100) {
		args := []any{r.ID, api.Truncate(reason, maxMessageBytes), tx.Now.UnixMilli()}
		selected := store.AndIn(&args, "node_id", ids)
		tx.InvalidateCache()
		_, err := tx.Exec(`
			UPDATE rollout_nodes SET state = 'skipped', task_id = '', batch = 0, message = $2, updated_at = $3
			WHERE rollout_id = $1 AND state <> 'succeeded'`+selected, args...)
		if err != nil {
			return fmt.Errorf("skip rollout nodes: %w", err)
		}
	}
	return nil
}

// Withdraw records that a task was canceled before it began, and moves its node to
// the given state. This does not count as a failure.
func Withdraw(tx *store.Tx, nodeID, taskID string, state api.RolloutNodeState) error {
	tx.InvalidateCache()
	_, err := tx.Exec(`
		UPDATE rollout_nodes SET state = $3, task_id = '', batch = 0
		WHERE node_id = $1 AND task_id = $2`, nodeID, taskID, state)
	return err
}

// maxMessageBytes limits the bytes of an error message that are stored for each node.
const maxMessageBytes = 1000

// Record stores the outcome of a node's update (see [Member.TaskID]), which succeeded
// if failure is empty. Until the rollout ends, a success can still turn into a
// failure. Record ignores tasks that belong to no rollout, and its cost does not
// depend on the number of nodes.
func Record(tx *store.Tx, nodeID, taskID, failure string) error {
	state := api.RolloutNodeSucceeded
	if failure != "" {
		state = api.RolloutNodeFailed
	}
	var id string
	tx.InvalidateCache()
	err := tx.QueryRow(`
		UPDATE rollout_nodes SET state = $3, message = $4, updated_at = $5
		WHERE node_id = $1 AND task_id = $2 AND (state IN ('updating', 'offline')
			OR state = 'succeeded' AND $3 = 'failed'
				AND EXISTS (SELECT 1 FROM rollouts WHERE id = rollout_id AND ended_at = 0))
		RETURNING rollout_id`,
		nodeID, taskID, state, api.Truncate(failure, maxMessageBytes), tx.Now.UnixMilli()).Scan(&id)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("record rollout result: %w", err)
	}
	return finishIfAllInState(tx, id, state)
}

// finishIfAllInState finishes a rollout if all its nodes are in the given state,
// in the same transaction as the last result. [Step] handles mixed outcomes and
// rollbacks.
func finishIfAllInState(tx *store.Tx, id string, state api.RolloutNodeState) error {
	r, err := first(query(tx, `
		WHERE id = $1 AND ended_at = 0
			AND NOT EXISTS (SELECT 1 FROM rollout_nodes WHERE rollout_id = $1 AND state < $2)
			AND NOT EXISTS (SELECT 1 FROM rollout_nodes WHERE rollout_id = $1 AND state > $2)`,
		id, state))
	switch {
	case err != nil || r.ID == "":
		return err
	case state == api.RolloutNodeSucceeded:
		return r.SetState(tx, api.RolloutCompleted, "")
	case r.Policy.OnFailure == api.OnFailureRollback:
		return nil
	}
	return r.SetState(tx, api.RolloutFailed, everyNodeFailed)
}

// PurgeNode deletes up to 500 of a node's rollout_nodes rows and reports whether there
// were any.
func PurgeNode(tx *store.Tx, nodeID string) (bool, error) {
	tx.InvalidateCache()
	return tx.ExecAffected(`
		DELETE FROM rollout_nodes WHERE node_id = $1
			AND rollout_id IN (SELECT rollout_id FROM rollout_nodes WHERE node_id = $1 LIMIT 500)`, nodeID)
}
