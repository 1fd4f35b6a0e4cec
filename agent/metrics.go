package agent

import (
	"context"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/hostinfo"
	"github.com/beckon-fleet/beckon/api"
)

// longestSample bounds what an engine that hangs can keep a sample waiting.
const longestSample = 10 * time.Second

// measure takes a sample of what the node and its instances use. The next
// heartbeat takes it along, and waits for none.
func (a *Agent) measure(ctx context.Context) (time.Duration, error) {
	began := time.Now()
	a.mu.Lock()
	pace := a.memo.Config.MetricsInterval(a.cfg.Intervals.Metrics)
	a.mu.Unlock()
	sample := &api.Metrics{IntervalS: int(pace.Seconds()), Node: a.meter.Read()}
	capacity, err := hostinfo.Capacity(a.cfg.StateDir) // disks grow
	asking, cancel := context.WithTimeout(ctx, longestSample)
	defer cancel()
	sample.Instances, sample.Omitted = a.apps.Usage(asking)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.noticed.sample, a.noticed.sampledAt = sample, a.cfg.Clock()
	if err == nil {
		a.capacity = capacity
	}
	return max(pace-time.Since(began), time.Second), nil
}
