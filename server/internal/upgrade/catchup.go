package upgrade

import (
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/rollout"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// A completed rollout has no batches, but still has requests for the nodes that were
// offline. The server applies max_parallel to those requests when agents fetch them:
// there are max_parallel slots, and each upgrade in progress occupies one.

// freeSlots returns how many more nodes may begin the upgrade of r, which has completed.
func freeSlots(tx *store.Tx, r rollout.Rollout) (int, error) {
	if err := r.Save(tx); err != nil { // so that concurrent fetches cannot take the same slot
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
