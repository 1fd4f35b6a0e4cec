package app

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// used is what an instance uses.
type used struct {
	cpu time.Duration // of all cores, so far
	mem int64         // 0 is not known
	at  time.Time
}

// Usage returns the resource usage of the instances that were running at the
// last call to [Service.Observe], highest memory use first, or nil before the
// first such call. Runtimes with no running instances are not queried. omitted
// counts the instances that could not be measured or exceed [api.MaxInstances].
//
// Usage must not be called concurrently with itself.
func (s *Service) Usage(ctx context.Context) (all []api.InstanceMetrics, omitted int) {
	s.mu.Lock()
	running := s.running
	s.mu.Unlock()
	if running == nil {
		return nil, 0
	}
	all = []api.InstanceMetrics{}
	before := s.used
	s.used = map[string]used{}
	for _, r := range s.runtimes() {
		ours := slices.DeleteFunc(slices.Clone(running), func(i instance) bool { return i.by.name() != r.name() })
		if len(ours) == 0 {
			continue
		}
		now := r.usage(ctx, ours)
		for _, i := range ours {
			if u, ok := now[i.id]; ok {
				s.used[i.id] = u
				all = append(all, i.metrics(before[i.id], u))
			}
		}
	}
	slices.SortStableFunc(all, func(a, b api.InstanceMetrics) int { return cmp.Compare(memory(b), memory(a)) })
	all = all[:min(len(all), api.MaxInstances)]
	return all, len(running) - len(all)
}

func memory(m api.InstanceMetrics) int64 {
	if m.MemBytes == nil {
		return 0
	}
	return *m.MemBytes
}

// metrics is what an instance uses, given what it had used before.
func (i instance) metrics(before, now used) api.InstanceMetrics {
	m := api.InstanceMetrics{DeploymentID: i.deployment, Name: i.name, Restarts: &i.restarts}
	if now.mem > 0 {
		m.MemBytes = &now.mem
	}
	if i.memLimit > 0 {
		m.MemLimit = &i.memLimit
	}
	if !i.startedAt.IsZero() {
		m.StartedAt = new(i.startedAt.UTC())
	}
	// What was started again counts from 0 again.
	if took := now.at.Sub(before.at); !before.at.IsZero() && now.cpu >= before.cpu && took > 0 {
		m.CPUCores = new(math.Round(1000*float64(now.cpu-before.cpu)/float64(took)) / 1000)
	}
	return m
}
