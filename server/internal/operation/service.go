package operation

import (
	"context"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Service starts and finishes operations, and implements their API endpoints.
type Service struct {
	store *store.Store
	hub   *nudge.Hub
	nodes *node.Service
}

// New returns a Service.
func New(st *store.Store, hub *nudge.Hub, nodes *node.Service) *Service {
	return &Service{store: st, hub: hub, nodes: nodes}
}

// Start calls begin, which must create an operation, in the transaction that also
// records the API request in the audit log. It then waits until the operation ends or
// the wait duration elapses.
func (s *Service) Start(
	ctx context.Context, wait api.Wait, begin func(*store.Tx) (api.Operation, error),
) (res api.OperationResponse, err error) {
	var op api.Operation
	err = s.store.Mutate(ctx, func(tx *store.Tx) (err error) {
		if op, err = begin(tx); err != nil || !idempotency.HasKey(tx) {
			return err
		}
		if op, err = s.load(tx, op.ID); err != nil {
			return err
		}
		return idempotency.StoreResponse(tx, api.OperationResponse{Operation: op})
	})
	if err != nil {
		return res, err
	}
	op, err = s.Get(ctx, api.OperationRequest{ID: op.ID, Wait: wait})
	return api.OperationResponse{Operation: op, WaitApplied: wait > 0}, err
}

// Finish stores op with a terminal state and an error message, which is empty on
// success, and wakes the requests that wait for it.
func (s *Service) Finish(tx *store.Tx, op api.Operation, state api.OperationState, message string) error {
	op.State, op.Error, op.EndedAt = state, api.Truncate(message, api.MaxMessage), &tx.Now
	if err := Save(tx, op); err != nil {
		return err
	}
	tx.AfterCommit(func() { s.hub.Nudge(op.ID) })
	return recordEvent(tx, op, "operation_"+string(state))
}

// Get implements [api.GetOperation]. Canceling ctx ends the wait without an error.
func (s *Service) Get(ctx context.Context, req api.OperationRequest) (op api.Operation, err error) {
	err = s.hub.WaitWhile(ctx, req.Wait.Duration(), []string{req.ID}, func() (bool, error) {
		err := s.store.View(context.WithoutCancel(ctx), func(tx *store.Tx) (err error) {
			op, err = s.load(tx, req.ID)
			return err
		})
		return !op.State.Terminal(), err
	})
	return op, err
}

// load returns an operation as the API reports it.
func (s *Service) load(tx *store.Tx, id string) (op api.Operation, err error) {
	if op, err = Find(tx, id); err == nil {
		err = s.describeWait(tx, &op)
	}
	return op, err
}

// describeWait sets op.WaitingOn to what the operation is waiting for now.
func (s *Service) describeWait(tx *store.Tx, op *api.Operation) error {
	if op.State.Terminal() {
		op.WaitingOn = ""
		return nil
	}
	if next, err := nextCommand(tx, op.ID); err != nil || next == "" {
		return err
	}
	n, err := s.nodes.Load(tx, op.Subject.NodeID)
	op.WaitingOn = node.FormatPresence(n)
	return err
}

// List implements [api.ListOperations].
func (s *Service) List(
	ctx context.Context, req api.ListOperationsRequest,
) (page api.Page[api.Operation], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		filter, err := FilterSubjects(tx, "o", req.SubjectFilter)
		if err != nil {
			return err
		}
		filter.Add("o.id < ?", req.After)
		clause, args := filter.PageClause("o.id DESC", req.PageLimit())
		rows, err := tx.Query(selectOperations+clause, args...)
		if err != nil {
			return fmt.Errorf("list operations: %w", err)
		}
		page, err = store.Page(rows, req.PageLimit(), scan, func(op api.Operation) string { return op.ID })
		for i := 0; err == nil && i < len(page.Items); i++ {
			err = s.describeWait(tx, &page.Items[i])
		}
		return err
	})
	return page, err
}

// FilterSubjects returns the SQL conditions of f for the operations or backups table
// with the given alias. It returns [api.NotFound] if f names an unknown node.
func FilterSubjects(tx *store.Tx, alias string, f api.SubjectFilter) (filter store.Filter, err error) {
	if f.Node != "" {
		n, err := node.Find(tx, f.Node)
		if err != nil {
			return filter, err
		}
		filter.Add(alias+".node_id = ?", n.ID)
	}
	filter.Add(alias+".subject_type = ?", string(f.Type))
	filter.Add("("+alias+".database_id = ? OR "+alias+".database_name = ?)", f.Database)
	filter.Add(alias+".app = ?", f.App)
	filter.Add(alias+".volume = ?", f.Volume)
	return filter, nil
}

// Prune deletes finished operations beyond the retention limits.
func (s *Service) Prune(ctx context.Context, retention store.Retention) error {
	return s.store.Prune(ctx, retention, `SELECT ended_at FROM operations WHERE ended_at > 0 ORDER BY ended_at DESC`, `
		DELETE FROM operations
		WHERE id IN (SELECT id FROM operations WHERE ended_at > 0 AND ended_at < $1 ORDER BY ended_at LIMIT $2)`)
}
