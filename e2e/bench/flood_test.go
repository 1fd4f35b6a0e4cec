package bench

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

const (
	floodNodes       = 500
	floodConcurrency = 2000
	floodDuration    = 5 * time.Second
	// maxStreams is how many concurrent requests the server allows on one HTTP/2 connection.
	maxStreams = 250
)

// BenchmarkFlood measures how long other clients wait while one node or token sends
// requests as fast as it can and ignores Retry-After. It fails if a request of
// another client is shed or fails.
func BenchmarkFlood(b *testing.B) {
	b.Run(string(sqlite), func(b *testing.B) {
		s := startServer(b, sqlite)
		f := startFleet(b, s, s.join(b, floodNodes), 0)
		f.ensureDeployed()
		floods := []struct {
			benchmark, name string
			start           func() floodSender
		}{
			{"None", "No flood", func() floodSender { return nil }},
			{"Heartbeats", "Flood of heartbeats", f.floodWithHeartbeats},
			{"NodeLists", "Flood of node lists", func() floodSender { return f.floodWithToken(api.ListNodes.Path, "") }},
			{"Scrapes", "Flood of scrapes", func() floodSender { return f.floodWithToken(api.GetMetrics.Path, "") }},
			{"EventStreams", "Flood of event exports", func() floodSender {
				return f.floodWithToken(api.ListEvents.Path, "application/x-ndjson")
			}},
		}
		for _, flood := range floods {
			f.run(flood.benchmark, func() { f.measureFlood(flood.name, flood.start()) })
		}
	})
}

// floodSender sends one request for the given worker, and ignores the outcome.
type floodSender func(ctx context.Context, worker int)

func (f *fleet) floodWithHeartbeats() floodSender {
	n := f.join(f.b, 1)[0]
	conns := make([]*nodeConn, floodConcurrency/maxStreams)
	for i := range conns {
		conns[i] = n.connect(f.agentURL, true)
		f.b.Cleanup(conns[i].close)
		_, err := callWithRetry(f.ctx, conns[i].client, api.Heartbeat, api.HeartbeatRequest{
			CPUCores: 1, MemBytes: 1, DiskBytes: 1,
		})
		f.check(err)
	}
	return func(ctx context.Context, worker int) {
		c := conns[worker/maxStreams].client
		const body = `{"cpu_cores": 1, "mem_bytes": 1, "disk_bytes": 1}`
		sendAndDiscard(ctx, c.HTTP, http.MethodPost, c.Base+api.Heartbeat.Path, c.Header, body)
	}
}

func (f *fleet) floodWithToken(path, accept string) floodSender {
	token := callOperator(f, api.CreateOperatorToken, api.CreateOperatorTokenRequest{
		Name: "flood-" + strings.ReplaceAll(path, "/", "-"), Scope: api.ScopeRead,
	})
	header := http.Header{"Authorization": {"Bearer " + token.Token}, "Accept": {accept}}
	c := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: floodConcurrency}}
	f.b.Cleanup(c.CloseIdleConnections)
	return func(ctx context.Context, _ int) {
		sendAndDiscard(ctx, c, http.MethodGet, f.operator.Base+path, header, "")
	}
}

func sendAndDiscard(ctx context.Context, c *http.Client, method, url string, header http.Header, body string) {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		panic(err)
	}
	req.Header = header.Clone()
	if resp, err := c.Do(req); err == nil {
		io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
	}
}

// measureFlood floods the server with send, if it is not nil. Meanwhile, a node
// fetches its commands and an operator writes.
func (f *fleet) measureFlood(name string, send floodSender) {
	shed, failed := f.stats.shed.Load(), f.stats.failed.Load()
	ctx, cancel := context.WithTimeout(f.ctx, floodDuration)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	stop := f.measure(f.b)
	for worker := 0; send != nil && worker < floodConcurrency; worker++ {
		wg.Go(func() {
			for ctx.Err() == nil {
				send(ctx, worker)
			}
		})
	}
	var fetches []time.Duration
	longestWrite := f.maxWriteLatency(100*time.Millisecond, func() {
		for sleep(ctx, 50*time.Millisecond) == nil {
			start := time.Now()
			_, err := call(f.ctx, f.agents[0], api.FetchCommands, api.CommandsRequest{})
			f.check(err)
			fetches = append(fetches, time.Since(start))
		}
	})
	u := stop()
	results.add(f.b,
		result{name: name + ": server CPU", unit: "% of a core", metric: "cpu-%", value: u.percent(u.cpu)},
		result{name: name + ": another node's request (median)", unit: "ms", metric: "p50-ms", value: percentile(fetches, 50)},
		result{name: name + ": another node's request (longest)", unit: "ms", metric: "max-ms", value: percentile(fetches, 100)},
		result{name: name + ": highest probe write latency", unit: "ms", metric: "write-ms", value: millis(longestWrite)})
	if shed, failed = f.stats.shed.Load()-shed, f.stats.failed.Load()-failed; shed+failed > 0 {
		f.b.Errorf("%d requests of other nodes were shed and %d failed, want none (last error: %v)",
			shed, failed, f.lastError())
	}
}
