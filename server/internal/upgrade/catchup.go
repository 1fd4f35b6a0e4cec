package upgrade

import (
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// This file handles nodes that were offline during an agent upgrade and catch up later.
// A completed rollout starts no more batches, but those nodes still have pending upgrade
// requests. The server enforces max_parallel when agents fetch the requests: there are
// max_parallel slots, and each upgrade in progress occupies one.

// freeSlots returns how many more nodes of the completed rollout r may begin upgrading.
func freeSlots(tx *store.Tx, r rollout.Rollout) (int, error) {
	if err := r.Save(tx); err != nil { // locks r's row, so concurrent fetches cannot take the same slot
		return 0, err
	}
	var busy int
	err := tx.QueryRow(`SELECT COUNT(*) FROM node_upgrades u WHERE rollout_id = $1 AND delivered AND `+isUnfinished,
		r.ID).Scan(&busy)
	if err != nil {
		return 0, fmt.Errorf("count running upgrades: %w", err)
	}
	return max(0, r.MaxParallel()-busy), nil
}

// offerSlots notifies one waiting node per free slot to fetch its upgrade request, if
// the rollout has completed. If that node does not fetch its request, another node
// takes the slot at its next periodic fetch.
func (s *Service) offerSlots(tx *store.Tx, rolloutID string) error {
	r, err := rollout.Get(tx, rolloutID)
	if err != nil || r.State != api.RolloutCompleted {
		return err
	}
	free, err := freeSlots(tx, r)
	if err != nil {
		return err
	}
	waiting, err := queryRequests(tx, `u.rollout_id = $1 AND NOT u.delivered AND `+isUnfinished+`
		AND EXISTS (SELECT 1 FROM nodes WHERE id = u.node_id AND online) ORDER BY node_id LIMIT $2`, r.ID, free)
	for i := 0; i < len(waiting) && err == nil; i++ {
		err = node.Upgrade.BumpCursor(tx, s.cfg.Hub, waiting[i].nodeID)
	}
	return err
}

// skipAndOfferSlot skips a request that cannot be carried out, and offers its slot
// to another node.
func (s *Service) skipAndOfferSlot(tx *store.Tx, r rollout.Rollout, req request, reason string) error {
	if err := s.skip(tx, r, req, reason); err != nil {
		return err
	}
	return s.offerSlots(tx, r.ID)
}
