package ingress

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/caddy"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/api"
)

// logPollInterval is short enough to see every rotation of the access log at
// 100,000 requests per second.
const logPollInterval = 500 * time.Millisecond

// TakeTraffic returns per-host counts of the requests that finished since the last
// call, and resets them. It includes only the busiest hosts; omitted is the number of
// hosts left out. hosts is nil if ingress is disabled. See PROTOCOL.md, "Metrics".
func (m *Manager) TakeTraffic() (hosts []api.HostTraffic, omitted int) {
	if !m.currentServerTable().Settings.Enabled || !m.Enabled() {
		return nil, 0
	}
	return m.traffic.take()
}

// trafficCounter sums the access log by host.
type trafficCounter struct {
	mu     sync.Mutex
	log    *caddy.Log[caddy.AccessEntry]
	hosts  map[string]api.Route // by host name; nil until the routes are known, and after close
	counts map[string]api.HostTraffic
}

func (t *trafficCounter) run(ctx context.Context) {
	for ; ctx.Err() == nil; retry.Sleep(ctx, logPollInterval) {
		t.mu.Lock()
		t.readLog()
		t.mu.Unlock()
	}
}

func (t *trafficCounter) readLog() {
	if t.hosts != nil {
		t.log.Read(t.add)
	}
}

func (t *trafficCounter) setHosts(hosts map[string]api.Route) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.hosts = hosts
}

func (t *trafficCounter) add(e caddy.AccessEntry) {
	if _, routed := t.hosts[e.Host]; !routed {
		return
	}
	c := t.counts[e.Host]
	c.Host = e.Host
	c.Requests++
	switch e.Status / 100 {
	case 2:
		c.Status2xx++
	case 3:
		c.Status3xx++
	case 4:
		c.Status4xx++
	case 5:
		c.Status5xx++
	}
	if e.Status != http.StatusSwitchingProtocols { // the lifetime of a WebSocket is not latency
		c.DurationSumMS += min(max(e.DurationS, 0), (24*time.Hour).Seconds()) * 1000
		if e.DurationS > 1 {
			c.Slow++
		}
	}
	t.counts[e.Host] = c
}

func (t *trafficCounter) take() (hosts []api.HostTraffic, omitted int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.readLog()
	hosts = slices.AppendSeq([]api.HostTraffic{}, maps.Values(t.counts))
	clear(t.counts)
	slices.SortFunc(hosts, func(a, b api.HostTraffic) int {
		return cmp.Or(cmp.Compare(b.Requests, a.Requests), cmp.Compare(a.Host, b.Host))
	})
	n := min(len(hosts), api.MaxTrafficHosts)
	return hosts[:n], len(hosts) - n
}

func (t *trafficCounter) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.hosts = nil
	t.log.Close()
}
