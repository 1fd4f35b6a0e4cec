package command

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// maxEnqueuePerTx limits how many of a batch's commands are queued in one
// transaction, so that other writers are not blocked for long.
const maxEnqueuePerTx = 200

// CreateBatch implements [api.CreateBatch]. It returns [api.NoNodeMatches] if
// no active node has the labels, and waits up to req.Wait for the batch to
// finish.
func (s *Service) CreateBatch(
	ctx context.Context, req api.CreateBatchRequest,
) (res api.CreateBatchResponse, err error) {
	k, err := validate(req.Kind, req.Payload)
	if err != nil {
		return res, err
	}
	ttl := api.DefaultCommandTTL
	if req.ExpiresInS > 0 {
		ttl = time.Duration(req.ExpiresInS) * time.Second
	}
	var id string
	err = s.store.Mutate(ctx, func(tx *store.Tx) error {
		if err := s.authorizer.AuthorizeCommand(tx, k, req.Payload); err != nil {
			return err
		}
		id = tx.NewID("bat")
		payload, err := s.secrets.ExtractSecrets(tx, id, k, req.Payload)
		if err != nil {
			return err
		}
		source := originFrom(tx.CallerContext())
		_, err = tx.Exec(`
			INSERT INTO batches (id, kind, payload, labels, ttl_ms, max_parallel, max_failures, late_joiners,
				state, created_at, requested_by, parent_trace, trace_state)
			VALUES ($1, $2, $3, $4, $5, $6, $7, $8, 'running', $9, $10, $11, $12)`,
			id, req.Kind, string(payload), store.JSON(req.Labels), ttl.Milliseconds(),
			req.MaxParallel, req.MaxFailures, req.LateJoiners, millis(tx.Now),
			source.operator, source.trace.Parent, source.trace.State)
		if err != nil {
			return fmt.Errorf("store batch: %w", err)
		}
		n, err := addMatchingNodes(tx, id, req.Labels)
		if err != nil {
			return err
		}
		if n == 0 {
			return api.Errorf(api.NoNodeMatches, "no active node has all of the labels %s", req.Labels)
		}
		return event.Record(tx, api.Event{
			Kind: "batch_created", Subject: id, Message: fmt.Sprintf("%s; nodes: %d", req.Kind, n),
		})
	})
	if err != nil {
		return res, err
	}
	fault.At("batch stored")
	if err := s.advance(context.WithoutCancel(ctx), id); err != nil {
		return res, err
	}
	res.WaitApplied = req.Wait > 0
	err = s.waitWhile(ctx, req.Wait.Duration(), []string{id}, func(tx *store.Tx) (open bool, err error) {
		res.Batch, err = getBatch(tx, id)
		return !res.State.Terminal(), err
	})
	return res, err
}

// addMatchingNodes adds the active nodes that have the labels to a batch, and
// returns how many were new.
func addMatchingNodes(tx *store.Tx, batch string, labels api.Labels) (n int, err error) {
	nodes, err := node.ListActive(tx)
	if err != nil {
		return 0, err
	}
	for _, candidate := range nodes {
		if !candidate.HasLabels(labels) {
			continue
		}
		added, err := tx.ExecAffected(`INSERT INTO batch_nodes (batch_id, node_id) VALUES ($1, $2) ON CONFLICT DO NOTHING`,
			batch, candidate.ID)
		if err != nil {
			return 0, fmt.Errorf("add node to batch: %w", err)
		}
		if added {
			n++
		}
	}
	return n, nil
}

// advance queues as many commands as the batch's limits allow.
func (s *Service) advance(ctx context.Context, id string) error {
	for more := true; more; {
		err := s.store.Update(ctx, func(tx *store.Tx) (err error) {
			more, err = s.stepBatch(tx, id)
			return err
		})
		if err != nil {
			return fmt.Errorf("advance batch: %w", err)
		}
		fault.At("batch advanced")
	}
	return nil
}

// Advance is a periodic job that continues all running batches. It adds nodes
// that joined late and resumes work that a server restart interrupted. An error
// in one batch does not block the others.
func (s *Service) Advance(ctx context.Context) error {
	var running []api.Batch
	err := s.store.View(ctx, func(tx *store.Tx) (err error) {
		running, err = listBatches(tx, `WHERE state = 'running'`)
		return err
	})
	for _, b := range running {
		if b.LateJoiners {
			err = errors.Join(err, s.addLateJoiners(ctx, b))
		}
		err = errors.Join(err, s.advance(ctx, b.ID))
	}
	return err
}

// addLateJoiners adds newly matching nodes to b, unless b has stopped running
// since it was read and would never send them a command.
func (s *Service) addLateJoiners(ctx context.Context, b api.Batch) error {
	return s.store.Update(ctx, func(tx *store.Tx) error {
		running, err := tx.ExecAffected(`UPDATE batches SET state = state WHERE id = $1 AND state = 'running'`, b.ID)
		if err != nil {
			return fmt.Errorf("lock batch: %w", err)
		}
		if !running {
			return nil
		}
		n, err := addMatchingNodes(tx, b.ID, b.Labels)
		if n > 0 {
			tx.AfterCommit(func() { fault.At("batch joined") })
		}
		return err
	})
}

// stepBatch queues a running batch's next commands, pauses it or completes it,
// and reports whether another step is needed. The no-op UPDATE locks the batch,
// which serializes steps triggered by commands that finish concurrently.
func (s *Service) stepBatch(tx *store.Tx, id string) (more bool, err error) {
	var ignoredFailures, ttlMillis int64
	var source origin
	err = tx.QueryRow(`
		UPDATE batches SET state = state WHERE id = $1 AND state = 'running'
		RETURNING ignored_failures, ttl_ms, requested_by, parent_trace, trace_state`,
		id).Scan(&ignoredFailures, &ttlMillis, &source.operator, &source.trace.Parent, &source.trace.State)
	if errors.Is(err, sql.ErrNoRows) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read batch: %w", err)
	}
	b, err := getBatch(tx, id)
	if err != nil {
		return false, err
	}
	open := b.Commands[api.Queued] + b.Commands[api.Delivered] + b.Commands[api.Acked]
	slots := b.Waiting
	if b.MaxParallel > 0 {
		slots = min(slots, b.MaxParallel-open)
	}
	switch {
	case b.Waiting == 0 && open == 0:
		return false, s.setBatchState(tx, b, api.BatchDone)
	case b.MaxFailures > 0 && b.Failures()-int(ignoredFailures) >= b.MaxFailures && b.Waiting > 0:
		return false, s.setBatchState(tx, b, api.BatchPaused)
	case slots <= 0:
		return false, nil
	}
	return true, s.enqueueNext(tx, b, min(slots, maxEnqueuePerTx), options{
		ttl: time.Duration(ttlMillis) * time.Millisecond, batchID: id, origin: source,
	})
}

// setBatchState stores the state, records an event and notifies the batch's
// subscribers.
func (s *Service) setBatchState(tx *store.Tx, b api.Batch, to api.BatchState) error {
	endedAt := int64(0)
	if to.Terminal() {
		endedAt = millis(tx.Now)
	}
	if _, err := tx.Exec(`UPDATE batches SET state = $2, ended_at = $3 WHERE id = $1`, b.ID, to, endedAt); err != nil {
		return fmt.Errorf("set batch state to %s: %w", to, err)
	}
	tx.AfterCommit(func() { s.hub.Nudge(b.ID) })
	return event.Record(tx, api.Event{
		Kind:    "batch_" + string(to),
		Subject: b.ID,
		Message: fmt.Sprintf("%d of %d nodes failed", b.Failures(), b.Nodes),
	})
}

// enqueueNext queues the batch's command on up to n more nodes. Online nodes go
// first, so that offline nodes do not occupy all the parallel slots.
func (s *Service) enqueueNext(tx *store.Tx, b api.Batch, n int, o options) error {
	k, err := api.LookupKind(b.Kind)
	if err != nil {
		return err
	}
	rows, err := tx.Query(`
		SELECT n.id FROM batch_nodes b JOIN nodes n ON n.id = b.node_id WHERE b.batch_id = $1 AND b.state = ''
		ORDER BY n.online DESC, n.name LIMIT $2`, b.ID, n)
	if err != nil {
		return fmt.Errorf("list batch nodes: %w", err)
	}
	ids, err := store.Collect(rows, store.ScanText)
	if err != nil {
		return err
	}
	for _, id := range ids {
		row, err := node.Find(tx, id)
		if err != nil {
			return err
		}
		state := api.Queued
		_, err = s.enqueue(tx, row, k, b.Payload, o)
		if apiErr, ok := errors.AsType[*api.Error](err); ok { // for example, a revoked node or a tier too low
			state = api.Rejected
			err = event.Record(tx, api.Event{
				Kind: "batch_node_skipped", NodeID: id, Subject: b.ID, Message: apiErr.Detail,
			})
		}
		if err != nil {
			return err
		}
		_, err = tx.Exec(`UPDATE batch_nodes SET state = $3 WHERE batch_id = $1 AND node_id = $2`, b.ID, id, state)
		if err != nil {
			return fmt.Errorf("update batch node: %w", err)
		}
	}
	return nil
}

// updateBatch records a command's new state in its batch, if it has one, and
// steps the batch if that state is terminal.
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
	_, err = s.stepBatch(tx, c.BatchID) // Advance runs any further steps
	return err
}

// GetBatch implements [api.GetBatch].
func (s *Service) GetBatch(ctx context.Context, req api.BatchRequest) (b api.Batch, err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		b, err = getBatch(tx, req.ID)
		return err
	})
	return b, err
}

// ListBatches implements [api.ListBatches].
func (s *Service) ListBatches(ctx context.Context, req api.ListBatchesRequest) (page api.Page[api.Batch], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		batches, err := listBatches(tx, `WHERE $1 = '' OR id < $1 ORDER BY id DESC LIMIT $2`,
			req.After, req.PageLimit()+1)
		if err != nil {
			return err
		}
		page, err = store.Paginate(batches, req.PageLimit(), func(b api.Batch) string { return b.ID })
		return err
	})
	return page, err
}

// ResumeBatch implements [api.ResumeBatch]. Earlier failures no longer count
// toward the batch's failure limit. The caller must be allowed to send the
// batch's command.
func (s *Service) ResumeBatch(ctx context.Context, req api.ChangeBatchRequest) (b api.Batch, err error) {
	err = s.changeBatch(ctx, req.ID, api.BatchRunning, func(tx *store.Tx, b api.Batch) error {
		k, err := api.LookupKind(b.Kind)
		if err != nil {
			return err
		}
		if err := s.authorizer.AuthorizeCommand(tx, k, b.Payload); err != nil {
			return err
		}
		if _, err := tx.Exec(`UPDATE batches SET ignored_failures = $2 WHERE id = $1`, b.ID, b.Failures()); err != nil {
			return fmt.Errorf("reset batch failure count: %w", err)
		}
		return s.setBatchState(tx, b, api.BatchRunning)
	})
	if err == nil {
		err = s.advance(context.WithoutCancel(ctx), req.ID)
	}
	if err != nil {
		return b, err
	}
	return s.GetBatch(context.WithoutCancel(ctx), api.BatchRequest{ID: req.ID})
}

// CancelBatch implements [api.CancelBatch]. Commands that are already acked
// continue to run.
func (s *Service) CancelBatch(ctx context.Context, req api.ChangeBatchRequest) (b api.Batch, err error) {
	err = s.changeBatch(ctx, req.ID, api.BatchCanceled, func(tx *store.Tx, b api.Batch) error {
		if err := s.setBatchState(tx, b, api.BatchCanceled); err != nil {
			return err
		}
		return s.forEach(tx, s.cancel,
			`WHERE c.batch_id = $1 AND c.state IN ('queued', 'delivered') ORDER BY c.id`, b.ID)
	})
	if err != nil {
		return b, err
	}
	return s.GetBatch(context.WithoutCancel(ctx), api.BatchRequest{ID: req.ID})
}

// changeBatch runs fn to move a batch to the given state. It does nothing if
// the batch is already in that state, and returns [api.BatchFinished] if it is
// in a different terminal state.
func (s *Service) changeBatch(
	ctx context.Context, id string, to api.BatchState, fn func(*store.Tx, api.Batch) error,
) error {
	err := s.store.Mutate(ctx, func(tx *store.Tx) error {
		b, err := getBatch(tx, id)
		if err != nil {
			return err
		}
		if b.State == to {
			return nil
		}
		if b.State.Terminal() {
			return api.Errorf(api.BatchFinished, "batch %s is %s", id, b.State)
		}
		return fn(tx, b)
	})
	if err == nil {
		fault.At("batch changed")
	}
	return err
}

func getBatch(tx *store.Tx, id string) (b api.Batch, err error) {
	list, err := listBatches(tx, `WHERE id = $1`, id)
	if err == nil && len(list) == 0 {
		err = api.Errorf(api.NotFound, "batch %q not found", id)
	}
	if err != nil {
		return b, err
	}
	return list[0], nil
}

func listBatches(tx *store.Tx, where string, args ...any) ([]api.Batch, error) {
	rows, err := tx.Query(`
		SELECT id, kind, payload, labels, max_parallel, max_failures, late_joiners, state, created_at, ended_at
		FROM batches `+where, args...)
	if err != nil {
		return nil, fmt.Errorf("list batches: %w", err)
	}
	list, err := store.Collect(rows, scanBatch)
	if err != nil {
		return nil, err
	}
	for i := range list {
		if err := loadBatchCounts(tx, &list[i]); err != nil {
			return nil, err
		}
	}
	return list, nil
}

func scanBatch(row store.Scanner) (b api.Batch, err error) {
	var created, endedAt int64
	err = row.Scan(&b.ID, &b.Kind, store.JSON(&b.Payload), store.JSON(&b.Labels),
		&b.MaxParallel, &b.MaxFailures, &b.LateJoiners, &b.State, &created, &endedAt)
	b.Payload = redactPayload(b.Kind, b.Payload)
	b.CreatedAt, b.EndedAt = time.UnixMilli(created).UTC(), store.Time(endedAt)
	return b, err
}

// loadBatchCounts sets b.Nodes, b.Waiting and b.Commands.
func loadBatchCounts(tx *store.Tx, b *api.Batch) error {
	rows, err := tx.Query(`SELECT state, COUNT(*) FROM batch_nodes WHERE batch_id = $1 GROUP BY state`, b.ID)
	if err != nil {
		return fmt.Errorf("count batch commands: %w", err)
	}
	b.Commands = map[api.State]int{}
	_, err = store.Collect(rows, func(row store.Scanner) (state api.State, err error) {
		var n int
		err = row.Scan(&state, &n)
		b.Nodes += n
		if state == "" {
			b.Waiting = n
		} else {
			b.Commands[state] = n
		}
		return state, err
	})
	return err
}
