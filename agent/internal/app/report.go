package app

import (
	"context"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
)

// Observe says what this node really has, whoever knows of it. An instance without a state
// is here, and there is nothing to say of it yet: a command is at its app, whose
// result says what becomes of it, or it is being started. silent are the runtimes
// that did not answer: of what they run nothing is known.
func (s *Service) Observe(ctx context.Context) (seen []api.UnexpectedInstance, silent map[api.Runtime]error) {
	before := s.changing()
	silent = map[api.Runtime]error{}
	up := []instance{}
	for _, r := range s.runtimes() {
		all, err := r.instances(ctx, "")
		if err != nil {
			silent[r.name()] = fmt.Errorf("observe: %w", err)
		}
		for _, i := range all {
			if i.phase == running {
				up = append(up, i)
			}
			f := i.found()
			if state, words := s.judge(i); state != "" && before[i.app] == 0 && !s.hasPendingCommand(i.app) {
				if state == api.DeploymentFailed {
					words = message(words, s.lastLines(ctx, i))
				}
				f.State, f.Message, f.Instance = state, words, new(i.report())
			}
			seen = append(seen, f)
		}
	}
	s.mu.Lock()
	s.running = up
	s.mu.Unlock()
	after := s.changing() // what was seen of them may be over
	for i, f := range seen {
		if after[f.AppID] > 0 {
			seen[i].DeploymentReport = api.DeploymentReport{DeploymentID: f.DeploymentID}
		}
	}
	return seen, silent
}

// Instances are those of an app that are here, the oldest first: running while
// the runtime keeps them going, else stopped.
func (s *Service) Instances(ctx context.Context, app string) (seen []api.DeploymentReport, err error) {
	all, err := s.instances(ctx, app, "")
	for _, i := range slices.Backward(all) {
		state, instance := api.DeploymentStopped, i.report()
		if i.up() {
			state = api.DeploymentRunning
		}
		seen = append(seen, api.DeploymentReport{DeploymentID: i.deployment, State: state, Instance: &instance})
	}
	return seen, err
}

// judge says in which state an instance is, and why; "" is not known yet. A
// process that was restarted counts as running after it has lived through the
// window anew: else a crash loop would look well between two crashes.
func (s *Service) judge(i instance) (state api.DeploymentState, words string) {
	switch i.phase {
	case running:
		return s.judgeRunning(i)
	case looping:
		return api.DeploymentFailed, fmt.Sprintf("%s and will be started again (restarts so far: %d)", fate(i), i.restarts)
	case down:
		if i.held {
			return api.DeploymentStopped, ""
		}
		return api.DeploymentFailed, fate(i)
	}
	return "", ""
}

func (s *Service) judgeRunning(i instance) (state api.DeploymentState, words string) {
	age := s.clock().Sub(i.startedAt)
	young := age >= 0 && age < i.window // below 0 the clock was set back: age says nothing
	switch {
	case young && i.restarts > 0:
		return api.DeploymentFailed, fmt.Sprintf("%s; since its last start (restarts so far: %d) it has not run for %s yet", fate(i), i.restarts, i.window)
	case young && !i.proven():
		return "", ""
	case i.unhealthy:
		return api.DeploymentRunning, "the health check of its image fails"
	}
	return api.DeploymentRunning, ""
}

// hasPendingCommand reports whether a command for app is queued or running.
func (s *Service) hasPendingCommand(app string) bool {
	return s.commands != nil && s.commands.Busy(api.Stop.Lane(api.StopPayload{AppID: app}))
}
