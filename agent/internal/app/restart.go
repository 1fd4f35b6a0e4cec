package app

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// Restart stops and starts the app's instance and verifies that it stays up, as
// [Service.Deploy] does. There is no rollback: if the instance exits, Restart
// returns an error and leaves it to the app's restart policy.
func (s *Service) Restart(ctx context.Context, p api.ServicesPayload) (api.RestartResult, error) {
	defer s.work(p.AppID)()
	i, found, err := s.current(ctx, p)
	if err == nil && !found {
		err = errors.New("app has no instance on this node; deploy it first")
	}
	if err == nil && i.up() {
		err = i.by.stop(ctx, i.id)
	}
	if err == nil {
		err = s.revive(ctx, i)
	}
	if err != nil {
		return api.RestartResult{}, fmt.Errorf("restart %s: %w", p.App, err)
	}
	i.restarts = 0
	seen, err := s.watch(ctx, i, i.window)
	switch {
	case err == nil:
		return s.restarted(seen), nil
	case ctx.Err() != nil:
		return api.RestartResult{}, fmt.Errorf("restart %s: %w", p.App, err)
	}
	words := fmt.Sprintf("%s failed after restart: %v", p.App, err)
	return api.RestartResult{}, errors.New(message(words, s.lastLines(ctx, seen)))
}

// ProbeRestart returns a fingerprint of the current run of the app's instance,
// or "" if it is not running. The fingerprint changes on every start, so after
// an agent crash it shows whether a restart took effect. ProbeRestart also
// completes an interrupted start and restores the app's restart policy.
//
// See PROTOCOL.md, "Crash recovery".
func (s *Service) ProbeRestart(
	ctx context.Context, p api.ServicesPayload,
) (res api.RestartResult, fingerprint string, err error) {
	defer s.work(p.AppID)()
	i, found, err := s.current(ctx, p)
	if err == nil && found && i.phase == starting {
		_, _ = i.by.start(ctx, i.id) // what came of it shows in the instance
		i, found, err = i.by.look(ctx, i.id)
	}
	if err == nil && (!found || i.phase != running) {
		return res, "", nil
	}
	if want := ofPolicy(i.wanted); err == nil && i.restart != want {
		err = i.by.setRestart(ctx, i.id, want)
	}
	if err != nil {
		return res, "", fmt.Errorf("check whether %s was restarted: %w", p.App, err)
	}
	return s.restarted(i), i.id + " " + i.startedAt.UTC().Format(time.RFC3339Nano), nil
}

func (s *Service) restarted(i instance) api.RestartResult {
	return api.RestartResult{DeploymentID: i.deployment, Instance: i.report()}
}

// current is the instance that an app has: the newest that is up, else the
// newest that ever ran.
func (s *Service) current(ctx context.Context, p api.ServicesPayload) (i instance, found bool, err error) {
	all, err := s.instances(ctx, p.AppID, "")
	if err != nil {
		return instance{}, false, err
	}
	for _, one := range all {
		if one.up() {
			return one, true, nil
		}
		if !found && one.phase == down {
			i, found = one, true
		}
	}
	return i, found, nil
}
