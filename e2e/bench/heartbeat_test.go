package bench

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

const (
	heartbeatNodes = 32 // nodes that send heartbeats back to back
	warmUpDuration = 700 * time.Millisecond
	sampleDuration = 2 * time.Second
	rounds         = 2 // alternate Beckon and the baseline to even out machine load
)

// BenchmarkHeartbeat measures the server's CPU time per heartbeat at
// saturation. The baseline is a no-op handler.
func BenchmarkHeartbeat(b *testing.B) {
	s := startServer(b)
	baselineSrv := startBaselineServer(b, s)
	nodes := s.join(b, heartbeatNodes)
	for _, version := range []struct {
		name  string
		http2 bool
	}{{"HTTP/1.1", false}, {"HTTP/2", true}} {
		b.Run(version.name, func(b *testing.B) {
			var beckon, baseline cpuSample
			for range rounds {
				baseline.add(saturate(b, baselineSrv.process, baselineSrv.agentURL, nodes, version.http2))
				beckon.add(saturate(b, s.process, s.agentURL, nodes, version.http2))
			}
			results.add(b, result{
				name: "CPU per heartbeat, " + version.name, unit: "µs", metric: "cpu-µs/heartbeat",
				value: beckon.microsPerOp(), baseline: baseline.microsPerOp(), baselineName: noopHandlerBaseline,
			})
		})
	}
}

// cpuSample is the CPU time used for a number of operations.
type cpuSample struct {
	cpu time.Duration
	ops int64
}

func (c *cpuSample) add(other cpuSample) {
	c.cpu += other.cpu
	c.ops += other.ops
}

// microsPerOp returns the CPU time per operation in microseconds.
func (c cpuSample) microsPerOp() float64 {
	return float64(c.cpu) / float64(time.Microsecond) / float64(c.ops)
}

// saturate sends heartbeats back to back from every node. After a warm-up, it
// samples the CPU time of the server process p for sampleDuration.
func saturate(b *testing.B, p process, agentURL string, nodes []node, http2 bool) cpuSample {
	b.Helper()
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	hello, body := heartbeatBody(b, true), heartbeatBody(b, false)
	var completed atomic.Int64
	var wg sync.WaitGroup
	failed := make(chan error, len(nodes))
	for _, n := range nodes {
		wg.Go(func() {
			if err := sendHeartbeats(ctx, n, agentURL, http2, hello, body, &completed); err != nil && ctx.Err() == nil {
				failed <- err
				cancel()
			}
		})
	}
	time.Sleep(warmUpDuration)
	cpu, ops := p.cpuTime(b), completed.Load()
	time.Sleep(sampleDuration)
	c := cpuSample{p.cpuTime(b) - cpu, completed.Load() - ops}
	cancel()
	wg.Wait()
	select {
	case err := <-failed:
		b.Fatalf("send heartbeats: %v", err)
	default:
	}
	return c
}

// sendHeartbeats sends the initial heartbeat with host details (hello) once and
// then the regular heartbeat (body) repeatedly until ctx is done.
func sendHeartbeats(
	ctx context.Context, n node, agentURL string, http2 bool, hello, body []byte, completed *atomic.Int64,
) error {
	conn := n.connect(agentURL, http2)
	defer conn.close()
	if err := conn.do(ctx, http.MethodPost, api.Heartbeat.Path, hello); err != nil {
		return err
	}
	c, err := n.dialRaw(agentURL, http2, api.Heartbeat.Path, body)
	if err != nil {
		return err
	}
	defer c.close()
	for ; ctx.Err() == nil; completed.Add(1) {
		if err := c.roundTrip(); err != nil {
			return err
		}
	}
	return nil
}
