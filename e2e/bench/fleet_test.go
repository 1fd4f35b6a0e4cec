package bench

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// maxConnections is the number of connections that the load generator can have
// open under an open-file limit of 20,000.
const maxConnections = 19_000

// BenchmarkFleet measures a server with each of the fleet sizes. The measurements
// of each size share one fleet, whose nodes each run one app. Measurements without
// a baseline server are compared with a smaller fleet, so their ideal ratio is 1.
func BenchmarkFleet(b *testing.B) {
	forEachBackend(b, func(b *testing.B, db backend) {
		forEachSize(b, config.fleetSizes, func(b *testing.B, m *fleetBenchmark) {
			s := startServer(b, db)
			emptyRSS := s.rss(b)
			nodes := s.join(b, m.current.nodes)
			// If the server and the baseline together would exceed maxConnections,
			// measure the baseline first, by itself.
			var baseline *idleSample
			if 2*len(nodes) > maxConnections {
				b.Run("IdleBaseline", func(b *testing.B) { baseline = measureIdle(startNoopFleet(b, s, nodes))[0] })
			}
			m.fleet = startFleet(b, s, nodes, emptyRSS)
			m.run("Idle", func() { m.idle(nodes, baseline) })
			m.run("Lists", m.lists)
			m.run("Rollout", m.rollout)
			m.run("Restart", m.restart)
			m.run("Batch", m.batch)
			m.run("Stop", m.stop)
		})
	})
}

// BenchmarkGatedRollout measures a rollout with the default policy on the two
// largest fleet sizes. It waits for each batch to stay healthy, so it takes minutes
// and much of its CPU time goes to heartbeats.
func BenchmarkGatedRollout(b *testing.B) {
	b.Run(string(sqlite), func(b *testing.B) {
		forEachSize(b, config.fleetSizes[max(0, len(config.fleetSizes)-2):], func(b *testing.B, m *fleetBenchmark) {
			s := startServer(b, sqlite)
			m.fleet = startFleet(b, s, s.join(b, m.current.nodes), 0)
			m.ensureDeployed()
			// In the smaller fleet, send the writes that measure latency less often,
			// because they would inflate the CPU time per node.
			m.writeInterval = 100 * time.Millisecond * time.Duration(slices.Max(config.fleetSizes)/len(m.agents))
			m.measureOperation("Gated rollout", 1.3, time.Now(), func() {
				m.deploy(api.RolloutPolicy{}.WithDefaults())
			})
		})
	})
}

// forEachSize runs fn as a sub-benchmark for each size. fn must start the fleet.
func forEachSize(b *testing.B, sizes []int, fn func(*testing.B, *fleetBenchmark)) {
	var previous, smallest fleetResults
	for i, size := range sizes {
		b.Run(fmt.Sprint("nodes=", size), func(b *testing.B) {
			current := fleetResults{size, map[string]float64{}}
			fn(b, &fleetBenchmark{
				previous: previous, smallest: smallest, current: current,
				isLargest: i == len(sizes)-1, writeInterval: 100 * time.Millisecond,
			})
			if previous = current; smallest.values == nil {
				smallest = current
			}
		})
	}
}

// fleetResults holds the results of one fleet by their name.
type fleetResults struct {
	nodes  int
	values map[string]float64
}

type fleetBenchmark struct {
	*fleet
	current, previous, smallest fleetResults
	isLargest                   bool
	writeInterval               time.Duration // between the writes that measure latency during an operation
}

// add records results. A result that has no baseline is compared with the result of
// the same name from the smaller fleet, if there is one. Targets apply only to the
// largest fleet.
func (m *fleetBenchmark) add(smaller fleetResults, rows ...result) {
	for _, r := range rows {
		m.current.values[r.name] = r.value
		if value, ok := smaller.values[r.name]; ok && r.baselineName == "" {
			r.baseline, r.baselineName = value, formatCount(smaller.nodes)+" nodes"
		}
		if r.nodes = m.current.nodes; !m.isLargest || r.baselineName == "" {
			r.target = 0
		}
		results.add(m.b, r)
	}
}

func startNoopFleet(b *testing.B, s *server, nodes []node) *fleet {
	noop := startNoopServer(b, s)
	return startFleet(b, noop, nodes, noop.rss(b))
}

// idleSample is the cost of an idle fleet, whose agents send only their periodic
// requests.
type idleSample struct {
	usage
	rss, rssPerNode float64 // mean over the window, in bytes
}

// measureIdle measures the fleets over the same window.
func measureIdle(fleets ...*fleet) (samples []*idleSample) {
	time.Sleep(heartbeatInterval) // let the work caused by the setup finish
	var stops []func() usage
	var heartbeats []int64
	for _, f := range fleets {
		samples, heartbeats = append(samples, &idleSample{}), append(heartbeats, f.stats.heartbeats.Load())
		stops = append(stops, f.measure(f.b))
	}
	const readings = 10
	for range readings {
		time.Sleep(config.window / readings)
		for i, f := range fleets {
			samples[i].rss += f.rss(f.b) / readings
		}
	}
	for i, f := range fleets {
		s := samples[i]
		s.usage, s.rssPerNode = stops[i](), (s.rss-f.emptyRSS)/float64(len(f.agents))
		f.check(nil)
		// A server that falls behind or sheds heartbeats would appear to be cheaper.
		got, want := f.stats.heartbeats.Load()-heartbeats[i], len(f.agents)*int(config.window/heartbeatInterval)
		if float64(got) < 0.97*float64(want) {
			f.b.Fatalf("%s accepted %d heartbeats, want %d (last error: %v)", f.binary, got, want, f.lastError())
		}
	}
	return samples
}

// idle compares an idle fleet with the same nodes on a no-op server. It measures both
// at once if that stays within maxConnections, and otherwise uses baseline.
func (m *fleetBenchmark) idle(nodes []node, baseline *idleSample) {
	m.ensureDeployed()
	fleets := []*fleet{m.fleet}
	if 2*len(nodes) <= maxConnections {
		fleets = append(fleets, startNoopFleet(m.b, m.server, nodes))
	} else if baseline == nil {
		m.b.Fatal("a fleet of this size also needs IdleBaseline to be selected")
	}
	samples := measureIdle(fleets...)
	if len(samples) > 1 {
		baseline = samples[1]
	}
	s := samples[0]
	const noop, stream = "No-op server", "Bare mTLS stream"
	m.add(fleetResults{},
		result{
			name: idleCPU, unit: "% of a core", metric: "cpu-%", target: 3,
			value: s.percent(s.cpu), baseline: baseline.percent(baseline.cpu), baselineName: noop,
		},
		result{
			name: "Server memory per connected node", unit: "KiB", metric: "rss-KiB/node", target: 1.5,
			value: s.rssPerNode / 1024, baseline: baseline.rssPerNode / 1024, baselineName: stream,
		},
		result{
			name: idleMemory, unit: "MiB", metric: "rss-MiB",
			value: s.rss / (1 << 20), baseline: baseline.rss / (1 << 20), baselineName: stream,
		})
	if m.postgres.url != "" {
		m.add(fleetResults{}, result{
			name: "PostgreSQL CPU of an idle fleet", unit: "% of a core", metric: "postgres-cpu-%",
			value: s.percent(s.postgresCPU),
		})
	}
}

// percent returns cpu as a percentage of the elapsed time.
func (u usage) percent(cpu time.Duration) float64 { return 100 * cpu.Seconds() / u.elapsed.Seconds() }

// rollout replaces the app's revision on every node.
func (m *fleetBenchmark) rollout() {
	m.ensureDeployed()
	m.measureOperation("Rollout", 1.3, time.Now(), func() { m.deploy(noHealthWait) })
}

// batch sends a command to all nodes at once.
func (m *fleetBenchmark) batch() {
	m.measureOperation("Batch", 0, time.Now(), func() {
		c := stopCommand("", 0)
		m.waitForBatch(callOperator(m.fleet, api.CreateBatch, api.CreateBatchRequest{
			WriteOptions: c.WriteOptions, Labels: nodeLabels, Kind: c.Kind, Payload: c.Payload,
		}).ID)
	})
}

// stop stops the app on all nodes at once.
func (m *fleetBenchmark) stop() {
	m.ensureDeployed()
	m.deployed = false
	m.measureOperation("App stop", 0, time.Now(), func() {
		req := api.ChangeAppRequest{WriteOptions: writeOptions(0), App: "web"}
		m.waitForBatch(callOperator(m.fleet, api.StopApp, req).Batch.ID)
	})
}

// restart restarts the server, and measures the time from when it is ready until
// every node has sent a heartbeat and opened its stream.
func (m *fleetBenchmark) restart() {
	m.ensureDeployed()
	start := time.Now()
	m.shutDown(m.b)
	stopped := time.Now()
	m.start(m.b)
	m.add(m.previous, result{
		name: "Restart: time until the server is ready", unit: "s", metric: "downtime-s", value: time.Since(start).Seconds(),
	})
	m.measureOperation("Reconnect", 0, start, func() { m.waitConnected(stopped) })
}

// measureOperation measures the fleet-wide operation fn, including the heartbeats
// during it. It fails if the server declared any node offline after the time since.
func (m *fleetBenchmark) measureOperation(name string, cpuTarget float64, since time.Time, fn func()) {
	m.check(os.WriteFile("/proc/"+m.pid+"/clear_refs", []byte("5"), 0)) // resets the peak RSS
	shed, failed := m.stats.shed.Load(), m.stats.failed.Load()
	var u usage
	longestWrite := m.maxWriteLatency(m.writeInterval, func() {
		stop := m.measure(m.b)
		fn()
		u = stop()
	})
	nodes := float64(len(m.agents))
	m.add(m.previous,
		result{
			name: name + ": CPU per node", unit: "ms", metric: "cpu-ms/node", value: millis(u.cpu) / nodes, target: cpuTarget,
		},
		result{name: name + ": duration", unit: "s", metric: "s", value: u.elapsed.Seconds()},
		result{name: name + ": peak memory", unit: "MiB", metric: "peak-MiB", value: peakMiB(m.b, m.pid)},
		result{name: name + ": highest probe write latency", unit: "ms", metric: "write-ms", value: millis(longestWrite)})
	if m.postgres.url != "" {
		m.add(m.previous, result{
			name: name + ": PostgreSQL CPU per node", unit: "ms", metric: "postgres-cpu-ms/node",
			value: millis(u.postgresCPU) / nodes,
		})
	}
	shed, failed = m.stats.shed.Load()-shed, m.stats.failed.Load()-failed
	m.waitOnline()
	offline := m.countOffline(since)
	m.add(fleetResults{},
		result{name: name + ": agent requests shed", metric: "shed", value: float64(shed)},
		result{name: name + ": agent requests failed", metric: "failed", value: float64(failed)},
		result{name: name + ": nodes declared offline", metric: "offline", value: float64(offline)})
	if offline > 0 {
		m.b.Errorf("%d nodes were declared offline, want 0 (last error: %v)", offline, m.lastError())
	}
}

func millis(d time.Duration) float64 { return d.Seconds() * 1000 }
