package command

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// member is a node in a batch.
type member struct {
	nodeID  string
	payload string // JSON, or "" for the payload of the batch
}

// CreateBatch implements [api.CreateBatch]. It returns [api.NoNodeMatches] if
// no active node has the labels, and waits up to req.Wait for the batch to
// finish.
func (s *Service) CreateBatch(
	ctx context.Context, req api.CreateBatchRequest,
) (res api.CreateBatchResponse, err error) {
	k, err := validateRaw(req.Kind, req.Payload)
	if err != nil {
		return res, err
	}
	var d draftBatch
	err = s.store.View(ctx, func(tx *store.Tx) error {
		if err := s.authorizer.AuthorizeCommand(tx, k, req.Payload); err != nil {
			return err
		}
		d.id = tx.NewID("bat")
		d.members, err = matchingNodes(tx, req.Labels, req.Ingress)
		return err
	})
	if err != nil {
		return res, err
	}
	if len(d.members) == 0 {
		return res, noMatchError(req)
	}
	if err := s.stageMembers(ctx, &d); err != nil {
		return res, err
	}
	res.WaitApplied = req.Wait > 0
	err = idempotency.Mutate(ctx, s.store, &res, func(tx *store.Tx) (err error) {
		if err := s.authorizer.AuthorizeCommand(tx, k, req.Payload); err != nil {
			return err
		}
		d.settings = req
		if d.settings.Payload, err = s.secrets.ExtractSecrets(tx, d.id, k, req.Payload); err != nil {
			return err
		}
		if err = d.start(tx); err == nil && idempotency.HasKey(tx) {
			res.Batch, err = batchStatus(tx, d.id)
		}
		return err
	})
	if err != nil {
		return res, err
	}
	fault.CrashPoint("batch stored")
	if err := s.advanceBatch(context.WithoutCancel(ctx), d.id); err != nil {
		return res, err
	}
	res.Batch, err = s.GetBatch(ctx, api.BatchRequest{ID: d.id, Wait: req.Wait})
	return res, err
}

func noMatchError(req api.CreateBatchRequest) error {
	var criteria []string
	if req.Ingress {
		criteria = append(criteria, "ingress enabled")
	}
	if len(req.Labels) > 0 {
		criteria = append(criteria, fmt.Sprintf("all of the labels %s", req.Labels))
	}
	return api.Errorf(api.NoNodeMatches, "no active machine has %s", strings.Join(criteria, " and "))
}

// matchingNodes returns the active machines that have the labels.
func matchingNodes(tx *store.Tx, labels api.Labels, ingressOnly bool) (members []member, err error) {
	nodes, err := node.ListActiveMachines(tx)
	for _, n := range nodes {
		if n.HasLabels(labels) && (n.Ingress || !ingressOnly) {
			members = append(members, member{nodeID: n.ID})
		}
	}
	return members, err
}

// draftBatch is a batch that has not started. Its row in the batches table, if any,
// has an empty state and is invisible to operators. The row has an end time, so it is
// pruned like a finished batch if the request that creates it fails or is interrupted.
type draftBatch struct {
	id       string
	app      string // set for an [Operation]
	settings api.CreateBatchRequest
	members  []member
	staged   int // number of members that are already stored
}

// stageMembers stores the batch's nodes in chunks, one short transaction each,
// until few enough remain to store in the transaction that starts the batch.
func (s *Service) stageMembers(ctx context.Context, d *draftBatch) error {
	for ; len(d.members)-d.staged > maxNodesPerTx; d.staged += maxNodesPerTx {
		err := s.store.Update(store.WithoutHooks(ctx), func(tx *store.Tx) error {
			return d.storeMembers(tx, d.staged+maxNodesPerTx)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// storeMembers stores the members before index end that are not staged yet.
func (d *draftBatch) storeMembers(tx *store.Tx, end int) error {
	if d.staged == 0 {
		_, err := tx.Exec(`
			INSERT INTO batches (id, kind, payload, labels, ttl_ms, max_parallel, max_failures,
				late_joiners, state, created_at, ended_at)
			VALUES ($1, '', '', '', 0, 0, 0, FALSE, '', $2, $2)`, d.id, millis(tx.Now))
		if err != nil {
			return fmt.Errorf("store batch: %w", err)
		}
	}
	return addMembers(tx, d.id, d.members[d.staged:end])
}

// start stores the remaining members and makes the batch take effect.
func (d *draftBatch) start(tx *store.Tx) error {
	if err := d.storeMembers(tx, len(d.members)); err != nil {
		return err
	}
	req, source := d.settings, originFrom(tx.CallerContext())
	ttl := api.DefaultCommandTTL
	if req.ExpiresInS > 0 {
		ttl = time.Duration(req.ExpiresInS) * time.Second
	}
	_, err := tx.Exec(`
		UPDATE batches SET kind = $2, payload = $3, labels = $4, ttl_ms = $5, max_parallel = $6,
			max_failures = $7, late_joiners = $8, requested_by = $9, parent_trace = $10,
			trace_state = $11, app = $12, state = 'running', ended_at = 0,
			seq = (SELECT COALESCE(MAX(seq), 0) + 1 FROM batches WHERE state = 'running')
		WHERE id = $1`,
		d.id, req.Kind, string(req.Payload), store.JSON(req.Labels), ttl.Milliseconds(),
		req.MaxParallel, req.MaxFailures, req.LateJoiners,
		source.Operator, source.Trace.Parent, source.Trace.State, d.app)
	if err != nil {
		return fmt.Errorf("start batch: %w", err)
	}
	return event.Record(tx, api.Event{
		Kind: "batch_created", App: d.app, Subject: d.id,
		Message: fmt.Sprintf("%s; nodes: %d", req.Kind, len(d.members)),
	})
}

func addMembers(tx *store.Tx, batchID string, members []member) error {
	for _, m := range members {
		_, err := tx.Exec(`
			INSERT INTO batch_nodes (batch_id, node_id, payload, online, node_name)
			SELECT $1, id, $3, online, name FROM nodes WHERE id = $2
			ON CONFLICT DO NOTHING`, batchID, m.nodeID, m.payload)
		if err != nil {
			return fmt.Errorf("add node to batch: %w", err)
		}
	}
	return nil
}

// addLateJoiners adds newly matching nodes to a batch. It does nothing if the batch
// is no longer running, because the nodes might never receive a command.
func (s *Service) addLateJoiners(ctx context.Context, id string, labels api.Labels) error {
	var joiners []member
	err := s.store.View(ctx, func(tx *store.Tx) error {
		known, err := tx.QueryStrings(`SELECT node_id FROM batch_nodes WHERE batch_id = $1`, id)
		if err != nil {
			return err
		}
		slices.Sort(known)
		joiners, err = matchingNodes(tx, labels, false)
		joiners = slices.DeleteFunc(joiners, func(m member) bool {
			_, found := slices.BinarySearch(known, m.nodeID)
			return found
		})
		return err
	})
	if err != nil {
		return err
	}
	for members := range slices.Chunk(joiners, maxNodesPerTx) {
		err := s.store.Update(ctx, func(tx *store.Tx) error {
			if b, err := lockBatch(tx, id); err != nil || b.State != api.BatchRunning {
				return err
			}
			tx.AfterCommit(func() { fault.CrashPoint("batch joined") })
			return addMembers(tx, id, members)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
