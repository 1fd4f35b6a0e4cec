package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// queueWorkers is the number of concurrent workers, each with its own node.
const queueWorkers = 64

// BenchmarkQueue measures the throughput of commands that are queued,
// delivered, acked and completed, with each step committed before its response.
// The baseline writes the same rows directly to SQLite with group commit, using
// the same schema and disk.
func BenchmarkQueue(b *testing.B) {
	s := startServer(b)
	nodes := s.join(b, queueWorkers)
	conns := make([]*nodeConn, queueWorkers)
	for i, n := range nodes {
		conns[i] = n.connect(s.agentURL, true)
		defer conns[i].close()
	}
	db := openBaselineDB(b)
	var beckon, baseline throughputSample
	for range rounds {
		baseline.add(measureThroughput(b, ownCPUTime, db.runCommand))
		beckon.add(measureThroughput(b, s.cpuTime, func(ctx context.Context, i int) error {
			return s.runCommand(ctx, nodes[i].id, conns[i])
		}))
	}
	const baselineName = "direct SQLite writes with group commit"
	results.add(b,
		result{
			name: "command throughput", unit: "/s", metric: "commands/s", higherIsBetter: true,
			value: beckon.perSecond(), baseline: baseline.perSecond(), baselineName: baselineName,
		},
		result{
			name: "CPU per command", unit: "µs", metric: "cpu-µs/command", baselineName: baselineName,
			value: beckon.microsPerOp(), baseline: baseline.microsPerOp(),
		})
}

// throughputSample adds wall-clock time to a cpuSample.
type throughputSample struct {
	cpuSample
	elapsed time.Duration
}

func (s *throughputSample) add(other throughputSample) {
	s.cpuSample.add(other.cpuSample)
	s.elapsed += other.elapsed
}

func (s throughputSample) perSecond() float64 { return float64(s.ops) / s.elapsed.Seconds() }

// measureThroughput calls runCommand in a loop from each worker. After a
// warm-up, it counts completed commands and CPU time for sampleDuration.
func measureThroughput(
	b *testing.B,
	readCPUTime func(*testing.B) time.Duration,
	runCommand func(ctx context.Context, worker int) error,
) throughputSample {
	b.Helper()
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	var completed atomic.Int64
	var wg sync.WaitGroup
	failed := make(chan error, queueWorkers)
	for i := range queueWorkers {
		wg.Go(func() {
			var err error
			for ; err == nil && ctx.Err() == nil; completed.Add(1) {
				err = runCommand(ctx, i)
			}
			if ctx.Err() == nil {
				failed <- err
				cancel()
			}
		})
	}
	time.Sleep(warmUpDuration)
	start, cpu, ops := time.Now(), readCPUTime(b), completed.Load()
	time.Sleep(sampleDuration)
	s := throughputSample{cpuSample{readCPUTime(b) - cpu, completed.Load() - ops}, time.Since(start)}
	cancel()
	wg.Wait()
	select {
	case err := <-failed:
		b.Fatalf("run command: %v", err)
	default:
	}
	return s
}

// runCommand sends a command as an operator, then fetches, acks and completes
// it as the node's agent. It skips commands left over from an earlier round.
func (s *server) runCommand(ctx context.Context, nodeID string, conn *nodeConn) error {
	req := stopCommand(nodeID)
	req.Wait = 0
	sent, err := client.Call(ctx, s.operator, api.SendCommand, req)
	if err != nil {
		return err
	}
	queue, err := client.Call(ctx, conn.client, api.FetchCommands, api.CommandsRequest{After: sent.Seq - 1})
	if err != nil {
		return err
	}
	if len(queue.Commands) != 1 {
		return fmt.Errorf("fetched %d commands, want 1", len(queue.Commands))
	}
	var item api.CommandItem
	var c api.Command
	if err := json.Unmarshal(queue.Commands[0], &item); err != nil {
		return err
	}
	if err := json.Unmarshal([]byte(item.Data), &c); err != nil {
		return err
	}
	if _, err := client.Call(ctx, conn.client, api.Ack, api.AckRequest{ID: c.ID}); err != nil {
		return err
	}
	_, err = client.Call(ctx, conn.client, api.PostResult, api.ResultRequest{ID: c.ID, Result: stopResult()})
	return err
}

// stopResult returns the result of a successful stop command.
func stopResult() api.Result {
	now := time.Now().UTC()
	return api.Result{
		Status: api.OutcomeSucceeded, Output: json.RawMessage(`{"deployment_ids":[]}`),
		StartedAt: &now, FinishedAt: &now, Attempt: 1,
	}
}
