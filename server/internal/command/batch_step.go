package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// maxNodesPerTx limits how many of a batch's nodes one transaction handles, so
// that other writers are not blocked for long.
const maxNodesPerTx = 200

// Advance is a periodic job that continues all batches. It adds nodes that began
// to match a batch's labels after it was created, and resumes work that a server
// restart interrupted. An error in one batch does not block the others.
func (s *Service) Advance(ctx context.Context) error {
	var batches []batch
	err := s.store.View(ctx, func(tx *store.Tx) (err error) {
		batches, err = queryBatches(tx, selectBatches+`WHERE state = 'running'
			UNION ALL `+selectBatches+`WHERE state = 'canceled' AND unfinished > 0 AND EXISTS (
				SELECT 1 FROM batch_nodes WHERE batch_id = batches.id AND state IN ('queued', 'delivered'))`)
		return err
	})
	for _, b := range batches {
		if b.LateJoiners && !b.PausedByRestore {
			err = errors.Join(err, s.addLateJoiners(ctx, b.ID, b.Labels))
		}
		err = errors.Join(err, s.refreshOnline(ctx, b.ID), s.advanceBatch(ctx, b.ID))
	}
	return err
}

// refreshOnline updates the stored online flag of the nodes that are still waiting
// for a batch's command. The flag determines their order: online nodes go first.
func (s *Service) refreshOnline(ctx context.Context, id string) error {
	var changed []string
	err := s.store.View(ctx, func(tx *store.Tx) (err error) {
		changed, err = tx.QueryStrings(`
			SELECT n.id FROM batch_nodes m JOIN nodes n ON n.id = m.node_id
			WHERE m.batch_id = $1 AND m.state = '' AND m.online <> n.online`, id)
		return err
	})
	if err != nil {
		return err
	}
	for nodeIDs := range slices.Chunk(changed, maxNodesPerTx) {
		args := []any{id}
		statement := `
			UPDATE batch_nodes SET online = (SELECT online FROM nodes WHERE id = batch_nodes.node_id)
			WHERE batch_id = $1` + store.AndIn(&args, "node_id", nodeIDs)
		err := s.store.Update(ctx, func(tx *store.Tx) error {
			_, err := tx.Exec(statement, args...)
			return err
		})
		if err != nil {
			return fmt.Errorf("reorder batch nodes: %w", err)
		}
	}
	return nil
}

// advanceBatch queues as many commands as the batch's limits allow. If the batch is
// canceled, it cancels the unacked commands instead.
func (s *Service) advanceBatch(ctx context.Context, id string) error {
	for more := true; more; {
		err := s.store.Update(ctx, func(tx *store.Tx) error {
			b, err := lockBatch(tx, id)
			if err != nil {
				return err
			}
			if b.State == api.BatchCanceled {
				more, err = s.cancelUnackedBatchCommands(tx, id)
			} else {
				more, err = s.stepBatch(tx, b, maxNodesPerTx)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("advance batch: %w", err)
		}
		fault.CrashPoint("batch advanced")
	}
	return nil
}

// cancelUnackedBatchCommands cancels up to maxNodesPerTx of a batch's unacked
// commands, and reports whether there may be more.
func (s *Service) cancelUnackedBatchCommands(tx *store.Tx, id string) (more bool, err error) {
	count := 0
	err = s.forEach(tx, func(tx *store.Tx, c Command) error {
		count++
		return s.cancel(tx, c)
	}, `WHERE c.id IN (
		SELECT command_id FROM batch_nodes
		WHERE batch_id = $1 AND state IN ('queued', 'delivered') LIMIT $2)`, id, maxNodesPerTx)
	return count == maxNodesPerTx, err
}

// stepBatch queues up to limit commands of a locked batch, pauses it or completes
// it, and reports whether another step is needed. Online nodes go first, so that
// offline nodes do not occupy all the parallel slots.
func (s *Service) stepBatch(tx *store.Tx, b batch, limit int) (more bool, err error) {
	if b.State != api.BatchRunning {
		return false, nil
	}
	if b.MaxParallel > 0 {
		limit = min(limit, b.MaxParallel-b.unfinished)
	}
	next, err := tx.QueryStrings(`
		SELECT node_id FROM batch_nodes WHERE batch_id = $1 AND state = ''
		ORDER BY online DESC, node_name LIMIT $2`, b.ID, max(limit, 1))
	switch {
	case err != nil:
		return false, err
	case len(next) == 0 && b.unfinished == 0:
		return false, s.setBatchState(tx, b, api.BatchDone)
	case len(next) > 0 && b.MaxFailures > 0 && b.recentFailures >= b.MaxFailures:
		return false, s.setBatchState(tx, b, api.BatchPaused)
	case len(next) == 0 || limit <= 0 || b.PausedByRestore:
		return false, nil
	}
	return true, s.enqueueMembers(tx, b, next...)
}

// enqueueMembers queues the batch's command on nodes that are waiting for it.
func (s *Service) enqueueMembers(tx *store.Tx, b batch, nodeIDs ...string) error {
	k, err := api.LookupKind(b.Kind)
	if err != nil {
		return err
	}
	o := options{ttl: b.ttl, batchID: b.ID, origin: b.origin}
	if b.App != "" {
		o.operationSeq = b.seq
	}
	skipped := 0
	for _, nodeID := range nodeIDs {
		n, err := node.Find(tx, nodeID)
		if err != nil {
			return err
		}
		var payload string
		o.id = tx.NewID("cmd")
		err = tx.QueryRow(`
			UPDATE batch_nodes SET state = 'queued', command_id = $3
			WHERE batch_id = $1 AND node_id = $2 RETURNING payload`, b.ID, nodeID, o.id).Scan(&payload)
		if err != nil {
			return fmt.Errorf("update batch node: %w", err)
		}
		_, err = s.enqueue(tx, n, k, []byte(cmp.Or(payload, string(b.Payload))), o)
		if cause, ok := errors.AsType[*api.Error](err); ok { // for example, the node is revoked or disallows the command
			skipped++
			err = skipMember(tx, b, nodeID, cause)
		}
		if err != nil {
			return err
		}
	}
	_, err = tx.Exec(`UPDATE batches SET unfinished = unfinished + $2, failures = failures + $3 WHERE id = $1`,
		b.ID, len(nodeIDs)-skipped, skipped)
	if err != nil {
		return fmt.Errorf("count batch commands: %w", err)
	}
	return nil
}

// skipMember records that a node cannot accept the batch's command.
func skipMember(tx *store.Tx, b batch, nodeID string, cause *api.Error) error {
	_, err := tx.Exec(`
		UPDATE batch_nodes SET state = 'rejected', command_id = ''
		WHERE batch_id = $1 AND node_id = $2`, b.ID, nodeID)
	if err != nil {
		return fmt.Errorf("update batch node: %w", err)
	}
	return event.Record(tx, api.Event{
		Kind: "batch_node_skipped", NodeID: nodeID, App: b.App, Subject: b.ID, Message: cause.Detail,
	})
}

// updateBatch records a command's new state in its batch, if it has one. A command
// that finishes makes room under the MaxParallel limit, so the next node's command
// is queued. The cost does not depend on the size of the batch.
func (s *Service) updateBatch(tx *store.Tx, c Command, to api.State) error {
	if c.BatchID == "" {
		return nil
	}
	_, err := tx.Exec(`UPDATE batch_nodes SET state = $3 WHERE batch_id = $1 AND node_id = $2`, c.BatchID, c.NodeID, to)
	if err != nil {
		return fmt.Errorf("update batch node: %w", err)
	}
	if !to.Terminal() {
		return nil
	}
	updated, err := queryBatches(tx, `
		UPDATE batches SET unfinished = unfinished - 1, failures = failures + CASE WHEN $2 THEN 1 ELSE 0 END
		WHERE id = $1 RETURNING `+batchColumns, c.BatchID, to.Failure())
	if err != nil || len(updated) == 0 { // a canceled batch may have been pruned
		return err
	}
	_, err = s.stepBatch(tx, updated[0], 1) // Advance runs any further steps
	return err
}

// setBatchState stores the state, records an event and notifies the batch's
// subscribers.
func (s *Service) setBatchState(tx *store.Tx, b batch, to api.BatchState) error {
	endedAt := int64(0)
	if to.Terminal() {
		endedAt = millis(tx.Now)
	}
	if _, err := tx.Exec(`UPDATE batches SET state = $2, ended_at = $3 WHERE id = $1`, b.ID, to, endedAt); err != nil {
		return fmt.Errorf("set batch state to %s: %w", to, err)
	}
	status, err := b.status(tx)
	if err != nil {
		return err
	}
	tx.AfterCommit(func() { s.hub.Nudge(b.ID) })
	return event.Record(tx, api.Event{
		Kind: "batch_" + string(to), App: b.App, Subject: b.ID,
		Message: fmt.Sprintf("%d of %d nodes failed", status.Failures(), status.Nodes),
	})
}

// PauseBatchesAfterRestore keeps the batches in a restored database from queuing
// commands until an operator runs "beckon fleet resume". A batch that was started by
// an [Operation] on an app never queues its remaining commands, even after that. The
// previous server probably queued them right after the backup, and running them again
// could undo later changes.
func PauseBatchesAfterRestore(tx *store.Tx) error {
	_, err := tx.Exec(`UPDATE batches SET restored = TRUE WHERE state = 'running' AND app = ''`)
	if err == nil {
		_, err = tx.Exec(`
			UPDATE batch_nodes SET state = 'lost'
			WHERE state = '' AND batch_id IN (SELECT id FROM batches WHERE state = 'running' AND app <> '')`)
	}
	if err != nil {
		return fmt.Errorf("mark batches as restored: %w", err)
	}
	return nil
}
