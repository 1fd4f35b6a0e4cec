package bench

import (
	"bytes"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

const (
	maxPageBytes = 300_000
	// listTarget is the highest acceptable ratio of the response time with the largest
	// fleet to the response time with the smallest.
	listTarget = 2
)

type page struct {
	name, path string
	want       string  // text that the response must contain
	target     float64 // see listTarget; 0 for no target
	summary    bool    // the page summarizes the fleet, so it may be slower after a change
}

func (p page) metric() string {
	return strings.NewReplacer(": ", "-", " ", "-").Replace(strings.ToLower(p.name))
}

var pages = []page{
	{nodeListPage, api.ListNodes.Path, "node-", listTarget, true},
	{statusPage, api.GetStatus.Path, `"online"`, listTarget, true},
	{"Console: nodes", "/nodes", "node-", 0, false},
	{"Console: node search", "/nodes?q=NODE-0", "node-0", 0, true}, // one match, so it scans all nodes
	{"Console: apps", "/apps", "/apps/web", 0, true},
	{"Console: commands", "/commands", "node-", 0, false},
	{"Console: events", "/events", "<tr id=", 0, false},
	{"Console: overview", "/", "/apps/web", 0, true},
}

// lists measures the median response time of API and console pages while the
// fleet sends heartbeats. It fails if a page has 300 KB or more.
func (m *fleetBenchmark) lists() {
	m.ensureDeployed()
	browser := m.signIn()
	defer m.measure(m.b)() // saves the server's profiles if profiling is enabled
	median := func(p page, samples int, before func()) float64 {
		var durations []time.Duration
		for range samples {
			before()
			time.Sleep(10 * time.Millisecond)
			elapsed, size := m.get(browser, p)
			if size >= maxPageBytes {
				m.b.Fatalf("GET %s returned %d bytes, want fewer than %d", p.path, size, maxPageBytes)
			}
			durations = append(durations, elapsed)
		}
		return percentile(durations, 50)
	}
	for _, p := range pages {
		metric := p.metric()
		m.add(m.smallest, result{
			name: p.name, unit: "ms", metric: metric + "-ms", target: p.target, value: median(p, 41, func() {}),
		})
		if p.summary {
			m.add(m.smallest, result{
				name: p.name + afterChangeSuffix, unit: "ms", metric: metric + "-changed-ms", target: p.target,
				value: median(p, 15, func() {
					_, err := m.createJoinToken() // adds a pending node
					m.check(err)
				}),
			})
		}
	}
	m.listsDuringRollout(browser)
	elapsed, size := m.get(browser, page{path: api.GetMetrics.Path, want: "beckon_"})
	m.add(m.smallest,
		result{name: "Prometheus scrape", unit: "ms", metric: "scrape-ms", value: millis(elapsed)},
		result{name: "Prometheus scrape size", unit: "KB", metric: "scrape-KB", value: float64(size) / 1000})
}

// listsDuringRollout measures the pages that summarize the fleet while a rollout
// keeps the server busy, so the times include waiting for the CPU.
func (m *fleetBenchmark) listsDuringRollout(browser *http.Client) {
	durations := map[page][]time.Duration{}
	m.deployAndPoll(noHealthWait, 0, func() {
		for _, p := range pages {
			if p.summary {
				time.Sleep(10 * time.Millisecond)
				elapsed, _ := m.get(browser, p)
				durations[p] = append(durations[p], elapsed)
			}
		}
	})
	for _, p := range pages {
		if len(durations[p]) > 0 {
			m.add(m.smallest, result{
				name: p.name + ", during a rollout", unit: "ms", metric: p.metric() + "-rollout-ms",
				target: p.target, value: percentile(durations[p], 50),
			})
		}
	}
}

// signIn returns a client that is signed in to the console.
func (f *fleet) signIn() *http.Client {
	jar, err := cookiejar.New(nil)
	f.check(err)
	browser := &http.Client{Jar: jar}
	token := strings.TrimPrefix(f.operator.Header.Get("Authorization"), "Bearer ")
	resp, err := browser.PostForm(f.operator.Base+"/sign-in", url.Values{"token": {token}})
	f.check(err)
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK || len(jar.Cookies(resp.Request.URL)) == 0 {
		f.b.Fatalf("sign in: %s, want 200 OK and a cookie", resp.Status)
	}
	return browser
}

// get returns the response time and the uncompressed size of a page.
func (f *fleet) get(browser *http.Client, p page) (elapsed time.Duration, size int) {
	req, err := http.NewRequestWithContext(f.ctx, http.MethodGet, f.operator.Base+p.path, nil)
	f.check(err)
	c := browser
	if strings.HasPrefix(p.path, "/api/") || p.path == api.GetMetrics.Path {
		c, req.Header = f.operator.HTTP, f.operator.Header.Clone()
	}
	start := time.Now()
	resp, err := c.Do(req)
	f.check(err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	elapsed = time.Since(start)
	f.check(err)
	if resp.StatusCode != http.StatusOK || !bytes.Contains(body, []byte(p.want)) {
		f.b.Fatalf("GET %s = %s, want a response that contains %q:\n%.2000s", p.path, resp.Status, p.want, body)
	}
	return elapsed, len(body)
}
