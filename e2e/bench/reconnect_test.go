package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// reconnectWindow is the period over which the nodes reconnect.
const reconnectWindow = 5 * time.Second

// BenchmarkReconnect measures heartbeat latency while all nodes reconnect to a
// restarted server. The baseline is a no-op handler.
func BenchmarkReconnect(b *testing.B) {
	s := startServer(b)
	baselineSrv := startBaselineServer(b, s)
	nodes := s.join(b, idleNodeCount(b))
	s.shutDown(b)
	s.process = startProcess(b, true, "beckon", nil, s.args...)
	s.waitReady(b)
	baseline, beckon := reconnectAll(b, nodes, baselineSrv.agentURL), reconnectAll(b, nodes, s.agentURL)
	results.add(b, result{
		name: fmt.Sprintf("heartbeat p99, %d nodes reconnecting", len(nodes)), unit: "ms", metric: "p99-ms",
		value: percentile(beckon, 99), baseline: percentile(baseline, 99), baselineName: noopHandlerBaseline,
	})
}

// reconnectAll connects each node after a random delay, sends its first
// heartbeat and opens its event stream. It returns the heartbeat latencies,
// including the TLS handshake.
func reconnectAll(b *testing.B, nodes []node, agentURL string) (durations []time.Duration) {
	b.Helper()
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	durations = make([]time.Duration, len(nodes))
	hello := heartbeatBody(b, true)
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			time.Sleep(rand.N(reconnectWindow))
			conn := n.connect(agentURL, true)
			defer conn.close()
			start := time.Now()
			err := conn.do(ctx, http.MethodPost, api.Heartbeat.Path, hello)
			durations[i] = time.Since(start)
			if err == nil {
				err = conn.openStream(ctx)
			}
			if err != nil {
				b.Errorf("reconnect: %v", err)
			}
		})
	}
	wg.Wait()
	return durations
}
