package docker

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/moby/moby/client"
)

// statsTimeout is short because Docker can hang on one container's stats while
// still serving the others.
const statsTimeout = 2 * time.Second

// Usage is a container's resource usage.
type Usage struct {
	CPU      time.Duration // total across all cores since the container started
	MemBytes int64         // excludes inactive page cache; 0 without memory accounting
	At       time.Time     // sample time, by the engine's clock
}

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

// Usage returns the resource usage of a running container.
func (d *Driver) Usage(ctx context.Context, id string) (u Usage, err error) {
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

func (s stats) usage() (Usage, error) {
	cache := s.Memory.Stats.V2
	if s.Memory.Stats.V1 != nil {
		cache = *s.Memory.Stats.V1
	}
	if s.Read.IsZero() || s.CPU.Usage.Total <= 0 {
		return Usage{}, &Error{Refused, "no usage data for the container: it may have just exited"}
	}
	return Usage{CPU: time.Duration(s.CPU.Usage.Total), MemBytes: max(0, s.Memory.Usage-cache), At: s.Read}, nil
}
