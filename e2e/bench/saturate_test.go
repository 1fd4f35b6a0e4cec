package bench

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	workers        = 64 // each has its own node and sends requests back to back
	warmUpDuration = 700 * time.Millisecond
	sampleDuration = 3 * time.Second
	rounds         = 3 // alternate Beckon and the baseline to even out machine load
)

// loadSample is the CPU time that a saturated server used for a number of operations.
type loadSample struct {
	usage
	ops int64
}

// microsPerOp divides cpu by the number of operations.
func (s *loadSample) microsPerOp(cpu time.Duration) float64 {
	return 1000 * millis(cpu) / float64(s.ops)
}

func (s *loadSample) perSecond() float64 { return float64(s.ops) / s.elapsed.Seconds() }

// saturate warms up the server, runs op for sampleDuration and adds the usage to s.
func (s *loadSample) saturate(b *testing.B, srv *server, op func(worker int) error) {
	b.Helper()
	runWorkers(b, warmUpDuration, op)
	stop := srv.measure(b)
	s.ops += runWorkers(b, sampleDuration, op)
	u := stop()
	s.usage = usage{s.cpu + u.cpu, s.postgresCPU + u.postgresCPU, s.elapsed + u.elapsed}
}

// runWorkers calls op in a loop from each worker for d, lets the last calls finish
// and returns the number of calls.
func runWorkers(b *testing.B, d time.Duration, op func(worker int) error) int64 {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), d)
	defer cancel()
	var completed atomic.Int64
	var wg sync.WaitGroup
	errs := make([]error, workers)
	for i := range workers {
		wg.Go(func() {
			for ; ctx.Err() == nil; completed.Add(1) {
				if errs[i] = op(i); errs[i] != nil {
					cancel()
				}
			}
		})
	}
	wg.Wait()
	check(b, cmp.Or(errs...))
	return completed.Load()
}
