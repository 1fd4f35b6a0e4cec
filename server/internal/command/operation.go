package command

import (
	"cmp"
	"context"
	"math"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// An Operation sends a command for one app to any number of nodes. On several
// nodes it is a batch, whose commands are queued over many transactions. Each
// node still gets its command before any later command for the same app.
type Operation struct {
	Kind    api.AnyKind
	Payload api.Payload // must name the app
	Nodes   []node.Row
	// Overrides replaces the payload on some nodes, by node ID.
	Overrides map[string]api.Payload
	// Commit, if set, runs in the write transaction that starts the batch or queues
	// the command. The Operation may have been planned in an earlier, read-only
	// transaction, so the data that it was based on may have changed.
	Commit func(*store.Tx) error
}

// maxOperationItems limits the commands in the response to an operation.
const maxOperationItems = 50

// RunOperation queues the commands of the operation that plan returns, records the
// request in the audit log, and waits up to wait for the commands to finish. plan must
// not write, and may run more than once. If [Service.CheckNode] rejects any node,
// RunOperation returns that error and changes nothing.
func (s *Service) RunOperation(
	ctx context.Context, wait api.Wait, plan func(*store.Tx) (Operation, error),
) (res api.AppCommands, err error) {
	batchID, commandIDs, err := s.startOperation(ctx, plan)
	if err != nil {
		return res, err
	}
	fault.CrashPoint("stored")
	res.WaitApplied = wait > 0
	if batchID == "" {
		res.Items, err = s.Await(ctx, commandIDs, wait.Duration())
		return res, err
	}
	if err := s.advanceBatch(context.WithoutCancel(ctx), batchID); err != nil {
		return res, err
	}
	b, err := s.GetBatch(ctx, api.BatchRequest{ID: batchID, Wait: wait})
	if err != nil {
		return res, err
	}
	res.Batch = &b
	err = s.store.View(context.WithoutCancel(ctx), func(tx *store.Tx) (err error) {
		res.Items, err = s.commandsForResponse(tx, batchID)
		return err
	})
	return res, err
}

// startOperation commits an operation. It returns a batch ID if the operation has
// several nodes, and a command ID if it has one. It first calls plan in a
// read-only transaction. For a small operation, it calls plan again in the write
// transaction. For an operation with too many nodes to store in one transaction, it
// reuses the first result, so that planning does not block other writers.
func (s *Service) startOperation(
	ctx context.Context, plan func(*store.Tx) (Operation, error),
) (batchID string, commandIDs []string, err error) {
	var op Operation
	var d draftBatch
	prepare := func(tx *store.Tx) (err error) {
		if op, err = plan(tx); err == nil {
			d, err = s.draftOperation(tx.NewID("bat"), op)
		}
		return err
	}
	if err := s.store.View(ctx, prepare); err != nil {
		return "", nil, err
	}
	if err := s.stageMembers(ctx, &d); err != nil {
		return "", nil, err
	}
	err = s.store.Mutate(ctx, func(tx *store.Tx) (err error) {
		batchID, commandIDs = "", nil
		if d.staged == 0 {
			if err := prepare(tx); err != nil {
				return err
			}
		}
		if len(op.Nodes) > 1 {
			batchID, err = d.id, d.start(tx)
		} else if len(op.Nodes) == 1 {
			commandIDs = make([]string, 1)
			payload := cmp.Or(d.members[0].payload, string(d.settings.Payload))
			commandIDs[0], err = s.enqueue(tx, op.Nodes[0], op.Kind, []byte(payload), options{})
		}
		if err == nil && op.Commit != nil {
			err = op.Commit(tx)
		}
		if err != nil {
			return err
		}
		return s.StoreResponse(tx, batchID, commandIDs)
	})
	return batchID, commandIDs, err
}

// StoreResponse calls [idempotency.StoreResponse] with the [api.AppCommands] for a new
// batch or, if batchID is empty, for new commands.
func (s *Service) StoreResponse(tx *store.Tx, batchID string, commandIDs []string) (err error) {
	if !idempotency.HasKey(tx) {
		return nil
	}
	var res api.AppCommands
	if batchID != "" {
		res.Batch = new(api.Batch)
		if *res.Batch, err = batchStatus(tx, batchID); err == nil {
			res.Items, err = s.commandsForResponse(tx, batchID)
		}
	} else {
		res.Items, err = s.Statuses(tx, commandIDs)
	}
	if err != nil {
		return err
	}
	return idempotency.StoreResponse(tx, res)
}

// draftOperation builds the batch for an operation without storing it. It fails
// if any node cannot accept its command.
func (s *Service) draftOperation(id string, op Operation) (d draftBatch, err error) {
	shared, err := encodePayload(op.Kind, op.Payload)
	if err != nil {
		return d, err
	}
	d.id = id
	d.settings = api.CreateBatchRequest{Kind: op.Kind.Name(), Payload: shared, Labels: api.Labels{}}
	_, d.app = payloadApp(shared)
	for _, n := range op.Nodes {
		m, payload := member{nodeID: n.ID}, shared
		if override, ok := op.Overrides[n.ID]; ok {
			if payload, err = encodePayload(op.Kind, override); err != nil {
				return d, err
			}
			m.payload = string(payload)
		}
		if err := s.CheckNode(n, op.Kind.Requirements(payload)); err != nil {
			return d, err
		}
		d.members = append(d.members, m)
	}
	return d, nil
}

// commandsForResponse returns as many of a batch's commands as fit in a response:
// first those that did not succeed, then unfinished ones, then the rest.
func (s *Service) commandsForResponse(tx *store.Tx, batchID string) ([]api.CommandStatus, error) {
	ids, err := tx.QueryStrings(`
		SELECT c.id FROM commands c WHERE c.batch_id <> '' AND c.batch_id = $1
		ORDER BY c.state = 'succeeded', `+isUnfinished+`, c.node_id LIMIT $2`, batchID, maxOperationItems)
	if err != nil {
		return nil, err
	}
	items, err := s.Statuses(tx, ids)
	if err != nil {
		return nil, err
	}
	page, err := store.Paginate(items, maxOperationItems, func(c api.CommandStatus) string { return c.ID })
	return page.Items, err
}

// enqueueEarlierOperations preserves the order of an app's commands on a node.
// For each running [Operation] on the app that has not queued its command for the
// node yet, it queues that command now. If before is not 0, it considers only
// operations with a lower sequence number.
func (s *Service) enqueueEarlierOperations(tx *store.Tx, nodeID, app string, before int64) error {
	if app == "" {
		return nil
	}
	earlier, err := queryBatches(tx, selectBatches+`
		WHERE state = 'running' AND app = $1 AND seq < $2
			AND (SELECT state FROM batch_nodes WHERE batch_id = batches.id AND node_id = $3) = ''
		ORDER BY seq`, app, cmp.Or(before, math.MaxInt64), nodeID)
	if err != nil {
		return err
	}
	for _, b := range earlier {
		if err := s.enqueueMembers(tx, b, nodeID); err != nil {
			return err
		}
	}
	return nil
}

// OperationPending reports whether an [Operation] on the named app has commands
// that are not queued yet.
func OperationPending(tx *store.Tx, app string) (bool, error) {
	ids, err := tx.QueryStrings(`
		SELECT id FROM batches WHERE state = 'running' AND app = $1
			AND EXISTS (SELECT 1 FROM batch_nodes WHERE batch_id = batches.id AND state = '')`, app)
	return len(ids) > 0, err
}
