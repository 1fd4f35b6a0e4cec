// Package metrics samples the resource usage of the node and its instances. See
// PROTOCOL.md, "Metrics".
package metrics

import (
	"context"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/app"
	"github.com/beckon-fleet/beckon/agent/internal/hostinfo"
	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
)

// usageTimeout bounds how long an unresponsive runtime can delay a sample.
const usageTimeout = 10 * time.Second

// Config holds the dependencies of a Sampler.
type Config struct {
	StateDir string        // selects the file system to measure
	Interval time.Duration // used unless the server configures one
	Node     *state.Node
	Apps     *app.Manager
	Clock    func() time.Time
}

// Sampler takes samples in the background, so that a heartbeat never waits for one.
type Sampler struct {
	cfg    Config
	meter  hostinfo.Meter
	wakeup loop.Signal

	mu        sync.Mutex
	capacity  api.HeartbeatRequest // only the machine's CPU, memory and disk sizes are set
	sample    *api.Metrics         // nil after a call to Take
	sampledAt time.Time
}

// NewSampler returns a Sampler. It fails if the machine's capacity cannot be read.
func NewSampler(cfg Config) (*Sampler, error) {
	capacity, err := hostinfo.Capacity(cfg.StateDir)
	if err != nil {
		return nil, err
	}
	return &Sampler{
		cfg: cfg, meter: hostinfo.Meter{Dir: cfg.StateDir}, wakeup: loop.NewSignal(), capacity: capacity,
	}, nil
}

// Run takes samples until ctx is done.
func (s *Sampler) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		start, interval := time.Now(), s.interval()
		s.measure(ctx, interval)
		s.wakeup.Wait(ctx, max(interval-time.Since(start), time.Second))
	}
	return nil
}

// ObserveConfig takes a sample now if the configured interval has changed.
func (s *Sampler) ObserveConfig(prev, next api.Config) {
	if next.MetricsIntervalS != prev.MetricsIntervalS {
		s.wakeup.Notify()
	}
}

func (s *Sampler) interval() time.Duration {
	return s.cfg.Node.Cached().Config.MetricsInterval(s.cfg.Interval)
}

func (s *Sampler) measure(ctx context.Context, interval time.Duration) {
	sample := &api.Metrics{IntervalS: int(interval.Seconds()), Node: s.meter.Read()}
	capacity, err := hostinfo.Capacity(s.cfg.StateDir) // disks can be resized
	ctx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	sample.Instances, sample.Omitted = s.cfg.Apps.Usage(ctx)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.sample, s.sampledAt = sample, s.cfg.Clock()
	if err == nil {
		s.capacity = capacity
	}
}

// Take returns a heartbeat containing the node's capacity and the latest sample.
// A sample is returned at most once, and not at all if it is stale, as it is
// after the machine has been suspended.
func (s *Sampler) Take() api.HeartbeatRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	req := s.capacity
	if s.cfg.Clock().Round(0).Sub(s.sampledAt).Abs() < 2*s.interval() {
		req.Metrics = s.sample
	}
	s.sample = nil
	return req
}
