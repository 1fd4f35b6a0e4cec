package command

import (
	"context"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// AddLateJoiners adds newly matching nodes to b, as [Service.Advance] does after it
// has read the batches. It lets a test change a batch between those two steps.
func (s *Service) AddLateJoiners(ctx context.Context, b api.Batch) error {
	return s.addLateJoiners(ctx, b.ID, b.Labels)
}

// MaxNodesPerTx is the number of a batch's nodes that one transaction handles.
const MaxNodesPerTx = maxNodesPerTx

// StartOperation commits an operation but does not advance its batch, like a
// server that crashes in between.
func (s *Service) StartOperation(ctx context.Context, op Operation) (batchID string, err error) {
	batchID, _, err = s.startOperation(ctx, func(*store.Tx) (Operation, error) { return op, nil })
	return batchID, err
}
