package bench

import (
	"context"
	"math/rand/v2"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// startIdleNodes simulates idle agents until stop is called. Each node keeps an
// event stream open and sends periodic heartbeats on the same connection.
func startIdleNodes(b *testing.B, nodes []node, agentURL string) (stop func()) {
	b.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	conns := connectAll(b, ctx, nodes, agentURL)
	body := heartbeatBody(b, false)
	var wg sync.WaitGroup
	for _, conn := range conns {
		wg.Go(func() {
			timer := time.NewTimer(rand.N(api.HeartbeatInterval))
			defer timer.Stop()
			for {
				select {
				case <-ctx.Done():
					return
				case <-timer.C:
				}
				if err := conn.do(ctx, http.MethodPost, api.Heartbeat.Path, body); err != nil && ctx.Err() == nil {
					b.Errorf("idle node: %v", err)
					return
				}
				timer.Reset(api.HeartbeatInterval)
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
		for _, conn := range conns {
			conn.close()
		}
	}
}

// connectAll connects each node, sends its first heartbeat and opens its event
// stream.
func connectAll(b *testing.B, ctx context.Context, nodes []node, agentURL string) []*nodeConn {
	b.Helper()
	conns := make([]*nodeConn, len(nodes))
	body := heartbeatBody(b, true)
	err := forEachParallel(len(nodes), func(i int) error {
		conns[i] = nodes[i].connect(agentURL, true)
		if err := conns[i].do(ctx, http.MethodPost, api.Heartbeat.Path, body); err != nil {
			return err
		}
		return conns[i].openStream(ctx)
	})
	if err != nil {
		b.Fatalf("connect %d nodes: %v", len(nodes), err)
	}
	return conns
}
