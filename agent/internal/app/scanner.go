package app

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// measureDelay postpones measuring volumes, which could slow down a deploy.
	measureDelay    = 2 * time.Second
	measureInterval = 10 * time.Minute
)

// A runtimeScanner periodically lists the instances and volumes of one runtime in the
// background, so that building a report for the server never blocks on the runtime.
type runtimeScanner struct {
	m             *Manager
	runtime       api.Runtime
	wakeup        loop.Signal
	measureWanted loop.Signal
	latest        atomic.Pointer[scan]
	sizes         atomic.Pointer[map[string]*int64] // in bytes, by volume location
}

// A scan is a snapshot of a runtime's instances and volumes. If err is set, both
// lists are from the last successful scan.
type scan struct {
	done       bool  // false before the first scan
	listed     bool  // the lists have been read at least once
	generation int64 // Manager.generation when the last successful scan began
	info       workload.Info
	instances  []workload.Instance
	volumes    []api.VolumeStatus
	err        error
}

func newRuntimeScanner(m *Manager, runtime api.Runtime) *runtimeScanner {
	scanner := &runtimeScanner{m: m, runtime: runtime, wakeup: loop.NewSignal(), measureWanted: loop.NewSignal()}
	scanner.latest.Store(&scan{})
	scanner.sizes.Store(&map[string]*int64{})
	return scanner
}

func (scanner *runtimeScanner) run(ctx context.Context) {
	for ; ctx.Err() == nil; scanner.wakeup.Wait(ctx, scanner.m.cfg.ScanInterval) {
		prev := scanner.latest.Load()
		next := scanner.scan(ctx, *prev)
		if ctx.Err() != nil {
			return // do not mistake shutdown for a runtime failure
		}
		scanner.latest.Store(&next)
		if !slices.Equal(prev.volumes, next.volumes) {
			scanner.measureWanted.Notify()
		}
		if !reflect.DeepEqual(*prev, next) {
			scanner.m.cfg.Changed.Notify()
		}
	}
}

func (scanner *runtimeScanner) scan(ctx context.Context, s scan) scan {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	m, generation := scanner.m, scanner.m.generation.Load()
	runtime := m.cfg.Runtimes[scanner.runtime]
	var instances []workload.Instance
	var volumes []api.VolumeStatus
	info, err := runtime.Info(ctx)
	if err == nil {
		instances, err = runtime.List(ctx, "")
	}
	if err == nil {
		volumes, err = m.listVolumes(ctx, scanner.runtime, false)
	}
	s.done, s.info, s.err = true, info, m.ignoreUnusedDocker(err)
	if s.err != nil {
		m.cfg.Log.Debug("failed to scan runtime", "runtime", scanner.runtime, "err", err)
		return s
	}
	if scanner.runtime == api.RuntimeDocker && len(instances)+len(volumes) > 0 {
		if err := m.markDockerUsed(); err != nil {
			m.cfg.Log.Warn("failed to record that the node uses Docker", "err", err)
		}
	}
	slices.SortFunc(volumes, compareVolumes)
	s.listed, s.generation, s.instances, s.volumes = true, generation, instances, volumes
	return s
}

func compareVolumes(a, b api.VolumeStatus) int {
	return cmp.Or(cmp.Compare(a.App, b.App), cmp.Compare(a.Key, b.Key))
}

// measureVolumes measures volumes periodically and whenever their list changes.
func (scanner *runtimeScanner) measureVolumes(ctx context.Context) {
	for ; ctx.Err() == nil; scanner.measureWanted.Wait(ctx, measureInterval) {
		if len(scanner.latest.Load().volumes) == 0 {
			continue
		}
		retry.Sleep(ctx, measureDelay)
		volumes, err := scanner.m.listVolumes(ctx, scanner.runtime, true)
		if err != nil {
			scanner.m.cfg.Log.Debug("failed to measure volumes", "runtime", scanner.runtime, "err", err)
			continue
		}
		sizes := map[string]*int64{}
		for _, v := range volumes {
			sizes[v.Location] = v.SizeBytes
		}
		scanner.sizes.Store(&sizes)
		scanner.m.cfg.Changed.Notify()
	}
}

// Runtimes returns the version of each available runtime and the health of every
// runtime, by name. Both maps are nil until all runtimes have been checked.
func (m *Manager) Runtimes() (versions map[string]string, health map[string]api.RuntimeHealth) {
	versions, health = map[string]string{}, map[string]api.RuntimeHealth{}
	for name, scanner := range m.scanners {
		s := scanner.latest.Load()
		if !s.done {
			return nil, nil
		}
		if health[string(name)] = s.info.Health; s.info.Health.Available {
			versions[string(name)] = s.info.Version
		}
	}
	return versions, health
}
