package app

import (
	"context"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
)

// Observe lists every instance on this node, whether or not the server knows
// about it. State is empty if the instance is still starting, or if its app has
// a pending command, whose result will determine the state.
//
// runtimeErrs holds an error for each runtime that could not be queried. The
// state of that runtime's instances is unknown.
func (s *Service) Observe(ctx context.Context) (seen []api.UnexpectedDeployment, runtimeErrs map[api.Runtime]error) {
	before := s.changing()
	runtimeErrs = map[api.Runtime]error{}
	up := []instance{}
	for _, r := range s.runtimes() {
		all, err := r.instances(ctx, "")
		if err != nil {
			runtimeErrs[r.name()] = fmt.Errorf("list instances: %w", err)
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
	return seen, runtimeErrs
}

// Instances lists an app's instances on this node, oldest first. Instances that
// are starting or restarting count as running, and all that are not running
// count as stopped.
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
		return api.DeploymentFailed, fmt.Sprintf("%s and will be restarted (restart count: %d)", fate(i), i.restarts)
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
		return api.DeploymentFailed, fmt.Sprintf(
			"%s (restart count: %d); up for less than %s since the last restart",
			fate(i), i.restarts, i.window)
	case young && !i.proven():
		return "", ""
	case i.unhealthy:
		return api.DeploymentRunning, "image health check is failing"
	}
	return api.DeploymentRunning, ""
}

// hasPendingCommand reports whether a command for app is queued or running.
func (s *Service) hasPendingCommand(app string) bool {
	return s.commands != nil && s.commands.Busy(api.Stop.Lane(api.ServicesPayload{AppID: app}))
}
