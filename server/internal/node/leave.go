package node

import (
	"context"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Leave is api.Leave: a node takes itself out.
func (s *Service) Leave(ctx context.Context, req api.LeaveRequest) (res api.LeaveResponse, err error) {
	node := auth.CallerFrom(ctx).Node
	err = s.Store.Mutate(ctx, func(tx *store.Tx) error {
		if err := s.check(tx, node); err != nil {
			return err
		}
		h, err := s.holdOf(tx, node)
		if err != nil {
			return err
		}
		if h.fork.certain() && !req.Force {
			return api.Errorf(api.DuplicateIdentity, "two processes speak with the identity of node %s, and leaving would take out both. "+
				"On the copy, stop the agent and remove its state folder instead; or leave with --force", h.name)
		}
		running, err := s.Running(tx, node)
		if err != nil {
			return err
		}
		if len(running) > 0 && !req.Force {
			e := api.Errorf(api.WorkloadsRunning, "apps may run on this node, in %d of its deployments; remove them first, or leave with --force", len(running))
			e.Workloads = running
			return e
		}
		return s.shutOut(tx, node, api.StatusLeft, "node_left")
	})
	return api.LeaveResponse{Status: api.StatusLeft}, err
}
