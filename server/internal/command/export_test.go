package command

import (
	"context"

	"github.com/beckon-fleet/beckon/api"
)

// AddLateJoiners exposes the step of Advance that runs after the batches are
// read.
func (s *Service) AddLateJoiners(ctx context.Context, b api.Batch) error {
	return s.addLateJoiners(ctx, b.ID, b.Labels)
}
