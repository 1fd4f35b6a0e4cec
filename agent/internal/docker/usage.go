package docker

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/moby/moby/client"
)

// statsTimeout is short because Docker can hang on one container's stats while
// still serving the others.
const statsTimeout = 2 * time.Second

// stats is a subset of Docker's stats response. The inactive page cache field
// has different names in cgroup v1 and v2.
type stats struct {
	Read time.Time `json:"read"`
	CPU  struct {
		Usage struct {
			Total int64 `json:"total_usage"` // ns
		} `json:"cpu_usage"`
	} `json:"cpu_stats"`
	Memory struct {
		Usage int64 `json:"usage"`
		Stats struct {
			V1 *int64 `json:"total_inactive_file"`
			V2 int64  `json:"inactive_file"`
		} `json:"stats"`
	} `json:"memory_stats"`
}

// Usage returns the resource usage of running containers by container ID, omitting
// containers that it cannot measure. Memory excludes the inactive page cache.
func (d *Driver) Usage(ctx context.Context, instances []workload.Instance) map[string]workload.Usage {
	all := map[string]workload.Usage{}
	for _, instance := range instances {
		if u, err := d.usage(ctx, instance.ID); err == nil {
			u.At = time.Now() // per container, because the whole loop may take seconds
			all[instance.ID] = u
		}
	}
	return all
}

func (d *Driver) usage(ctx context.Context, id string) (u workload.Usage, err error) {
	err = d.call(ctx, statsTimeout, func(ctx context.Context, engine *client.Client) error {
		resp, err := engine.ContainerStats(ctx, id, client.ContainerStatsOptions{})
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		var s stats
		if err := json.NewDecoder(resp.Body).Decode(&s); err != nil {
			return fmt.Errorf("read usage of container %s: %w", id, err)
		}
		u, err = s.usage()
		return err
	})
	return u, err
}

func (s stats) usage() (workload.Usage, error) {
	cache := s.Memory.Stats.V2
	if s.Memory.Stats.V1 != nil {
		cache = *s.Memory.Stats.V1
	}
	if s.Read.IsZero() || s.CPU.Usage.Total <= 0 {
		return workload.Usage{}, &Error{Refused, "no usage data for the container: it may have just exited"}
	}
	return workload.Usage{CPU: time.Duration(s.CPU.Usage.Total), MemBytes: max(0, s.Memory.Usage-cache)}, nil
}
