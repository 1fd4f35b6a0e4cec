package app

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

type usageSample struct {
	workload.Usage
	at time.Time
}

// Usage returns the resource usage of the running instances, highest memory use
// first. It returns nil until the first scan of every runtime has finished.
// omitted counts the instances that could not be measured or exceed
// [api.MaxInstances].
//
// Usage must not be called concurrently with itself.
func (m *Manager) Usage(ctx context.Context) (all []api.InstanceMetrics, omitted int) {
	if _, health := m.Runtimes(); health == nil {
		return nil, 0
	}
	all = []api.InstanceMetrics{}
	previous, total := m.lastUsage, 0
	m.lastUsage = map[string]usageSample{}
	// Measure plain processes first, because an unresponsive container engine would
	// block until ctx expires.
	for _, name := range []api.Runtime{api.RuntimeProcess, api.RuntimeDocker} {
		running := m.runningInstances(name)
		if total += len(running); len(running) == 0 {
			continue
		}
		usage := m.cfg.Runtimes[name].Usage(ctx, running)
		for _, inst := range running {
			if u, ok := usage[inst.ID]; ok {
				m.lastUsage[inst.ID] = usageSample{u, cmp.Or(u.At, time.Now())}
				all = append(all, instanceMetrics(inst, previous[inst.ID], m.lastUsage[inst.ID]))
			}
		}
	}
	slices.SortFunc(all, func(a, b api.InstanceMetrics) int {
		unknown := new(int64)
		return cmp.Or(
			cmp.Compare(*cmp.Or(b.MemBytes, unknown), *cmp.Or(a.MemBytes, unknown)), cmp.Compare(a.Name, b.Name))
	})
	all = all[:min(len(all), api.MaxInstances)]
	return all, total - len(all)
}

// runningInstances returns a runtime's running instances as last observed, each
// with the ID of the deployment that it now belongs to.
func (m *Manager) runningInstances(runtime api.Runtime) (running []workload.Instance) {
	unmanaged := groupByApp(m.scanners[runtime].latest.Load().instances)
	add := func(inst workload.Instance, deploymentID string) {
		if inst.Runtime == runtime && inst.State == workload.Running {
			inst.DeploymentID = deploymentID
			running = append(running, inst)
		}
	}
	for name, w := range m.allWorkers() {
		if rev := w.state().Current; rev != nil {
			delete(unmanaged, name)
			for _, inst := range w.snapshot.Load().observed.Instances {
				if rev.Slot(inst.Identity) != nil {
					add(inst.Instance, rev.DeploymentID)
				}
			}
		}
	}
	for _, instances := range unmanaged {
		id := describeUnmanaged(instances).DeploymentID
		for _, inst := range instances {
			add(inst, id)
		}
	}
	return running
}

func instanceMetrics(inst workload.Instance, prev, now usageSample) api.InstanceMetrics {
	m := api.InstanceMetrics{
		DeploymentID: inst.DeploymentID, Service: inst.Service, Replica: inst.Replica,
		Name: inst.Name, Restarts: &inst.Restarts, StartedAt: describeInstance(inst).StartedAt,
	}
	if now.MemBytes > 0 {
		m.MemBytes = &now.MemBytes
	}
	if inst.MemLimitBytes > 0 {
		m.MemLimit = &inst.MemLimitBytes
	}
	// The CPU counter resets when the instance restarts.
	if elapsed := now.at.Sub(prev.at); !prev.at.IsZero() && now.CPU >= prev.CPU && elapsed > 0 {
		m.CPUCores = new(math.Round(1000*float64(now.CPU-prev.CPU)/float64(elapsed)) / 1000)
	}
	return m
}
