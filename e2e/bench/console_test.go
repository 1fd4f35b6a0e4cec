package bench

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

const (
	consoleBaselineNodes = 50
	maxPageBytes         = 300_000
	timePerPage          = 5 * time.Second
)

type consolePage struct {
	path, metric string
	want         string // text that the rendered page must contain
	cached       bool   // uses a cached summary of the fleet
}

var consolePages = []consolePage{
	{"/nodes", "nodes", "idle-1", false},
	{"/nodes?q=IDLE-0", "search", "idle-0", true}, // too few matches to fill a page, so it scans all nodes
	{"/apps", "apps", "/apps/web", true},
	{"/commands", "commands", "idle-", false},
	{"/events", "events", "idle-", false},
	{"/", "overview", "/apps/web", true},
}

// BenchmarkConsole measures the server's CPU time per console page, with an app
// on every node. The baseline is a server with 50 nodes, so the ideal ratio is 1.
// It fails if a page has 300 KB or more.
func BenchmarkConsole(b *testing.B) {
	nodes := max(nodeCount(b, 5000), 2)
	small, large := measureConsole(b, consoleBaselineNodes), measureConsole(b, nodes)
	for i, r := range large {
		r.name = fmt.Sprintf("console %s, %d nodes", r.name, nodes)
		r.baseline, r.baselineName = small[i].value, fmt.Sprintf("%d nodes", consoleBaselineNodes)
		results.add(b, r)
	}
}

func measureConsole(b *testing.B, nodes int) (rows []result) {
	f := startFleet(b, nodes)
	defer f.close()
	f.deploy("web:1", api.RolloutPolicy{MinHealthyS: new(0)})
	c := signIn(f)
	for _, page := range consolePages {
		rows = append(rows, result{
			name: page.path + " CPU", unit: "ms", metric: page.metric + "-cpu-ms", value: c.steadyStateCPUMillis(page),
		})
	}
	for _, page := range consolePages {
		if page.cached {
			rows = append(rows, result{
				name: page.path + " CPU after a change", unit: "ms", metric: page.metric + "-uncached-cpu-ms",
				value: c.uncachedCPUMillis(page),
			})
		}
	}
	return append(rows, result{
		name: "largest page", unit: "KB", metric: "page-KB", value: float64(c.largestPage) / 1000,
	})
}

// consoleClient is a signed-in browser.
type consoleClient struct {
	*fleet
	http        *http.Client
	idleLoad    float64 // cores that the server uses for heartbeats and background jobs
	largestPage int     // in bytes, uncompressed
}

func signIn(f *fleet) *consoleClient {
	jar, err := cookiejar.New(nil)
	f.check(err)
	c := &consoleClient{fleet: f, http: &http.Client{Jar: jar}}
	token := strings.TrimPrefix(f.operator.Header.Get("Authorization"), "Bearer ")
	resp, err := c.http.PostForm(f.operator.Base+"/sign-in", url.Values{"token": {token}})
	f.check(err)
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK || len(jar.Cookies(resp.Request.URL)) == 0 {
		f.b.Fatalf("sign in: %s, want 200 OK and a cookie", resp.Status)
	}
	idleMillis := c.cpuMillis(func() { time.Sleep(api.HeartbeatInterval) })
	c.idleLoad = idleMillis / 1000 / api.HeartbeatInterval.Seconds()
	return c
}

// cpuMillis returns the server's CPU time while fn runs, minus its idle load.
func (c *consoleClient) cpuMillis(fn func()) float64 {
	perNode, seconds := c.measureCPU(fn)
	return perNode*float64(c.nodes) - c.idleLoad*seconds*1000
}

// steadyStateCPUMillis returns the CPU milliseconds per request while the fleet is unchanged.
func (c *consoleClient) steadyStateCPUMillis(page consolePage) float64 {
	requests := 0
	total := c.cpuMillis(func() {
		for start := time.Now(); time.Since(start) < timePerPage; requests++ {
			c.get(page)
		}
	})
	return total / float64(requests)
}

// uncachedCPUMillis returns the CPU milliseconds of the first request after a change.
func (c *consoleClient) uncachedCPUMillis(page consolePage) float64 {
	const requests = 10
	var total float64
	for range requests {
		_, err := c.createJoinToken() // adds a pending node
		c.check(err)
		total += c.cpuMillis(func() { c.get(page) })
	}
	return total / requests
}

func (c *consoleClient) get(page consolePage) {
	resp, err := c.http.Get(c.operator.Base + page.path)
	c.check(err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	c.check(err)
	if resp.StatusCode != http.StatusOK || !bytes.Contains(body, []byte(page.want)) {
		c.b.Fatalf("GET %s = %s, want a page that contains %q:\n%s", page.path, resp.Status, page.want, body)
	}
	if len(body) >= maxPageBytes {
		c.b.Fatalf("GET %s returned %d bytes, want fewer than %d", page.path, len(body), maxPageBytes)
	}
	c.largestPage = max(c.largestPage, len(body))
}
