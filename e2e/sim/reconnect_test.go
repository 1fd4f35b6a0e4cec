package sim

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/build"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// requestStats records when the server responds to a fleet of agents.
type requestStats struct {
	mu             sync.Mutex
	start          time.Time
	perSecond      map[string][]int      // by URL path, the number of responses in each second since start
	firstHeartbeat map[int]time.Duration // time of the first heartbeat by agent index
}

func (stats *requestStats) reset() {
	stats.mu.Lock()
	defer stats.mu.Unlock()
	stats.start = time.Now()
	stats.perSecond = map[string][]int{}
	stats.firstHeartbeat = map[int]time.Duration{}
}

// countingTransport records one agent's requests. It ignores failed ones, which
// put no load on the server.
type countingTransport struct {
	stats *requestStats
	agent int
	next  http.RoundTripper
}

func (c countingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := c.next.RoundTrip(r)
	if err == nil {
		c.stats.count(c.agent, r.URL.Path)
	}
	return resp, err
}

func (stats *requestStats) count(agent int, path string) {
	stats.mu.Lock()
	defer stats.mu.Unlock()
	elapsed := time.Since(stats.start)
	seconds := append(stats.perSecond[path],
		make([]int, max(0, int(elapsed/time.Second)+1-len(stats.perSecond[path])))...)
	seconds[int(elapsed/time.Second)]++
	stats.perSecond[path] = seconds
	if _, ok := stats.firstHeartbeat[agent]; !ok && path == api.Heartbeat.Path {
		stats.firstHeartbeat[agent] = elapsed
	}
}

// reconnected returns how many agents have sent a heartbeat, when the last one
// did, and the peak and mean requests per second up to then.
func (stats *requestStats) reconnected() (n int, last time.Duration, peak int, mean float64) {
	stats.mu.Lock()
	defer stats.mu.Unlock()
	for _, after := range stats.firstHeartbeat {
		last = max(last, after)
	}
	peak, mean = peakAndMean(stats.totals()[:int(last/time.Second)+1])
	return len(stats.firstHeartbeat), last, peak, mean
}

// totals returns the requests per second over all paths. The caller holds mu.
func (stats *requestStats) totals() (sum []int) {
	for _, seconds := range stats.perSecond {
		sum = append(sum, make([]int, max(0, len(seconds)-len(sum)))...)
		for i, n := range seconds {
			sum[i] += n
		}
	}
	return sum
}

func (stats *requestStats) String() string {
	stats.mu.Lock()
	defer stats.mu.Unlock()
	return fmt.Sprint(stats.perSecond)
}

// window returns the peak and mean requests per second in seconds [from, to).
func (stats *requestStats) window(from, to int) (peak int, mean float64) {
	stats.mu.Lock()
	defer stats.mu.Unlock()
	return peakAndMean(stats.totals()[from:to])
}

// peak returns the highest number of requests to path in one second.
func (stats *requestStats) peak(path string) int {
	stats.mu.Lock()
	defer stats.mu.Unlock()
	peak, _ := peakAndMean(stats.perSecond[path])
	return peak
}

func peakAndMean(seconds []int) (peak int, mean float64) {
	sum := 0
	for _, n := range seconds {
		peak, sum = max(peak, n), sum+n
	}
	return peak, float64(sum) / float64(len(seconds))
}

// joinAgents joins size nodes whose requests are recorded in stats.
func joinAgents(sim *simfleet.Fleet, size int, stats *requestStats) []agent.Config {
	configs := make([]agent.Config, size)
	var wg sync.WaitGroup
	for worker := range 8 {
		wg.Go(func() {
			for i := worker; i < size; i += 8 {
				configs[i], _ = sim.Join("", agent.Config{})
				configs[i].WrapTransport = func(next http.RoundTripper) http.RoundTripper {
					return countingTransport{stats, i, next}
				}
			}
		})
	}
	wg.Wait()
	return configs
}

// startAgents starts all agents simultaneously.
func startAgents(sim *simfleet.Fleet, configs []agent.Config) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, cfg := range configs {
		wg.Go(func() {
			a, err := agent.New(cfg)
			if err == nil {
				err = a.Run(ctx)
			}
			if err != nil {
				sim.T.Error(err)
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

// countByTransport counts the online nodes by how they are notified of new work.
func countByTransport(sim *simfleet.Fleet) map[string]int {
	sim.T.Helper()
	counts := map[string]int{}
	for after := ""; ; {
		page := simfleet.Must(sim, api.ListNodes, api.ListNodesRequest{
			PageRequest: api.PageRequest{Limit: 200, After: after},
		})
		for _, n := range page.Items {
			if n.Presence == api.Online && n.TransportStatus != nil {
				counts[n.TransportStatus.Transport]++
				if n.TransportStatus.Reason != "" {
					sim.T.Logf("%s has used %s since %s: %s",
						n.Name, n.TransportStatus.Transport, n.TransportStatus.Since, n.TransportStatus.Reason)
				}
			}
		}
		if after = page.Next; after == "" {
			return counts
		}
	}
}

// maxPeakRatio returns the highest allowed ratio of peak to mean request rate.
// The smaller fleet used with the race detector has a higher variance.
func maxPeakRatio() float64 {
	if build.Race {
		return 4
	}
	return 3
}

func fleetSize() int {
	if build.Race {
		return 100
	}
	return 500
}

// The server closes 500 streams in under 5s at shutdown. After a restart, all
// agents reconnect within 30s without a thundering herd.
func TestReconnectsAreStaggered(t *testing.T) {
	testenv.SkipUnlessFull(t)
	t.Parallel()
	size := fleetSize()
	simfleet.Run(t, func(t *testing.T, sim *simfleet.Fleet) {
		stats := &requestStats{}
		stats.reset()
		configs := joinAgents(sim, size, stats)
		stats.reset()
		defer startAgents(sim, configs)()
		time.Sleep(30 * time.Second)
		if counts := countByTransport(sim); counts["stream"] != size {
			t.Fatalf("want %d nodes on the stream transport, got %v", size, counts)
		}
		// Agents that start together must not stay in lockstep.
		if peak, mean := stats.window(10, 30); float64(peak) > maxPeakRatio()*mean {
			t.Errorf("request peak after startup is too high: %d/s, mean %.1f/s", peak, mean)
		}
		for _, downtime := range []time.Duration{10 * time.Second, time.Second, 2 * time.Minute} {
			if !build.Race || downtime > time.Second {
				expectStaggeredReconnect(t, sim, size, downtime, stats)
			}
		}
		time.Sleep(time.Minute)
		if counts := countByTransport(sim); counts["stream"] != size {
			t.Errorf("nodes by transport = %v, want all on the stream", counts)
		}
		if got := strings.Join(sim.Events(""), " "); strings.Contains(got, "node_offline") {
			t.Errorf("events = %s, want no node_offline", got)
		}
	})
}

// expectStaggeredReconnect restarts the server after downtime and checks the
// request rate as the agents reconnect.
func expectStaggeredReconnect(
	t *testing.T, sim *simfleet.Fleet, size int, downtime time.Duration, stats *requestStats,
) {
	t.Helper()
	start := time.Now()
	sim.StopServer()
	if elapsed := time.Since(start); elapsed >= 5*time.Second {
		t.Errorf("shutdown took %v, want under 5s", elapsed)
	}
	time.Sleep(downtime)
	sim.StartServer()
	stats.reset()
	time.Sleep(30 * time.Second)
	n, last, peak, mean := stats.reconnected()
	t.Logf("downtime %v: %d agents reconnected within %v, peak %d/s, mean %.1f/s: %v",
		downtime, n, last, peak, mean, stats)
	maxPerSecond := size / 3
	if build.Race {
		maxPerSecond = size / 2
	}
	// All agents lose these long-lived requests at the same instant.
	for _, path := range []string{api.GetCursors.Path, api.Stream.Path} {
		if peak := stats.peak(path); peak > maxPerSecond {
			t.Errorf("downtime %v: %d of %d agents requested %s in the same second", downtime, peak, size, path)
		}
	}
	if n < size || float64(peak) > maxPeakRatio()*mean {
		t.Errorf("downtime %v: %d of %d agents reconnected within %v, peak %d/s, mean %.1f/s",
			downtime, n, size, last, peak, mean)
	}
}
