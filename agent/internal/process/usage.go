package process

import "time"

// Usage is the resource usage of a process and its descendants.
type Usage struct {
	CPU      time.Duration // cumulative, across all cores
	MemBytes int64         // sum of RSS; shared pages count once per process
}

// Usage returns resource usage by PID, omitting processes it cannot find.
func (d *Driver) Usage(pids []int) map[int]Usage { return usage(pids) }
