package history

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/ingress"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Traffic sums the HTTP traffic that nodes report: by app and minute for the
// history, and by host (a route's domain name) for Prometheus. It stores nothing per
// node, so storage and queries do not grow with the fleet. It is safe for concurrent use.
type Traffic struct {
	store *store.Store
	clock func() time.Time

	mu      sync.Mutex
	pending map[appMinute]TrafficCounts // not stored yet
	hosts   map[string]HostTotal
	failed  []trafficBatch // to be retried
	omitted float64        // number of times that a node left a host out of a sample
}

type appMinute struct {
	app   string
	start int64
}

// TrafficCounts is a sum of [api.HostTraffic] samples, or of fractions of them.
// Slow counts requests that took more than a second.
type TrafficCounts struct {
	Requests, Slow, DurationMS                              float64
	Status2xx, Status3xx, Status4xx, Status5xx, OtherStatus float64
}

func countsOf(t api.HostTraffic) TrafficCounts {
	return TrafficCounts{
		Requests: float64(t.Requests), Slow: float64(t.Slow), DurationMS: t.DurationSumMS,
		Status2xx: float64(t.Status2xx), Status3xx: float64(t.Status3xx),
		Status4xx: float64(t.Status4xx), Status5xx: float64(t.Status5xx), OtherStatus: float64(t.OtherStatus()),
	}
}

// plusScaled returns c + other*weight.
func (c TrafficCounts) plusScaled(other TrafficCounts, weight float64) TrafficCounts {
	c.Requests += other.Requests * weight
	c.Slow += other.Slow * weight
	c.DurationMS += other.DurationMS * weight
	c.Status2xx += other.Status2xx * weight
	c.Status3xx += other.Status3xx * weight
	c.Status4xx += other.Status4xx * weight
	c.Status5xx += other.Status5xx * weight
	c.OtherStatus += other.OtherStatus * weight
	return c
}

// HostTotal is the traffic of a host since the server started.
type HostTotal struct {
	TrafficCounts
	sampledAt int64 // latest sample from a node that routes the host
}

// NewTraffic returns a Traffic whose totals are zero.
func NewTraffic(st *store.Store, clock func() time.Time) *Traffic {
	return &Traffic{store: st, clock: clock, pending: map[appMinute]TrafficCounts{}, hosts: map[string]HostTotal{}}
}

// Record adds the traffic in a sample, without writing to the database. It ignores
// hosts that are not routed on the node, and counts zero for routed hosts that
// the sample does not list. Call it only once for each sample.
func (t *Traffic) Record(ctx context.Context, nodeID string, m api.Metrics) error {
	if m.Traffic == nil {
		return nil
	}
	var appsByHost map[string][]string
	err := t.store.View(ctx, func(tx *store.Tx) (err error) {
		appsByHost, err = ingress.AppsByHost(tx, nodeID)
		return err
	})
	if err != nil || len(appsByHost) == 0 {
		return err
	}
	byHost, byApp := map[string]TrafficCounts{}, map[string]TrafficCounts{}
	for _, h := range m.Traffic {
		byHost[h.Host] = countsOf(h)
	}

	now := t.clock().Unix()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.omitted += float64(m.TrafficOmitted)
	for host, apps := range appsByHost {
		t.hosts[host] = HostTotal{t.hosts[host].plusScaled(byHost[host], 1), now}
		for _, app := range apps {
			byApp[app] = byApp[app].plusScaled(byHost[host], 1)
		}
	}
	// Divide the sample among the minutes that it covers. Otherwise, a steady rate
	// would vary with the number of samples that arrive in each minute.
	from := now - cmp.Or(int64(m.IntervalS), int64(api.MetricsInterval.Seconds()))
	for start := roundDown(from, minute); start < now; start += minute {
		share := float64(min(start+minute, now)-max(start, from)) / float64(now-from)
		for app, counts := range byApp {
			key := appMinute{app, start}
			t.pending[key] = t.pending[key].plusScaled(counts, share)
		}
	}
	return nil
}

// Totals returns the traffic by host, and the sum of [api.Metrics.TrafficOmitted].
func (t *Traffic) Totals() (hosts map[string]HostTotal, omitted float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.hosts), t.omitted
}
