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

// stride is how many commands of a batch are queued in one transaction, so that
// nobody waits long for the database.
const stride = 200

// CreateBatch is api.CreateBatch.
func (s *Service) CreateBatch(ctx context.Context, req api.CreateBatchRequest) (res api.CreateBatchResponse, err error) {
	k, err := api.LookupKind(req.Kind)
	if err != nil {
		return res, err
	}
	if err := k.Check(req.Payload); err != nil {
		return res, err
	}
	life := api.DefaultCommandTTL
	if req.ExpiresInS > 0 {
		life = time.Duration(req.ExpiresInS) * time.Second
	}
	var id string
	err = s.store.Mutate(ctx, func(tx *store.Tx) error {
		id = tx.NewID("bat")
		from := originOf(tx.CallerContext())
		_, err := tx.Exec(`
			INSERT INTO batches (id, kind, payload, labels, ttl_ms, max_parallel, max_failures, late_joiners, state, created_at,
				requested_by, parent_trace, trace_state)
			VALUES ($1, $2, $3, $4, $5, $6, $7, $8, 'running', $9, $10, $11, $12)`,
			id, req.Kind, string(req.Payload), store.JSON(req.Labels), life.Milliseconds(), req.MaxParallel, req.MaxFailures, req.LateJoiners, millis(tx.Now),
			from.by, from.trace.Parent, from.trace.State)
		if err != nil {
			return fmt.Errorf("store batch: %w", err)
		}
		n, err := invite(tx, id, req.Labels)
		if err != nil {
			return err
		}
		if n == 0 {
			return api.Errorf(api.NoNodeMatches, "no active node has all of the labels %s", req.Labels)
		}
		return event.Record(tx, api.Event{Kind: "batch_created", Subject: id, Message: fmt.Sprintf("%s; nodes: %d", req.Kind, n)})
	})
	if err != nil {
		return res, err
	}
	fault.At("batch stored")
	if err := s.advance(context.WithoutCancel(ctx), id); err != nil {
		return res, err
	}
	res.WaitApplied = req.Wait > 0
	err = s.until(ctx, req.Wait.Duration(), []string{id}, func(tx *store.Tx) (open bool, err error) {
		res.Batch, err = getBatch(tx, id)
		return !res.State.Terminal(), err
	})
	return res, err
}

// invite adds the active nodes that have the labels and are not in the batch yet.
func invite(tx *store.Tx, batch string, labels api.Labels) (n int, err error) {
	all, err := node.ListActive(tx)
	if err != nil {
		return 0, err
	}
	for _, one := range all {
		if !one.HasLabels(labels) {
			continue
		}
		added, err := tx.Changed(`INSERT INTO batch_nodes (batch_id, node_id) VALUES ($1, $2) ON CONFLICT DO NOTHING`, batch, one.ID)
		if err != nil {
			return 0, fmt.Errorf("add node to batch: %w", err)
		}
		if added {
			n++
		}
	}
	return n, nil
}

// advance queues what a batch allows, in several transactions.
func (s *Service) advance(ctx context.Context, id string) error {
	for more := true; more; {
		err := s.store.Update(ctx, func(tx *store.Tx) (err error) {
			more, err = s.step(tx, id)
			return err
		})
		if err != nil {
			return fmt.Errorf("advance batch: %w", err)
		}
		fault.At("batch advanced")
	}
	return nil
}

// Advance goes on with the batches that run: with nodes that came late, and where a
// server ended in the middle. One that cannot go on holds up no other. Any server may
// run it.
func (s *Service) Advance(ctx context.Context) error {
	var running []api.Batch
	err := s.store.View(ctx, func(tx *store.Tx) (err error) {
		running, err = listBatches(tx, `WHERE state = 'running'`)
		return err
	})
	for _, b := range running {
		if b.LateJoiners {
			err = errors.Join(err, s.inviteLate(ctx, b))
		}
		err = errors.Join(err, s.advance(ctx, b.ID))
	}
	return err
}

// inviteLate is invite for a batch that ran a moment ago. One that has ended since takes
// nobody any more: nothing would come of it.
func (s *Service) inviteLate(ctx context.Context, b api.Batch) error {
	return s.store.Update(ctx, func(tx *store.Tx) error {
		runs, err := tx.Changed(`UPDATE batches SET state = state WHERE id = $1 AND state = 'running'`, b.ID)
		if err != nil {
			return fmt.Errorf("lock batch: %w", err)
		}
		if !runs {
			return nil
		}
		n, err := invite(tx, b.ID, b.Labels)
		if n > 0 {
			tx.After(func() { fault.At("batch joined") })
		}
		return err
	})
}

// step does what is next in a batch: it queues commands, pauses, or ends. It begins with
// an update that changes nothing, and so locks the batch: commands of it that end at the
// same time come here one after the other.
func (s *Service) step(tx *store.Tx, id string) (more bool, err error) {
	var forgiven, life int64
	var from origin
	err = tx.QueryRow(`
		UPDATE batches SET state = state WHERE id = $1 AND state = 'running'
		RETURNING ignored_failures, ttl_ms, requested_by, parent_trace, trace_state`, id).Scan(&forgiven, &life, &from.by, &from.trace.Parent, &from.trace.State)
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
	free := b.Waiting
	if b.MaxParallel > 0 {
		free = min(free, b.MaxParallel-open)
	}
	switch {
	case b.Waiting == 0 && open == 0:
		return false, s.turn(tx, b, api.BatchDone)
	case b.MaxFailures > 0 && b.Failures()-int(forgiven) >= b.MaxFailures && b.Waiting > 0:
		return false, s.turn(tx, b, api.BatchPaused)
	case free <= 0:
		return false, nil
	}
	return true, s.queueSome(tx, b, min(free, stride), Options{Life: time.Duration(life) * time.Millisecond, Batch: id, from: from})
}

// turn brings a batch into another state.
func (s *Service) turn(tx *store.Tx, b api.Batch, to api.BatchState) error {
	ended := int64(0)
	if to.Terminal() {
		ended = millis(tx.Now)
	}
	if _, err := tx.Exec(`UPDATE batches SET state = $2, ended_at = $3 WHERE id = $1`, b.ID, to, ended); err != nil {
		return fmt.Errorf("turn batch %s: %w", to, err)
	}
	tx.After(func() { s.hub.Nudge(b.ID) })
	return event.Record(tx, api.Event{Kind: "batch_" + string(to), Subject: b.ID, Message: fmt.Sprintf("%d of %d nodes failed", b.Failures(), b.Nodes)})
}

// queueSome sends the command to the next nodes. Those that are there come first, so
// that others do not hold them up.
func (s *Service) queueSome(tx *store.Tx, b api.Batch, n int, o Options) error {
	k, err := api.LookupKind(b.Kind)
	if err != nil {
		return err
	}
	rows, err := tx.Query(`
		SELECT n.id FROM batch_nodes b JOIN nodes n ON n.id = b.node_id WHERE b.batch_id = $1 AND b.state = ''
		ORDER BY n.online DESC, n.name LIMIT $2`, b.ID, n)
	if err != nil {
		return fmt.Errorf("list nodes of batch: %w", err)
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
		if refusal, ours := errors.AsType[*api.Error](err); ours { // it is out, or its tier forbids it
			state = api.Rejected
			err = event.Record(tx, api.Event{Kind: "batch_node_skipped", NodeID: id, Subject: b.ID, Message: refusal.Detail})
		}
		if err != nil {
			return err
		}
		if _, err := tx.Exec(`UPDATE batch_nodes SET state = $3 WHERE batch_id = $1 AND node_id = $2`, b.ID, id, state); err != nil {
			return fmt.Errorf("note command of batch: %w", err)
		}
	}
	return nil
}

// follow has a batch know where a command of it stands, and go on when it has ended.
func (s *Service) follow(tx *store.Tx, c Command, to api.State) error {
	if c.BatchID == "" {
		return nil
	}
	if _, err := tx.Exec(`UPDATE batch_nodes SET state = $3 WHERE batch_id = $1 AND node_id = $2`, c.BatchID, c.NodeID, to); err != nil {
		return fmt.Errorf("note state in batch: %w", err)
	}
	if !to.Terminal() {
		return nil
	}
	_, err := s.step(tx, c.BatchID) // the rest, where there is more, comes with Advance
	return err
}

// GetBatch is api.GetBatch.
func (s *Service) GetBatch(ctx context.Context, req api.BatchRequest) (b api.Batch, err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		b, err = getBatch(tx, req.ID)
		return err
	})
	return b, err
}

// ListBatches is api.ListBatches.
func (s *Service) ListBatches(ctx context.Context, req api.ListBatchesRequest) (page api.Page[api.Batch], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		some, err := listBatches(tx, `WHERE $1 = '' OR id < $1 ORDER BY id DESC LIMIT $2`, req.After, req.PageLimit()+1)
		if err != nil {
			return err
		}
		page, err = store.Paginate(some, req.PageLimit(), func(b api.Batch) string { return b.ID })
		return err
	})
	return page, err
}

// ResumeBatch is api.ResumeBatch.
func (s *Service) ResumeBatch(ctx context.Context, req api.ChangeBatchRequest) (b api.Batch, err error) {
	err = s.changeBatch(ctx, req.ID, api.BatchRunning, func(tx *store.Tx, b api.Batch) error {
		if _, err := tx.Exec(`UPDATE batches SET ignored_failures = $2 WHERE id = $1`, b.ID, b.Failures()); err != nil {
			return fmt.Errorf("forgive failures: %w", err)
		}
		return s.turn(tx, b, api.BatchRunning)
	})
	if err == nil {
		err = s.advance(context.WithoutCancel(ctx), req.ID)
	}
	if err != nil {
		return b, err
	}
	return s.GetBatch(context.WithoutCancel(ctx), api.BatchRequest{ID: req.ID})
}

// CancelBatch is api.CancelBatch.
func (s *Service) CancelBatch(ctx context.Context, req api.ChangeBatchRequest) (b api.Batch, err error) {
	err = s.changeBatch(ctx, req.ID, api.BatchCanceled, func(tx *store.Tx, b api.Batch) error {
		if err := s.turn(tx, b, api.BatchCanceled); err != nil {
			return err
		}
		return s.each(tx, s.cancel, `WHERE c.batch_id = $1 AND c.state IN ('queued', 'delivered') ORDER BY c.id`, b.ID)
	})
	if err != nil {
		return b, err
	}
	return s.GetBatch(context.WithoutCancel(ctx), api.BatchRequest{ID: req.ID})
}

// changeBatch does do to a batch that is to come into a state. A repeat does nothing.
func (s *Service) changeBatch(ctx context.Context, id string, to api.BatchState, do func(*store.Tx, api.Batch) error) error {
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
		return do(tx, b)
	})
	if err == nil {
		fault.At("batch changed")
	}
	return err
}

func getBatch(tx *store.Tx, id string) (b api.Batch, err error) {
	list, err := listBatches(tx, `WHERE id = $1`, id)
	if err == nil && len(list) == 0 {
		err = api.Errorf(api.NotFound, "there is no batch %q", id)
	}
	if err != nil {
		return b, err
	}
	return list[0], nil
}

func listBatches(tx *store.Tx, where string, args ...any) ([]api.Batch, error) {
	rows, err := tx.Query(`
		SELECT id, kind, payload, labels, max_parallel, max_failures, late_joiners, state, created_at, ended_at FROM batches `+where, args...)
	if err != nil {
		return nil, fmt.Errorf("list batches: %w", err)
	}
	list, err := store.Collect(rows, scanBatch)
	if err != nil {
		return nil, err
	}
	for i := range list {
		if err := count(tx, &list[i]); err != nil {
			return nil, err
		}
	}
	return list, nil
}

func scanBatch(row store.Scanner) (b api.Batch, err error) {
	var created, ended int64
	err = row.Scan(&b.ID, &b.Kind, store.JSON(&b.Payload), store.JSON(&b.Labels), &b.MaxParallel, &b.MaxFailures, &b.LateJoiners, &b.State, &created, &ended)
	b.CreatedAt, b.EndedAt = time.UnixMilli(created).UTC(), store.Time(ended)
	return b, err
}

// count fills in how the nodes of a batch stand.
func count(tx *store.Tx, b *api.Batch) error {
	rows, err := tx.Query(`SELECT state, COUNT(*) FROM batch_nodes WHERE batch_id = $1 GROUP BY state`, b.ID)
	if err != nil {
		return fmt.Errorf("count commands of batch: %w", err)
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
