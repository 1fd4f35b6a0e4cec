package app

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/api"
)

// fetch pulls the image if it is not here.
func (c containers) fetch(ctx context.Context, p api.DeployPayload) error {
	here, err := c.engine.HasImage(ctx, p.Image)
	if err != nil {
		return fmt.Errorf("inspect image: %w", err)
	}
	if here {
		return nil
	}
	if err := dispatch.Preemptible(ctx, func(ctx context.Context) error { return c.pull(ctx, p.Image) }); err != nil {
		return fmt.Errorf("pull image: %w", err)
	}
	return nil
}

// pull tries three times what may pass by itself, if ctx leaves the time.
func (c containers) pull(ctx context.Context, image string) (err error) {
	for pause := 2 * time.Second; ; pause *= 4 {
		err = c.engine.Pull(ctx, image)
		passing := errors.Is(err, docker.RegistryBusy) || errors.Is(err, docker.RegistryUnreachable)
		if end, ok := ctx.Deadline(); !passing || pause > 8*time.Second || ok && time.Until(end) < pause {
			return err
		}
		if wait(ctx, pause) != nil {
			return err // what the registry did says more than that time is up
		}
	}
}

// wait returns nil when d is over.
func wait(ctx context.Context, d time.Duration) error {
	over := time.NewTimer(d)
	defer over.Stop()
	select {
	case <-over.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
