package app

import (
	"context"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
)

// Remove stops and deletes all instances of an app, or only that of
// p.DeploymentID if it is set. The result lists the deployments it removed,
// even if it failed to remove others.
func (s *Service) Remove(ctx context.Context, p api.RemovePayload) (api.RemoveResult, error) {
	defer s.work(p.AppID)()
	all, err := s.instances(ctx, p.AppID, "")
	if err != nil {
		return api.RemoveResult{}, fmt.Errorf("remove %s: %w", p.App, err)
	}
	res := api.RemoveResult{DeploymentIDs: []string{}}
	var failed error
	for _, i := range all {
		if p.DeploymentID != "" && p.DeploymentID != i.deployment {
			continue
		}
		if err := s.discard(ctx, i); err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		res.DeploymentIDs = append(res.DeploymentIDs, i.deployment)
	}
	if failed != nil {
		return res, fmt.Errorf("remove %s: %w", p.App, failed)
	}
	return res, nil
}

// discard stops an instance, gently where that can be, and removes it.
func (s *Service) discard(ctx context.Context, i instance) error {
	if i.up() {
		err := i.by.stop(ctx, i.id)
		if err != nil && ctx.Err() != nil {
			return err
		}
		if err != nil {
			s.log.Warn("failed to stop instance before removing it", "instance", i.name, "error", err)
		}
	}
	return i.by.remove(ctx, i.id)
}
