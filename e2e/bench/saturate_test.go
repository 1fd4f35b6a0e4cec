package bench

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	workers        = 64 // each has its own node and sends requests back to back
	warmUpDuration = 700 * time.Millisecond
	sampleDuration = 2 * time.Second
	rounds         = 3 // alternate Beckon and the baseline to even out machine load
)

// loadSample is what a saturated server used for a number of operations.
type loadSample struct {
	usage
	ops int64
}

// microsPerOp divides cpu by the number of operations.
func (s *loadSample) microsPerOp(cpu time.Duration) float64 {
	return 1000 * millis(cpu) / float64(s.ops)
}

func (s *loadSample) perSecond() float64 { return float64(s.ops) / s.elapsed.Seconds() }

// saturate calls op in a loop from each worker. After a warm-up, it adds
// sampleDuration of the server's work to s.
func (s *loadSample) saturate(b *testing.B, srv *server, op func(worker int) error) {
	b.Helper()
	ctx, cancel := context.WithCancel(b.Context())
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
	time.Sleep(warmUpDuration)
	stop := srv.measure(b)
	before := completed.Load()
	time.Sleep(sampleDuration)
	s.ops += completed.Load() - before
	u := stop()
	s.usage = usage{s.cpu + u.cpu, s.postgresCPU + u.postgresCPU, s.elapsed + u.elapsed}
	cancel()
	wg.Wait()
	if err := errors.Join(errs...); err != nil || s.ops == 0 {
		b.Fatalf("%s completed %d operations: %.500v", srv.binary, s.ops, err)
	}
}
