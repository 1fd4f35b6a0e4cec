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

// tally is what the agents of a fleet are answered.
type tally struct {
	mu    sync.Mutex
	began time.Time
	calls map[string][]int      // answers in each second, by path
	back  map[int]time.Duration // until the first heartbeat of each agent
}

func (y *tally) reset() {
	y.mu.Lock()
	defer y.mu.Unlock()
	y.began, y.calls, y.back = time.Now(), map[string][]int{}, map[int]time.Duration{}
}

// counted is one agent's way to the server. What cannot be dialled reaches
// nobody, and is not counted.
type counted struct {
	tally *tally
	agent int
	next  http.RoundTripper
}

func (c counted) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := c.next.RoundTrip(r)
	if err == nil {
		c.tally.count(c.agent, r.URL.Path)
	}
	return answer, err
}

func (y *tally) count(agent int, path string) {
	y.mu.Lock()
	defer y.mu.Unlock()
	after := time.Since(y.began)
	seconds := append(y.calls[path], make([]int, max(0, int(after/time.Second)+1-len(y.calls[path])))...)
	seconds[int(after/time.Second)]++
	y.calls[path] = seconds
	if _, ok := y.back[agent]; !ok && path == api.Heartbeat.Path {
		y.back[agent] = after
	}
}

// returned is how many agents have come back, when the last of them did, and
// the greatest number of answers in a second until then beside their mean.
func (y *tally) returned() (n int, last time.Duration, peak int, mean float64) {
	y.mu.Lock()
	defer y.mu.Unlock()
	for _, after := range y.back {
		last = max(last, after)
	}
	peak, mean = busiest(y.all()[:int(last/time.Second)+1])
	return len(y.back), last, peak, mean
}

// all is the answers in each second.
func (y *tally) all() (sum []int) {
	for _, seconds := range y.calls {
		sum = append(sum, make([]int, max(0, len(seconds)-len(sum)))...)
		for i, n := range seconds {
			sum[i] += n
		}
	}
	return sum
}

// String is the answers of each second, of each call.
func (y *tally) String() string {
	y.mu.Lock()
	defer y.mu.Unlock()
	return fmt.Sprint(y.calls)
}

// between is busiest from one second to another.
func (y *tally) between(from, to int) (peak int, mean float64) {
	y.mu.Lock()
	defer y.mu.Unlock()
	return busiest(y.all()[from:to])
}

// peak is the most answers to a call in a second.
func (y *tally) peak(path string) int {
	y.mu.Lock()
	defer y.mu.Unlock()
	peak, _ := busiest(y.calls[path])
	return peak
}

// busiest is the greatest of the numbers, and the mean of them.
func busiest(seconds []int) (peak int, mean float64) {
	sum := 0
	for _, n := range seconds {
		peak, sum = max(peak, n), sum+n
	}
	return peak, float64(sum) / float64(len(seconds))
}

// joinAgents joins agents whose answers are counted, some at a time.
func joinAgents(w *simcluster.Cluster, size int, y *tally) []agent.Config {
	all := make([]agent.Config, size)
	var wg sync.WaitGroup
	for first := range 8 {
		wg.Go(func() {
			for i := first; i < size; i += 8 {
				all[i], _ = w.Join("", agent.Config{})
				all[i].WrapTransport = func(next http.RoundTripper) http.RoundTripper { return counted{y, i, next} }
			}
		})
	}
	wg.Wait()
	return all
}

// startAgents runs agents, all at once.
func startAgents(w *simcluster.Cluster, all []agent.Config) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, cfg := range all {
		wg.Go(func() {
			a, err := agent.New(cfg)
			if err == nil {
				err = a.Run(ctx)
			}
			if err != nil {
				w.T.Error(err)
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

// countByTransport counts the nodes that are online, by their rung.
func countByTransport(w *simcluster.Cluster) map[string]int {
	w.T.Helper()
	rungs := map[string]int{}
	for after := ""; ; {
		page := simcluster.Must(w, api.ListNodes, api.ListNodesRequest{PageRequest: api.PageRequest{Limit: 200, After: after}})
		for _, n := range page.Items {
			if n.Presence == api.Online && n.Wake != nil {
				rungs[n.Wake.Transport]++
				if n.Wake.Reason != "" {
					w.T.Logf("%s is on %s since %s: %s", n.Name, n.Wake.Transport, n.Wake.Since, n.Wake.Reason)
				}
			}
		}
		if after = page.Next; after == "" {
			return rungs
		}
	}
}

// mostAtOnce is how many times the mean a peak may be. Of fewer agents chance makes
// more.
func mostAtOnce() float64 {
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
func TestFleetComesBack(t *testing.T) {
	t.Parallel()
	size := fleetSize()
	simcluster.Run(t, func(t *testing.T, w *simcluster.Cluster) {
		y := &tally{}
		y.reset()
		all := joinAgents(w, size, y)
		y.reset()
		defer startAgents(w, all)()
		time.Sleep(30 * time.Second)
		if rungs := countByTransport(w); rungs["stream"] != size {
			t.Fatalf("of %d agents so many are online on each rung: %v", size, rungs)
		}
		// They began at once, and do not beat at once for ever.
		if peak, mean := y.between(10, 30); float64(peak) > mostAtOnce()*mean {
			t.Errorf("begun at once, they make %d requests in one second, %.1f on average", peak, mean)
		}
		for _, away := range []time.Duration{10 * time.Second, time.Second, 2 * time.Minute} {
			if !build.Race || away > time.Second {
				expectStaggeredReconnect(w, t, size, away, y)
			}
		}
		time.Sleep(time.Minute)
		if rungs := countByTransport(w); rungs["stream"] != size {
			t.Errorf("a minute later so many are online on each rung: %v", rungs)
		}
		if got := strings.Join(w.Events(""), " "); strings.Contains(got, "node_offline") {
			t.Errorf("events: %s", got)
		}
	})
}

// expectStaggeredReconnect has the server go away for a while, and looks at the return.
func expectStaggeredReconnect(w *simcluster.Cluster, t *testing.T, size int, away time.Duration, y *tally) {
	t.Helper()
	stopping := time.Now()
	w.StopServer()
	if took := time.Since(stopping); took >= 5*time.Second {
		t.Errorf("the server took %v to stop", took)
	}
	time.Sleep(away)
	w.StartServer()
	y.reset()
	time.Sleep(30 * time.Second)
	n, last, peak, mean := y.returned()
	t.Logf("away for %v: %d back within %v, at most %d answers in a second, %.1f on average: %v", away, n, last, peak, mean, y)
	most := size / 3
	if build.Race {
		most = size / 2
	}
	for _, path := range []string{api.GetCursors.Path, api.Stream.Path} { // to wait again is what all of them want from the same moment on
		if peak := y.peak(path); peak > most {
			t.Errorf("away for %v: %d of %d agents call %s in one second", away, peak, size, path)
		}
	}
	if n < size || float64(peak) > mostAtOnce()*mean {
		t.Errorf("away for %v: %d of %d came back within %v, with %d answers in one second, %.1f on average", away, n, size, last, peak, mean)
	}
}
