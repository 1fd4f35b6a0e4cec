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
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// requestStats is what the agents of a fleet are answered.
type requestStats struct {
	mu             sync.Mutex
	start          time.Time
	perSecond      map[string][]int      // answers in each second, by path
	firstHeartbeat map[int]time.Duration // until the first heartbeat of each agent
}

func (stats *requestStats) reset() {
	stats.mu.Lock()
	defer stats.mu.Unlock()
	stats.start, stats.perSecond, stats.firstHeartbeat = time.Now(), map[string][]int{}, map[int]time.Duration{}
}

// countingTransport is one agent's way to the server. What cannot be dialled reaches
// nobody, and is not counted.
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
	after := time.Since(stats.start)
	seconds := append(stats.perSecond[path], make([]int, max(0, int(after/time.Second)+1-len(stats.perSecond[path])))...)
	seconds[int(after/time.Second)]++
	stats.perSecond[path] = seconds
	if _, ok := stats.firstHeartbeat[agent]; !ok && path == api.Heartbeat.Path {
		stats.firstHeartbeat[agent] = after
	}
}

// reconnected is how many agents have come back, when the last of them did, and
// the greatest number of answers in a second until then beside their mean.
func (stats *requestStats) reconnected() (n int, last time.Duration, peak int, mean float64) {
	stats.mu.Lock()
	defer stats.mu.Unlock()
	for _, after := range stats.firstHeartbeat {
		last = max(last, after)
	}
	peak, mean = peakAndMean(stats.totals()[:int(last/time.Second)+1])
	return len(stats.firstHeartbeat), last, peak, mean
}

// totals is the answers in each second.
func (stats *requestStats) totals() (sum []int) {
	for _, seconds := range stats.perSecond {
		sum = append(sum, make([]int, max(0, len(seconds)-len(sum)))...)
		for i, n := range seconds {
			sum[i] += n
		}
	}
	return sum
}

// String is the answers of each second, of each call.
func (stats *requestStats) String() string {
	stats.mu.Lock()
	defer stats.mu.Unlock()
	return fmt.Sprint(stats.perSecond)
}

// window is busiest from one second to another.
func (stats *requestStats) window(from, to int) (peak int, mean float64) {
	stats.mu.Lock()
	defer stats.mu.Unlock()
	return peakAndMean(stats.totals()[from:to])
}

// peak is the most answers to a call in a second.
func (stats *requestStats) peak(path string) int {
	stats.mu.Lock()
	defer stats.mu.Unlock()
	peak, _ := peakAndMean(stats.perSecond[path])
	return peak
}

// peakAndMean is the greatest of the numbers, and the mean of them.
func peakAndMean(seconds []int) (peak int, mean float64) {
	sum := 0
	for _, n := range seconds {
		peak, sum = max(peak, n), sum+n
	}
	return peak, float64(sum) / float64(len(seconds))
}

// joinAgents joins agents whose answers are counted, some at a time.
func joinAgents(sc *simcluster.Cluster, size int, stats *requestStats) []agent.Config {
	all := make([]agent.Config, size)
	var wg sync.WaitGroup
	for worker := range 8 {
		wg.Go(func() {
			for i := worker; i < size; i += 8 {
				all[i], _ = sc.Join("", agent.Config{})
				all[i].WrapTransport = func(next http.RoundTripper) http.RoundTripper { return countingTransport{stats, i, next} }
			}
		})
	}
	wg.Wait()
	return all
}

// startAgents runs agents, all at once.
func startAgents(sc *simcluster.Cluster, all []agent.Config) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, cfg := range all {
		wg.Go(func() {
			a, err := agent.New(cfg)
			if err == nil {
				err = a.Run(ctx)
			}
			if err != nil {
				sc.T.Error(err)
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

// countByTransport counts the nodes that are online, by their rung.
func countByTransport(sc *simcluster.Cluster) map[string]int {
	sc.T.Helper()
	counts := map[string]int{}
	for after := ""; ; {
		page := simcluster.Must(sc, api.ListNodes, api.ListNodesRequest{PageRequest: api.PageRequest{Limit: 200, After: after}})
		for _, n := range page.Items {
			if n.Presence == api.Online && n.Wake != nil {
				counts[n.Wake.Transport]++
				if n.Wake.Reason != "" {
					sc.T.Logf("%s is on %s since %s: %s", n.Name, n.Wake.Transport, n.Wake.Since, n.Wake.Reason)
				}
			}
		}
		if after = page.Next; after == "" {
			return counts
		}
	}
}

// maxPeakRatio is how many times the mean a peak may be. Of fewer agents chance makes
// more.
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

// A server that stops ends 500 streams in under 5 s. When it is back, so is
// everybody within 30 s, and never three times as many at once as on average.
func TestReconnectsAreStaggered(t *testing.T) {
	t.Parallel()
	size := fleetSize()
	simcluster.Run(t, func(t *testing.T, sc *simcluster.Cluster) {
		stats := &requestStats{}
		stats.reset()
		all := joinAgents(sc, size, stats)
		stats.reset()
		defer startAgents(sc, all)()
		time.Sleep(30 * time.Second)
		if counts := countByTransport(sc); counts["stream"] != size {
			t.Fatalf("of %d agents so many are online on each rung: %v", size, counts)
		}
		// They began at once, and do not beat at once for ever.
		if peak, mean := stats.window(10, 30); float64(peak) > maxPeakRatio()*mean {
			t.Errorf("begun at once, they make %d requests in one second, %.1f on average", peak, mean)
		}
		for _, downtime := range []time.Duration{10 * time.Second, time.Second, 2 * time.Minute} {
			if !build.Race || downtime > time.Second {
				expectStaggeredReconnect(sc, t, size, downtime, stats)
			}
		}
		time.Sleep(time.Minute)
		if counts := countByTransport(sc); counts["stream"] != size {
			t.Errorf("a minute later so many are online on each rung: %v", counts)
		}
		if got := strings.Join(sc.Events(""), " "); strings.Contains(got, "node_offline") {
			t.Errorf("events: %s", got)
		}
	})
}

// expectStaggeredReconnect has the server go away for a while, and looks at the return.
func expectStaggeredReconnect(sc *simcluster.Cluster, t *testing.T, size int, downtime time.Duration, stats *requestStats) {
	t.Helper()
	start := time.Now()
	sc.StopServer()
	if elapsed := time.Since(start); elapsed >= 5*time.Second {
		t.Errorf("the server took %v to stop", elapsed)
	}
	time.Sleep(downtime)
	sc.StartServer()
	stats.reset()
	time.Sleep(30 * time.Second)
	n, last, peak, mean := stats.reconnected()
	t.Logf("away for %v: %d back within %v, at most %d answers in a second, %.1f on average: %v", downtime, n, last, peak, mean, stats)
	maxPerSecond := size / 3
	if build.Race {
		maxPerSecond = size / 2
	}
	for _, path := range []string{api.GetCursors.Path, api.Stream.Path} { // to wait again is what all of them want from the same moment on
		if peak := stats.peak(path); peak > maxPerSecond {
			t.Errorf("away for %v: %d of %d agents call %s in one second", downtime, peak, size, path)
		}
	}
	if n < size || float64(peak) > maxPeakRatio()*mean {
		t.Errorf("away for %v: %d of %d came back within %v, with %d answers in one second, %.1f on average", downtime, n, size, last, peak, mean)
	}
}
