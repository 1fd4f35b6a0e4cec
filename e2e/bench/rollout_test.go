package bench

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// fleetTimeout bounds the measurements on one fleet.
const fleetTimeout = 10 * time.Minute

// BenchmarkRollout measures how fleet-wide operations scale. The baseline is a
// new server with a tenth of the nodes, so the ideal ratio is 1.
//
// The main result is all the CPU time that the server uses while it replaces an
// app's revision with the default policy. Much of that goes to heartbeats, which
// could hide other costs that grow with the fleet, so a second rollout does not
// wait between batches.
func BenchmarkRollout(b *testing.B) {
	nodes := nodeCount(b, 5000)
	baselineNodes := max(nodes/10, 2)
	small, large := measureFleet(b, baselineNodes), measureFleet(b, max(nodes, 2))
	for i, r := range large {
		r.name = fmt.Sprintf("%s, %d nodes", r.name, nodes)
		r.baseline, r.baselineName = small[i].value, fmt.Sprintf("%d nodes", baselineNodes)
		results.add(b, r)
	}
}

// measureFleet deploys, updates and stops an app on a new fleet.
func measureFleet(b *testing.B, nodes int) []result {
	f := startFleet(b, nodes)
	defer f.close()

	// Write latency is measured in separate rollouts, because the fixed CPU cost of
	// the extra requests would inflate the small fleet's CPU time per node.
	noHealthWait := api.RolloutPolicy{MinHealthyS: new(0)}
	rolloutWriteMillis := f.maxWriteLatency(func() {
		f.deploy("web:1", noHealthWait)
		f.deploy("web:2", noHealthWait)
	})
	noWaitCPU, _ := f.measureCPU(func() { f.deploy("web:3", noHealthWait) })
	cpu, elapsed := f.measureCPU(func() { f.deploy("web:4", api.RolloutPolicy{}.WithDefaults()) })
	var stopCPU float64
	stopWriteMillis := f.maxWriteLatency(func() { stopCPU, _ = f.measureCPU(f.stopApp) })

	return []result{
		{name: "rollout CPU per node", unit: "ms", metric: "cpu-ms/node", value: cpu},
		{name: "rollout CPU per node without health waits", unit: "ms", metric: "no-wait-cpu-ms/node", value: noWaitCPU},
		{name: "rollout duration", unit: "s", metric: "s/rollout", value: elapsed},
		{name: "longest write during a rollout", unit: "ms", metric: "rollout-write-ms", value: rolloutWriteMillis},
		{name: "app stop CPU per node", unit: "ms", metric: "stop-cpu-ms/node", value: stopCPU},
		{name: "longest write during an app stop", unit: "ms", metric: "stop-write-ms", value: stopWriteMillis},
		{name: "largest response", unit: "KiB", metric: "response-KiB", value: float64(f.largestResponse) / 1024},
	}
}

// fleet is a server with simulated agents.
type fleet struct {
	*server
	b      *testing.B
	nodes  int
	ctx    context.Context // canceled with the first error of any agent
	cancel context.CancelCauseFunc
	agents sync.WaitGroup

	largestResponse int // size in bytes of the largest operator API response
}

// startFleet starts a server and returns once all its nodes are online.
func startFleet(b *testing.B, count int) *fleet {
	f := &fleet{server: startServer(b), b: b, nodes: count}
	ctx, cancel := context.WithTimeout(b.Context(), fleetTimeout)
	f.ctx, f.cancel = context.WithCancelCause(ctx)
	b.Cleanup(func() { cancel(); f.agents.Wait() })
	nodes, start := f.join(b, count), time.Now()
	f.check(forEachParallel(count, func(i int) error {
		a := &simulatedAgent{client: nodes[i].connect(f.agentURL, true).client}
		if err := a.heartbeat(f.ctx, 1); err != nil {
			return err
		}
		// Spread the heartbeats evenly over the interval.
		const interval = api.HeartbeatInterval
		phase := interval * time.Duration(i) / time.Duration(count)
		delay := interval - (time.Since(start)+phase)%interval
		f.agents.Go(func() { f.cancel(a.runHeartbeats(f.ctx, delay)) })
		f.agents.Go(func() { f.cancel(a.runCommands(f.ctx)) })
		return nil
	}))
	time.Sleep(api.HeartbeatInterval) // the server stores heartbeats periodically
	if status := callOperator(f, api.GetStatus, api.StatusRequest{}); status.Nodes[api.Online] != count {
		b.Fatalf("nodes = %v, want %d online", status.Nodes, count)
	}
	return f
}

func (f *fleet) close() {
	f.cancel(nil)
	f.agents.Wait()
	f.Kill()
}

// check ends the benchmark if err is not nil or an agent has failed.
func (f *fleet) check(err error) {
	f.b.Helper()
	if err := cmp.Or(context.Cause(f.ctx), err); err != nil {
		f.b.Fatalf("fleet of %d nodes: %v", f.nodes, err)
	}
}

// callOperator sends a request that must succeed and records the response's size.
func callOperator[Req, Res any](f *fleet, e api.Endpoint[Req, Res], req Req) (res Res) {
	f.b.Helper()
	body, err := client.Call(f.ctx, f.operator, api.Endpoint[Req, json.RawMessage](e), req)
	f.check(err)
	f.check(json.Unmarshal(body, &res))
	f.largestResponse = max(f.largestResponse, len(body))
	return res
}

// deploy plans a deploy and follows its rollout until every node runs the image.
func (f *fleet) deploy(image string, policy api.RolloutPolicy) {
	def := api.AppDefinition{
		SingleService: api.SingleService{Image: image},
		Placement:     api.Placement{Labels: nodeLabels},
		Rollout:       policy,
	}
	callOperator(f, api.PlanApp, api.PlanAppRequest{App: "web", AppDefinition: def})
	r := callOperator(f, api.DeployApp, api.DeployAppRequest{
		WriteOptions: api.WriteOptions{Wait: 30}, App: "web", AppDefinition: def,
	}).Rollout
	for r.State == api.RolloutRunning {
		r = callOperator(f, api.GetRollout, api.RolloutRequest{Rollout: r.ID, Wait: 5})
	}
	if r.State != api.RolloutCompleted || r.Counts[api.RolloutNodeSucceeded] != f.nodes {
		f.b.Fatalf("rollout = %+v, want it completed on %d nodes", r, f.nodes)
	}
}

// stopApp stops the app on every node at once and waits for the results.
func (f *fleet) stopApp() {
	batch := *callOperator(f, api.StopApp, api.ChangeAppRequest{
		WriteOptions: api.WriteOptions{Wait: 30}, App: "web",
	}).Batch
	for !batch.State.Terminal() {
		batch = callOperator(f, api.GetBatch, api.BatchRequest{ID: batch.ID, Wait: 5})
	}
	if batch.Commands[api.Succeeded] != f.nodes {
		f.b.Fatalf("commands = %v, want %d succeeded", batch.Commands, f.nodes)
	}
}

// measureCPU returns the server's CPU time while fn runs, and the elapsed time.
func (f *fleet) measureCPU(fn func()) (cpuMillisPerNode, seconds float64) {
	start, before := time.Now(), f.cpuTime(f.b)
	fn()
	return (f.cpuTime(f.b) - before).Seconds() * 1000 / float64(f.nodes), time.Since(start).Seconds()
}

// maxWriteLatency sends an unrelated write request every 50 ms while fn runs, and
// returns the longest response time in milliseconds.
func (f *fleet) maxWriteLatency(fn func()) (millis float64) {
	ctx, cancel := context.WithCancel(f.ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			start := time.Now()
			_, err := client.Call(f.ctx, f.operator, api.CreateOperatorToken, api.CreateOperatorTokenRequest{
				Name: fmt.Sprint("unrelated-", start.UnixMilli()), Scope: api.ScopeRead,
			})
			if err != nil {
				f.cancel(fmt.Errorf("unrelated write: %w", err))
			}
			millis = max(millis, time.Since(start).Seconds()*1000)
		}
	})
	fn()
	cancel()
	wg.Wait()
	f.check(nil)
	return millis
}
