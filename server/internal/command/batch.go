package command

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// GetBatch implements [api.GetBatch]. Like [Service.Await], it returns the
// current state if ctx is done.
func (s *Service) GetBatch(ctx context.Context, req api.BatchRequest) (res api.Batch, err error) {
	err = s.waitWhile(ctx, req.Wait.Duration(), []string{req.ID}, func(tx *store.Tx) (bool, error) {
		b, err := getBatch(tx, req.ID)
		if err := cmp.Or(err, auth.RequireApp(ctx, b.App, req.ID)); err != nil {
			return false, err
		}
		res, err = b.status(tx)
		return !b.State.Terminal(), err
	})
	return res, err
}

// batchStatus returns a batch as the API reports it, without authorizing the caller.
func batchStatus(tx *store.Tx, id string) (api.Batch, error) {
	b, err := getBatch(tx, id)
	if err != nil {
		return api.Batch{}, err
	}
	return b.status(tx)
}

// ListBatches implements [api.ListBatches].
func (s *Service) ListBatches(ctx context.Context, req api.ListBatchesRequest) (page api.Page[api.Batch], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		batches, err := queryBatches(tx, selectBatches+`
			WHERE state <> '' AND ($1 = '' OR id < $1) ORDER BY id DESC LIMIT $2`, req.After, req.PageLimit()+1)
		if err != nil {
			return err
		}
		items := make([]api.Batch, len(batches))
		for i, b := range batches {
			if items[i], err = b.status(tx); err != nil {
				return err
			}
		}
		page, err = store.Paginate(items, req.PageLimit(), func(b api.Batch) string { return b.ID })
		return err
	})
	return page, err
}

// ResumeBatch implements [api.ResumeBatch]. Earlier failures no longer count
// toward the batch's failure limit. The caller must be allowed to send the
// batch's command.
func (s *Service) ResumeBatch(ctx context.Context, req api.ChangeBatchRequest) (api.Batch, error) {
	return s.changeBatch(ctx, req.ID, api.BatchRunning, func(tx *store.Tx, b batch) error {
		k, err := api.LookupKind(b.Kind)
		if err != nil {
			return err
		}
		if err := s.authorizer.AuthorizeCommand(tx, k, b.Payload); err != nil {
			return err
		}
		if _, err := tx.Exec(`UPDATE batches SET failures = 0, restored = FALSE WHERE id = $1`, b.ID); err != nil {
			return fmt.Errorf("reset batch failure count: %w", err)
		}
		return nil
	})
}

// CancelBatch implements [api.CancelBatch]. Commands that are already acked
// continue to run. Canceling the other commands may take several transactions, but
// none of them can be acked once the first transaction commits.
func (s *Service) CancelBatch(ctx context.Context, req api.ChangeBatchRequest) (api.Batch, error) {
	return s.changeBatch(ctx, req.ID, api.BatchCanceled, func(tx *store.Tx, b batch) error {
		_, err := s.cancelUnackedBatchCommands(tx, b.ID)
		return err
	})
}

// changeBatch moves a batch to the given state and runs fn in that transaction,
// unless the batch is already in that state. It then advances the batch. It
// returns [api.BatchFinished] if the batch is in a different terminal state.
func (s *Service) changeBatch(
	ctx context.Context, id string, to api.BatchState, fn func(*store.Tx, batch) error,
) (api.Batch, error) {
	err := s.store.Mutate(ctx, func(tx *store.Tx) error {
		b, err := lockBatch(tx, id)
		switch {
		case err != nil || b.State == to && !b.PausedByRestore:
		case b.State.Terminal():
			err = api.Errorf(api.BatchFinished, "batch %s is %s", id, b.State)
		default:
			if err = s.setBatchState(tx, b, to); err == nil {
				err = fn(tx, b)
			}
		}
		if err != nil || !idempotency.HasKey(tx) {
			return err
		}
		status, err := batchStatus(tx, id)
		if err != nil {
			return err
		}
		return idempotency.StoreResponse(tx, status)
	})
	if err != nil {
		return api.Batch{}, err
	}
	fault.CrashPoint("batch changed")
	if err := s.advanceBatch(context.WithoutCancel(ctx), id); err != nil {
		return api.Batch{}, err
	}
	return s.GetBatch(ctx, api.BatchRequest{ID: id})
}

// batch is a row of the batches table. It omits the per-state node counts, which
// are expensive to compute; see [batch.status].
type batch struct {
	api.Batch
	seq            int64 // orders the running batches by start time
	ttl            time.Duration
	origin         Origin
	unfinished     int  // commands that are queued, delivered or acked
	recentFailures int  // failures since the batch was last resumed
	restored       bool // was running in the backup that the server was restored from
}

const (
	batchColumns = `id, kind, payload, labels, app, max_parallel, max_failures, late_joiners, state,
		created_at, ended_at, seq, ttl_ms, requested_by, parent_trace, trace_state, unfinished,
		failures, restored`
	selectBatches = `SELECT ` + batchColumns + ` FROM batches `
)

func getBatch(tx *store.Tx, id string) (batch, error) {
	return queryBatch(tx, selectBatches+`WHERE id = $1`, id)
}

// lockBatch is like getBatch, but serializes tx with other changes to the batch.
func lockBatch(tx *store.Tx, id string) (batch, error) {
	return queryBatch(tx, `UPDATE batches SET state = state WHERE id = $1 RETURNING `+batchColumns, id)
}

func queryBatch(tx *store.Tx, query, id string) (batch, error) {
	found, err := queryBatches(tx, query, id)
	if err != nil {
		return batch{}, err
	}
	if len(found) == 0 || found[0].State == "" {
		return batch{}, api.Errorf(api.NotFound, "batch %q not found", id)
	}
	return found[0], nil
}

// queryBatches runs a statement that returns batchColumns.
func queryBatches(tx *store.Tx, query string, args ...any) ([]batch, error) {
	rows, err := tx.Query(query, args...)
	if err != nil {
		return nil, fmt.Errorf("query batches: %w", err)
	}
	batches, err := store.Collect(rows, scanBatch)
	for i, b := range batches {
		if b.restored && b.State == api.BatchRunning {
			since, err := fleetpause.Since(tx)
			if err != nil {
				return nil, err
			}
			batches[i].PausedByRestore = !since.IsZero()
		}
	}
	return batches, err
}

func scanBatch(row store.Scanner) (b batch, err error) {
	var created, ended, ttlMillis int64
	err = row.Scan(&b.ID, &b.Kind, (*[]byte)(&b.Payload), store.JSON(&b.Labels), &b.App,
		&b.MaxParallel, &b.MaxFailures, &b.LateJoiners, &b.State, &created, &ended, &b.seq, &ttlMillis,
		&b.origin.Operator, &b.origin.Trace.Parent, &b.origin.Trace.State, &b.unfinished,
		&b.recentFailures, &b.restored)
	b.CreatedAt, b.EndedAt = time.UnixMilli(created).UTC(), store.Time(ended)
	b.ttl = time.Duration(ttlMillis) * time.Millisecond
	return b, err
}

// status returns b as shown in the operator API.
func (b batch) status(tx *store.Tx) (api.Batch, error) {
	res := b.Batch
	res.Payload, res.Commands = redactPayload(b.Kind, b.Payload), map[api.State]int{}
	rows, err := tx.Query(`SELECT state, COUNT(*) FROM batch_nodes WHERE batch_id = $1 GROUP BY state`, b.ID)
	if err != nil {
		return res, fmt.Errorf("count batch commands: %w", err)
	}
	_, err = store.Collect(rows, func(row store.Scanner) (state api.State, err error) {
		var n int
		err = row.Scan(&state, &n)
		res.Nodes += n
		if state == "" {
			res.Waiting = n
		} else {
			res.Commands[state] = n
		}
		return state, err
	})
	return res, err
}

// inCanceledBatch reports whether c belongs to a batch that was canceled.
func inCanceledBatch(tx *store.Tx, c Command) (bool, error) {
	if c.BatchID == "" {
		return false, nil
	}
	found, err := tx.QueryStrings(`SELECT id FROM batches WHERE id = $1 AND state = 'canceled'`, c.BatchID)
	return len(found) > 0, err
}
