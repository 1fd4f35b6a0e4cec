package bench

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// fleetTimeout limits the total duration of the benchmarks that run on one fleet.
const fleetTimeout = 30 * time.Minute

// fleet is a server with simulated agents.
type fleet struct {
	*server
	b      *testing.B // the innermost running benchmark
	agents []*simulatedAgent
	stats  agentStats
	ctx    context.Context // canceled with the first permanent error of any agent
	cancel context.CancelCauseFunc
	loops  sync.WaitGroup

	emptyRSS float64 // the server's RSS before the agents connected
	deployed bool
}

// startFleet returns once every node has sent a heartbeat to s and opened its
// event stream.
func startFleet(b *testing.B, s *server, nodes []node, emptyRSS float64) *fleet {
	f := &fleet{server: s, b: b, emptyRSS: emptyRSS}
	ctx, cancel := context.WithTimeout(b.Context(), fleetTimeout)
	f.ctx, f.cancel = context.WithCancelCause(ctx)
	b.Cleanup(func() { cancel(); f.disconnect() })
	for i, n := range nodes {
		f.agents = append(f.agents, newSimulatedAgent(n, s, &f.stats, i, len(nodes)))
	}
	start := time.Now()
	f.check(forEachParallel(len(nodes), func(i int) error {
		a := f.agents[i]
		if err := a.sendHeartbeat(f.ctx); err != nil {
			return err
		}
		for _, run := range []func(context.Context) error{a.runHeartbeats, a.runStream, a.runCommands} {
			f.loops.Go(func() { f.cancel(run(f.ctx)) })
		}
		return nil
	}))
	f.waitConnected(start)
	return f
}

// disconnect stops the agents and closes their connections.
func (f *fleet) disconnect() {
	f.cancel(nil)
	f.loops.Wait()
	for _, a := range f.agents {
		a.conn.close()
	}
}

// run runs fn as a sub-benchmark of the current one.
func (f *fleet) run(name string, fn func()) {
	parent := f.b
	defer func() { f.b = parent }()
	parent.Run(name, func(b *testing.B) {
		f.b = b
		fn()
	})
}

// check ends the benchmark if err is not nil or an agent has failed.
func (f *fleet) check(err error) {
	f.b.Helper()
	if err := cmp.Or(context.Cause(f.ctx), err); err != nil {
		f.b.Fatalf("fleet of %d nodes: %v", len(f.agents), err)
	}
}

// waitConnected waits until every agent has an open stream and a heartbeat that
// was accepted after since.
func (f *fleet) waitConnected(since time.Time) {
	f.b.Helper()
	f.check(wait.Until(5*time.Minute, func() error {
		f.check(nil)
		missing := 0
		for _, a := range f.agents {
			if !a.streaming.Load() || a.lastHeartbeat.Load() < since.UnixNano() {
				missing++
			}
		}
		if missing > 0 {
			return fmt.Errorf("%d nodes are not connected (last error: %v)", missing, f.lastError())
		}
		return nil
	}))
}

func (f *fleet) lastError() error {
	if err := f.stats.lastError.Load(); err != nil {
		return *err
	}
	return nil
}

// waitOnline waits until the server reports that all nodes are online.
func (f *fleet) waitOnline() {
	f.b.Helper()
	wait.For(f.b, "all nodes to be online", func() error {
		if status := callOperator(f, api.GetStatus, api.StatusRequest{}); status.Nodes[api.Online] != len(f.agents) {
			return fmt.Errorf("nodes = %v, want %d online", status.Nodes, len(f.agents))
		}
		return nil
	})
}

// countOffline returns the number of nodes that were declared offline after since.
func (f *fleet) countOffline(since time.Time) int {
	f.b.Helper()
	events := api.RawEndpoint{Method: api.ListEvents.Method, Path: api.ListEvents.Path, Params: api.ListEventsRequest{}}
	stream, err := client.Stream(f.ctx, f.operator, events, api.ListEventsRequest{Since: since}, "application/x-ndjson")
	f.check(err)
	defer stream.Close()
	offline := map[string]bool{}
	for decoder, n := json.NewDecoder(stream), 0; ; n++ {
		var e api.Event
		err := decoder.Decode(&e)
		if errors.Is(err, io.EOF) && n > 0 { // an empty list is an error: every operation causes events
			return len(offline)
		}
		f.check(err)
		if e.Kind == "node_offline" {
			offline[e.NodeID] = true
		}
	}
}

// callOperator sends a request that must succeed.
func callOperator[Req, Res any](f *fleet, e api.Endpoint[Req, Res], req Req) Res {
	f.b.Helper()
	res, err := callWithRetry(f.ctx, f.operator, e, req)
	f.check(err)
	return res
}

// ensureDeployed deploys the app unless every node already has it.
func (f *fleet) ensureDeployed() {
	if !f.deployed {
		f.waitOnline()
		f.deploy(noHealthWait)
	}
}

// noHealthWait is a rollout policy with the default batch sizes and no wait between
// batches.
var noHealthWait = api.RolloutPolicy{MinHealthyS: new(0)}

// deploy plans a new revision of the app and follows its rollout to all nodes.
func (f *fleet) deploy(policy api.RolloutPolicy) { f.deployAndPoll(policy, 5, func() {}) }

// deployAndPoll is like deploy. While the rollout runs, it alternates between
// calling fn and waiting up to the given time for the rollout to end.
func (f *fleet) deployAndPoll(policy api.RolloutPolicy, wait api.Wait, fn func()) {
	def := api.AppDefinition{
		SingleService: api.SingleService{Image: fmt.Sprint("web:", time.Now().UnixNano())},
		Placement:     api.Placement{Labels: nodeLabels},
		Rollout:       policy,
	}
	callOperator(f, api.PlanApp, api.PlanAppRequest{App: "web", AppDefinition: def})
	r := callOperator(f, api.DeployApp, api.DeployAppRequest{
		WriteOptions: writeOptions(wait), App: "web", AppDefinition: def,
	}).Rollout
	for r.State == api.RolloutRunning {
		fn()
		r = callOperator(f, api.GetRollout, api.RolloutRequest{Rollout: r.ID, Wait: wait})
	}
	if r.State != api.RolloutCompleted || r.Counts[api.RolloutNodeSucceeded] != len(f.agents) {
		f.b.Fatalf("rollout = %+v, want it completed on %d nodes", r, len(f.agents))
	}
	f.deployed = true
}

// waitForBatch waits until a batch has succeeded on every node.
func (f *fleet) waitForBatch(id string) {
	for {
		batch := callOperator(f, api.GetBatch, api.BatchRequest{ID: id, Wait: 5})
		if !batch.State.Terminal() {
			continue
		}
		if batch.Commands[api.Succeeded] != len(f.agents) {
			f.b.Fatalf("commands = %v, want %d succeeded", batch.Commands, len(f.agents))
		}
		return
	}
}

// maxWriteLatency sends a probe write (it creates an operator token) every interval
// while fn runs. It returns the highest latency, including any retries that the
// server asked for.
func (f *fleet) maxWriteLatency(interval time.Duration, fn func()) (longest time.Duration) {
	ctx, cancel := context.WithCancel(f.ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		for ok := true; ok; ok = sleep(ctx, interval) == nil {
			start := time.Now()
			_, err := callWithRetry(f.ctx, f.operator, api.CreateOperatorToken, api.CreateOperatorTokenRequest{
				WriteOptions: writeOptions(0), Name: fmt.Sprint("probe-", start.UnixNano()), Scope: api.ScopeRead,
			})
			if err != nil {
				f.cancel(fmt.Errorf("probe write: %w", err))
			}
			longest = max(longest, time.Since(start))
		}
	})
	fn()
	cancel()
	wg.Wait()
	f.check(nil)
	return longest
}
