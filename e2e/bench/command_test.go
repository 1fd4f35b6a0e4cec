package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// BenchmarkCommand measures commands that are queued, delivered, acked and
// completed, with each step committed before its response. Each command has an
// idempotency key and causes a notification on the node's event stream. The baseline is
// a minimal server that serves the same four requests, commits the same rows and
// computes two signatures, but has no event streams.
func BenchmarkCommand(b *testing.B) {
	forEachBackend(b, func(b *testing.B, db backend) {
		minimal, minimalNodes := startCommandBaseline(b, db, workers)
		s := startServer(b, db)
		toMinimal, toServer := make([]commandWorker, workers), make([]commandWorker, workers)
		for i, n := range s.join(b, workers) {
			token, err := callWithRetry(b.Context(), s.operator, api.CreateOperatorToken,
				api.CreateOperatorTokenRequest{Name: fmt.Sprint("worker-", i), Scope: api.ScopeDeploy})
			check(b, err)
			operator := *s.operator
			operator.Header = http.Header{"Authorization": {"Bearer " + token.Token}}
			a := newSimulatedAgent(n, s, &agentStats{}, i, workers)
			check(b, a.sendHeartbeat(b.Context()))
			check(b, a.conn.openStream(b.Context()))
			toServer[i] = commandWorker{&operator, a.conn, n.id}
			toMinimal[i] = commandWorker{minimal.operator, minimalNodes[i].connect(minimal.agentURL, true), minimalNodes[i].id}
		}
		var beckon, baseline loadSample
		for range rounds {
			baseline.saturate(b, minimal, func(i int) error { return toMinimal[i].runCommand(b.Context()) })
			beckon.saturate(b, s, func(i int) error { return toServer[i].runCommand(b.Context()) })
		}
		const baselineName = "Minimal server (same rows, 4 requests, 2 signatures)"
		results.add(b,
			result{
				name: "CPU per durable command", unit: "µs", metric: "cpu-µs/command", target: 3,
				value: beckon.microsPerOp(beckon.cpu), baseline: baseline.microsPerOp(baseline.cpu), baselineName: baselineName,
			},
			result{
				name: "Commands per second", metric: "commands/s", higherIsBetter: true,
				value: beckon.perSecond(), baseline: baseline.perSecond(), baselineName: baselineName,
			})
		if db == postgres {
			results.add(b, result{
				name: "PostgreSQL CPU per durable command", unit: "µs", metric: "postgres-cpu-µs/command",
				value: beckon.microsPerOp(beckon.postgresCPU), baseline: baseline.microsPerOp(baseline.postgresCPU),
				baselineName: baselineName,
			})
		}
	})
}

// commandWorker acts as an operator and as the agent of one node.
type commandWorker struct {
	operator *client.Client
	conn     *nodeConn
	nodeID   string
}

// runCommand sends, fetches, acks and completes a command.
func (w commandWorker) runCommand(ctx context.Context) error {
	sent, err := callWithRetry(ctx, w.operator, api.SendCommand, stopCommand(w.nodeID, 0))
	if err != nil {
		return err
	}
	queue, err := callWithRetry(ctx, w.conn.client, api.FetchCommands, api.CommandsRequest{})
	if err != nil {
		return err
	}
	if len(queue.Commands) != 1 {
		return fmt.Errorf("fetched %d commands, want 1", len(queue.Commands))
	}
	ack := api.AckRequest{ID: sent.ID, Capabilities: api.Capabilities()}
	if _, err := callWithRetry(ctx, w.conn.client, api.Ack, ack); err != nil {
		return err
	}
	_, err = callWithRetry(ctx, w.conn.client, api.PostResult, api.ResultRequest{ID: sent.ID, Result: stopResult()})
	return err
}

const missingApp = "missing"

// stopCommand returns the cheapest command: stopping an app that does not exist.
func stopCommand(nodeID string, wait api.Wait) api.SendCommandRequest {
	return api.SendCommandRequest{
		WriteOptions: writeOptions(wait), Node: nodeID, Kind: api.Stop.Name(),
		Payload: json.RawMessage(`{"app_id": "app_bench", "app": "` + missingApp + `"}`),
	}
}

// stopResult returns the result of a successful stopCommand.
func stopResult() api.Result {
	now := time.Now().UTC()
	return api.Result{
		Status: api.OutcomeSucceeded, Output: json.RawMessage(`{"deployment_ids":[]}`),
		StartedAt: &now, FinishedAt: &now, Attempt: 1,
	}
}
