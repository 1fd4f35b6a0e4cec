package bench

import (
	"context"
	"fmt"
	"net/http"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

// heartbeatsPerNode is the number of heartbeats that an idle node sends in one
// minute.
const heartbeatsPerNode = 6

// BenchmarkMemory measures the server's memory per connected idle node. The
// baseline is a server that only keeps event streams open. Both run with
// GOGC=10, and heartbeats trigger collections, so the result reflects live
// memory rather than garbage.
func BenchmarkMemory(b *testing.B) {
	const frequentGC = "GOGC=10"
	s := startServer(b, frequentGC)
	baselineSrv := startBaselineServer(b, s, frequentGC)
	nodes := s.join(b, idleNodeCount(b))
	results.add(b, result{
		name: fmt.Sprintf("memory per idle node, %d nodes", len(nodes)), unit: "KiB", metric: "rss-KiB/node",
		value:        kibPerNode(b, s.process, nodes, s.agentURL),
		baseline:     kibPerNode(b, baselineSrv.process, nodes, baselineSrv.agentURL),
		baselineName: "minimal event stream over mTLS",
	})
}

// kibPerNode connects all nodes and returns the growth of p's resident set size
// in KiB per node.
func kibPerNode(b *testing.B, p process, nodes []node, agentURL string) float64 {
	b.Helper()
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	before := p.stableRSS(b)
	conns := connectAll(b, ctx, nodes, agentURL)
	body := heartbeatBody(b, false)
	err := forEachParallel(heartbeatsPerNode*len(conns), func(i int) error {
		return conns[i%len(conns)].do(ctx, http.MethodPost, api.Heartbeat.Path, body)
	})
	if err != nil {
		b.Fatalf("send heartbeats: %v", err)
	}
	after := p.stableRSS(b)
	cancel()
	for _, conn := range conns {
		conn.close()
	}
	return (after - before) / 1024 / float64(len(nodes))
}
