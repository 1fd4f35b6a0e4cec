package bench

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

const (
	heartbeatInterval   = 10 * time.Second
	heartbeatsPerSample = int64(api.MetricsInterval / heartbeatInterval)

	// These match the real agent. See PROTOCOL.md, "Limits".
	heartbeatTimeout = 12 * time.Second
	requestTimeout   = 30 * time.Second
	reconnectSpread  = 5 * time.Second
	maxBackoff       = 30 * time.Second
)

// agentStats counts the requests of all agents in a fleet.
type agentStats struct {
	heartbeats atomic.Int64 // accepted by the server
	shed       atomic.Int64 // requests rejected with Retry-After
	failed     atomic.Int64 // other requests that had to be retried
	lastError  atomic.Pointer[error]
}

// simulatedAgent makes the requests of an agent whose commands succeed at once.
// It has its own HTTP/2 connection, event stream and heartbeats, and it retries
// like a real agent.
type simulatedAgent struct {
	node
	conn   *nodeConn
	stats  *agentStats
	noop   bool          // the server is the no-op baseline, whose responses are empty
	phase  time.Duration // offset of the heartbeats within their interval
	offset int64         // staggers which heartbeats carry a metrics sample, across agents
	wakeup chan struct{} // wakes runCommands
	resume chan struct{} // ends the backoff of runStream
	mesh   simulatedMesh

	seq           int64        // number of the last heartbeat; owned by runHeartbeats
	cursor        atomic.Int64 // version of the command queue at the last fetch
	lastSeq       atomic.Int64 // sequence number of the last fetched command
	streaming     atomic.Bool
	lastHeartbeat atomic.Int64 // Unix nanoseconds

	mu           sync.Mutex
	configDigest string
	deployment   api.DeploymentReport
}

func newSimulatedAgent(n node, s *server, stats *agentStats, index, fleetSize int) *simulatedAgent {
	return &simulatedAgent{
		node: n, conn: n.connect(s.agentURL, true), stats: stats, noop: s.binary == "baselineserver",
		phase:  heartbeatInterval * time.Duration(index) / time.Duration(fleetSize),
		offset: int64(index), wakeup: make(chan struct{}, 1), resume: make(chan struct{}, 1),
		mesh: simulatedMesh{wakeup: make(chan struct{}, 1)},
	}
}

// heartbeatRequest returns the heartbeat with the given number. As with a real
// agent, every heartbeat includes a health report, and every third one also includes
// a metrics sample.
func (a *simulatedAgent) heartbeatRequest(seq int64, hello bool) api.HeartbeatRequest {
	a.mu.Lock()
	defer a.mu.Unlock()
	since := time.Date(2026, time.January, 1, 12, 0, 0, 123456789, time.UTC)
	req := api.HeartbeatRequest{
		CPUCores: 8, MemBytes: 32 << 30, DiskBytes: 512 << 30, Seq: seq, ConfigDigest: a.configDigest,
		Process:         &api.ProcessStats{RSSBytes: 24<<20 + rand.Int64N(1<<20), Goroutines: 30 + rand.IntN(4)},
		TransportStatus: &api.TransportStatus{Transport: "stream", Since: &since},
		Applied:         &api.JournalProgress{Commands: a.lastSeq.Load()},
		ClockSkewS:      new(int64(0)),
		Health: &api.Health{
			Runtimes: map[string]api.RuntimeHealth{"docker": {Available: true}, "process": {Available: true}},
			Features: []string{api.FeatureNetworkIsolation, api.FeatureTenantIsolation, api.FeatureManagedDatabases},
			State:    &api.StateHealth{Writable: true},
			Registry: &api.RegistryHealth{Configured: true, Reachable: true},
		},
	}
	if hello {
		req.Hello = &api.Hello{
			BootID: "6d0f0f38-9b0c-4a5c-8a1e-3f2d1a0b9c8d", Hostname: a.hostname,
			OS: "linux", Arch: "amd64", Kernel: "6.1.0-28-amd64", Capabilities: api.Capabilities(),
			Installation: &api.Installation{Kind: "systemd"}, Runtimes: map[string]string{"docker": "28.2.2"},
		}
	}
	if (seq+a.offset)%heartbeatsPerSample != 0 {
		return req
	}
	req.Metrics = &api.Metrics{
		IntervalS: int(api.MetricsInterval.Seconds()), Instances: []api.InstanceMetrics{},
		Node: &api.NodeMetrics{
			CPUPct: new(float64(rand.IntN(5000)) / 100), MemUsed: new(4<<30 + rand.Int64N(1<<30)),
			DiskUsed: new(100<<30 + seq<<12),
		},
	}
	if a.deployment.State == api.DeploymentRunning {
		req.Metrics.Instances = []api.InstanceMetrics{{
			DeploymentID: a.deployment.DeploymentID, Service: "web", Replica: 1, Name: "web-web-1",
			CPUCores: new(float64(rand.IntN(1000)) / 1000), MemBytes: new(100<<20 + rand.Int64N(10<<20)),
			Restarts: new(0), StartedAt: &since,
		}}
	}
	return req
}

// sendHeartbeat retries until the server accepts a heartbeat.
func (a *simulatedAgent) sendHeartbeat(ctx context.Context) error {
	hello := a.seq == 0
	for failures := 1; ; {
		a.seq++
		res, err := callOnce(ctx, a, heartbeatTimeout, api.Heartbeat, a.heartbeatRequest(a.seq, hello))
		if err != nil {
			if err := a.backOff(ctx, err, failures, nil); err != nil {
				return fmt.Errorf("send heartbeat: %w", err)
			}
			failures, hello = failures+1, true
			continue
		}
		a.stats.heartbeats.Add(1)
		switch {
		case !a.noop && time.Duration(res.NextHeartbeatS)*time.Second != heartbeatInterval:
			return fmt.Errorf("heartbeat interval = %d s, want %v", res.NextHeartbeatS, heartbeatInterval)
		case len(res.Warnings) > 0:
			return fmt.Errorf("the server ignored part of a heartbeat: %q", res.Warnings)
		case res.HelloRequested && !hello:
			hello = true
			continue
		}
		a.lastHeartbeat.Store(time.Now().UnixNano())
		if failures > 1 {
			notify(a.resume)
		}
		a.observe(res.Cursors)
		if hello && len(res.ActiveDeployments) > 0 {
			return a.report(ctx)
		}
		return nil
	}
}

// runHeartbeats sends one heartbeat per interval, a.phase after the interval starts.
func (a *simulatedAgent) runHeartbeats(ctx context.Context) error {
	for {
		elapsed := time.Duration(time.Now().UnixNano()) - a.phase
		if err := sleep(ctx, heartbeatInterval-elapsed%heartbeatInterval); err != nil {
			return err
		}
		if err := a.sendHeartbeat(ctx); err != nil {
			return err
		}
	}
}

// observe records the config digest from the server's cursors (version numbers), and
// wakes the loops that have something new to fetch.
func (a *simulatedAgent) observe(c api.Cursors) {
	a.mu.Lock()
	a.configDigest = cmp.Or(c.Config, a.configDigest)
	a.mu.Unlock()
	if c.Commands != nil && *c.Commands > a.cursor.Load() {
		notify(a.wakeup)
	}
	a.mesh.observe(c)
}

// runStream keeps the event stream open.
func (a *simulatedAgent) runStream(ctx context.Context) error {
	for failures := 1; ; {
		stream, err := client.Stream(ctx, a.conn.client, api.Stream, struct{}{}, api.Stream.ContentType)
		if err != nil {
			if err := a.backOff(ctx, err, failures, a.resume); err != nil {
				return fmt.Errorf("open stream: %w", err)
			}
			failures++
			continue
		}
		failures = 1
		a.streaming.Store(true)
		delay := rand.N(reconnectSpread)
		lines := bufio.NewScanner(stream)
		for err == nil && lines.Scan() {
			if data, ok := strings.CutPrefix(lines.Text(), "data:"); ok {
				var cursors api.Cursors
				err = json.Unmarshal([]byte(data), &cursors)
				a.observe(cursors)
			} else if lines.Text() == "event: "+api.StreamReconnect {
				delay = 0
			}
		}
		a.streaming.Store(false)
		stream.Close()
		if err != nil && lines.Err() == nil {
			return fmt.Errorf("decode event: %w", err)
		}
		if err := sleep(ctx, delay); err != nil {
			return err
		}
	}
}

// runCommands fetches and runs commands when their cursor changes, and
// periodically without a change.
func (a *simulatedAgent) runCommands(ctx context.Context) error {
	resync := time.NewTimer(rand.N(api.ResyncInterval))
	defer resync.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-resync.C:
			resync.Reset(api.ResyncInterval)
		case <-a.wakeup:
		}
		queue, err := call(ctx, a, api.FetchCommands, api.CommandsRequest{})
		if err != nil {
			return err
		}
		a.cursor.Store(queue.Cursor)
		for _, encoded := range queue.Commands {
			var item api.CommandItem
			var c api.Command
			if err := json.Unmarshal(encoded, &item); err != nil {
				return err
			}
			if err := json.Unmarshal([]byte(item.Data), &c); err != nil {
				return err
			}
			a.lastSeq.Store(item.Seq)
			if err := a.run(ctx, c); err != nil {
				return fmt.Errorf("run %s command: %w", c.Kind, err)
			}
		}
	}
}

// run acknowledges a deploy or stop command, and sends its result and the
// deployment's new state.
func (a *simulatedAgent) run(ctx context.Context, c api.Command) error {
	if _, err := call(ctx, a, api.Ack, api.AckRequest{ID: c.ID, Capabilities: api.Capabilities()}); err != nil {
		return err
	}
	var p struct {
		DeploymentID string `json:"deployment_id"`
		App          string `json:"app"`
	}
	if err := json.Unmarshal(c.Payload, &p); err != nil {
		return err
	}
	if p.App == missingApp {
		_, err := call(ctx, a, api.PostResult, api.ResultRequest{ID: c.ID, Result: stopResult()})
		return err
	}
	instances := []api.Instance{{Service: "web", Replica: 1, ID: c.ID, Runtime: "docker", State: api.InstanceStopped}}
	a.mu.Lock()
	a.deployment.State, a.deployment.Instances = api.DeploymentStopped, instances
	var output any = a.deployment
	if c.Kind == api.Deploy.Name() {
		instances[0].State = api.InstanceRunning
		a.deployment.DeploymentID, a.deployment.State = p.DeploymentID, api.DeploymentRunning
		output = api.DeployResult{Instances: instances}
	}
	a.mu.Unlock()
	encoded, err := json.Marshal(output)
	if err != nil {
		return err
	}
	res := api.Result{Status: api.OutcomeSucceeded, Attempt: 1, Output: encoded}
	if _, err := call(ctx, a, api.PostResult, api.ResultRequest{ID: c.ID, Result: res}); err != nil {
		return err
	}
	return a.report(ctx)
}

// report sends the state of the agent's deployment, if it has one.
func (a *simulatedAgent) report(ctx context.Context) error {
	a.mu.Lock()
	state := a.deployment
	a.mu.Unlock()
	if state.DeploymentID == "" {
		return nil
	}
	_, err := call(ctx, a, api.PostReport, api.Report{
		AsOf: new(time.Now().UTC()), Deployments: []api.DeploymentReport{state}, Volumes: []api.VolumeStatus{},
	})
	return err
}

// callOnce sends a request once.
func callOnce[Req, Res any](
	ctx context.Context, a *simulatedAgent, timeout time.Duration, e api.Endpoint[Req, Res], req Req,
) (Res, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	res, err := client.Call(ctx, a.conn.client, e, req)
	if other, ok := errors.AsType[*client.IntermediaryError](err); ok && a.noop && other.Status == http.StatusNoContent {
		return res, nil
	}
	return res, err
}

// call retries a request until the server accepts or permanently rejects it.
func call[Req, Res any](ctx context.Context, a *simulatedAgent, e api.Endpoint[Req, Res], req Req) (Res, error) {
	for failures := 1; ; failures++ {
		res, err := callOnce(ctx, a, requestTimeout, e, req)
		if err == nil {
			return res, nil
		}
		if err := a.backOff(ctx, err, failures, nil); err != nil {
			return res, fmt.Errorf("%s %s: %w", e.Method, e.Path, err)
		}
	}
}

// backOff counts a failed request and waits until it may be retried. It returns
// an error if the request must not be retried. A value on resume shortens the wait,
// unless the server sent Retry-After.
func (a *simulatedAgent) backOff(ctx context.Context, err error, failures int, resume <-chan struct{}) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if delay, ok := retryAfter(err); ok {
		a.stats.shed.Add(1)
		return sleep(ctx, delay)
	}
	_, notJSON := errors.AsType[*client.IntermediaryError](err)
	if apiErr, ok := errors.AsType[*api.Error](err); notJSON || ok && apiErr.Status < 500 {
		return err
	}
	a.stats.failed.Add(1)
	a.stats.lastError.Store(&err)
	limit := min(time.Second<<min(failures, 8), maxBackoff)
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(time.Second + rand.N(limit-time.Second)):
		return nil
	case <-resume:
		return sleep(ctx, rand.N(reconnectSpread))
	}
}

// retryAfter returns the delay that the server asked for, plus jitter.
func retryAfter(err error) (delay time.Duration, ok bool) {
	if apiErr, ok := errors.AsType[*api.Error](err); ok && apiErr.RetryAfter > 0 {
		return min(apiErr.RetryAfter, api.SlowRetryInterval) + rand.N(2*time.Second), true
	}
	return 0, false
}

// callWithRetry is like [client.Call], but retries if the server sends Retry-After.
func callWithRetry[Req, Res any](
	ctx context.Context, c *client.Client, e api.Endpoint[Req, Res], req Req,
) (Res, error) {
	for {
		res, err := client.Call(ctx, c, e, req)
		if delay, ok := retryAfter(err); !ok || sleep(ctx, delay) != nil {
			return res, err
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
