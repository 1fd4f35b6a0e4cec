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

// An inventory periodically scans one runtime, so that reports never wait for it.
type inventory struct {
	m       *Manager
	runtime api.Runtime
	wakeup  loop.Signal
	measure loop.Signal
	latest  atomic.Pointer[scan]
	sizes   atomic.Pointer[map[string]*int64] // in bytes, by volume location
}

// A scan is a snapshot of a runtime's instances and volumes. If err is set, both
// lists are from the last successful scan.
type scan struct {
	done       bool // false before the first scan
	listed     bool // the lists have been read at least once
	generation int64
	info       workload.Info
	instances  []workload.Instance
	volumes    []api.VolumeStatus
	err        error
}

func newInventory(m *Manager, runtime api.Runtime) *inventory {
	inv := &inventory{m: m, runtime: runtime, wakeup: loop.NewSignal(), measure: loop.NewSignal()}
	inv.latest.Store(&scan{})
	inv.sizes.Store(&map[string]*int64{})
	return inv
}

func (inv *inventory) run(ctx context.Context) {
	for ; ctx.Err() == nil; inv.wakeup.Wait(ctx, inv.m.cfg.InventoryInterval) {
		prev := inv.latest.Load()
		next := inv.scan(ctx, *prev)
		if ctx.Err() != nil {
			return // do not mistake shutdown for a runtime failure
		}
		inv.latest.Store(&next)
		if !slices.Equal(prev.volumes, next.volumes) {
			inv.measure.Notify()
		}
		if !reflect.DeepEqual(*prev, next) {
			inv.m.cfg.Changed.Notify()
		}
	}
}

func (inv *inventory) scan(ctx context.Context, s scan) scan {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	m, generation := inv.m, inv.m.generation.Load()
	runtime := m.cfg.Runtimes[inv.runtime]
	var instances []workload.Instance
	var volumes []api.VolumeStatus
	info, err := runtime.Info(ctx)
	if err == nil {
		instances, err = runtime.List(ctx, "")
	}
	if err == nil {
		volumes, err = m.listVolumes(ctx, inv.runtime, false)
	}
	s.done, s.info, s.err = true, info, m.ignoreUnusedDocker(err)
	if s.err != nil {
		m.cfg.Log.Debug("failed to scan runtime", "runtime", inv.runtime, "err", err)
		return s
	}
	if inv.runtime == api.RuntimeDocker && len(instances)+len(volumes) > 0 {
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
func (inv *inventory) measureVolumes(ctx context.Context) {
	for ; ctx.Err() == nil; inv.measure.Wait(ctx, measureInterval) {
		if len(inv.latest.Load().volumes) == 0 {
			continue
		}
		retry.Sleep(ctx, measureDelay)
		volumes, err := inv.m.listVolumes(ctx, inv.runtime, true)
		if err != nil {
			inv.m.cfg.Log.Debug("failed to measure volumes", "runtime", inv.runtime, "err", err)
			continue
		}
		sizes := map[string]*int64{}
		for _, v := range volumes {
			sizes[v.Location] = v.SizeBytes
		}
		inv.sizes.Store(&sizes)
		inv.m.cfg.Changed.Notify()
	}
}

// Runtimes returns the version of each available runtime and the health of every
// runtime, by name. Both maps are nil until all runtimes have been checked.
func (m *Manager) Runtimes() (versions map[string]string, health map[string]api.RuntimeHealth) {
	versions, health = map[string]string{}, map[string]api.RuntimeHealth{}
	for name, inv := range m.inventories {
		s := inv.latest.Load()
		if !s.done {
			return nil, nil
		}
		if health[string(name)] = s.info.Health; s.info.Health.Available {
			versions[string(name)] = s.info.Version
		}
	}
	return versions, health
}
