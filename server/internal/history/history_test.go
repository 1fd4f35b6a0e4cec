package history_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const day = 24 * time.Hour

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func cpu(pct float64) api.Metrics { return api.Metrics{Node: &api.NodeMetrics{CPUPct: &pct}} }

func instance(deploymentID, service string, replica int, cores float64) api.InstanceMetrics {
	return api.InstanceMetrics{DeploymentID: deploymentID, Service: service, Replica: replica, CPUCores: &cores}
}

// deploy deploys an app with the services web and db, and returns the deployment's ID.
func deploy(t *testing.T, a *servertest.Agent, app string) string {
	t.Helper()
	res, err := a.Apps.Deploy(servertest.Admin(t), api.DeployAppRequest{App: app, AppDefinition: api.AppDefinition{
		Spec:      &api.AppSpec{Services: map[string]api.Service{"web": {Image: "web"}, "db": {Image: "db"}}},
		Placement: api.Placement{Node: a.Name},
	}})
	check(t, err)
	return res.Items[0].ID
}

// copyDeployment creates another deployment of the same revision.
func copyDeployment(t *testing.T, a *servertest.Agent, original, id string) {
	a.Exec(t, `
		INSERT INTO deployments (id, node_id, app_id, app, revision, services, state, command_id,
			created_at, updated_at)
		SELECT $2, $3, app_id, app, revision, services, 'running', '', 1, 1
		FROM deployments WHERE id = $1`, original, id, a.ID)
}

// format prints the values of a series, one per time step, with "-" for no data.
func format(s api.MetricSeries) string {
	values := make([]any, len(s.Values))
	for i, v := range s.Values {
		if values[i] = "-"; v != nil {
			values[i] = *v
		}
	}
	return fmt.Sprint(values)
}

func nodeSeries(t *testing.T, f *servertest.Fleet, r api.MetricsRange) []api.MetricSeries {
	t.Helper()
	res, err := f.History.Node(t.Context(), api.NodeMetricsRequest{Node: "a", MetricsRange: r})
	check(t, err)
	return res.Series
}

func wantCPU(t *testing.T, f *servertest.Fleet, r api.MetricsRange, want string) {
	t.Helper()
	if got := format(nodeSeries(t, f, r)[0]); got != want {
		t.Errorf("cpu_pct = %s, want %s", got, want)
	}
}

// appCPU returns each instance's CPU series as "NODE SERVICE.REPLICA [VALUES]".
func appCPU(t *testing.T, f *servertest.Fleet, req api.AppMetricsRequest) (series []string, omitted int) {
	t.Helper()
	res, err := f.History.App(t.Context(), req)
	check(t, err)
	for _, s := range res.Series {
		if s.Metric == api.MetricCPUCores {
			series = append(series, fmt.Sprintf("%s %s.%d %s", s.Node, s.Service, s.Replica, format(s)))
		}
	}
	return series, res.Omitted
}

func TestSamplesAreVisibleImmediatelyAndSurviveRestart(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, r := f.Join(t, "a"), api.MetricsRange{Since: f.Clock.Now()}
		heartbeat := func(seq int64, m api.Metrics) {
			_, err := f.Heartbeats.Heartbeat(a.Context(t.Context()), api.HeartbeatRequest{Seq: seq, Metrics: &m})
			check(t, err)
		}
		// Bring the node online first, because that causes a write on PostgreSQL.
		_, err := f.Heartbeats.Heartbeat(a.Context(t.Context()), api.HeartbeatRequest{})
		check(t, err)
		before := f.Store.Stats().Updates
		heartbeat(2, cpu(10))
		f.Clock.Advance(10 * time.Second)
		heartbeat(1, cpu(99)) // delayed
		if got := f.Store.Stats().Updates - before; got != 0 {
			t.Errorf("heartbeats caused %d writes, want 0", got)
		}
		wantCPU(t, f, r, "[10]")

		check(t, f.History.Flush(t.Context()))
		f.History.RecordAt(a.ID, f.Clock.Now(), cpu(20.5))
		f.Clock.Advance(2 * time.Minute)
		f.History.RecordAt(a.ID, f.Clock.Now(), api.Metrics{Node: &api.NodeMetrics{CPUPct: new(0.0), MemUsed: new(int64(4096))}})
		wantCPU(t, f, r, "[15.25 - 0]")

		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if f.History.Flush(canceled) == nil {
			t.Fatal("Flush() with a canceled context succeeded")
		}
		check(t, f.History.FlushAll(t.Context()))
		f = f.Restarted()
		wantCPU(t, f, r, "[15.25 - 0]")
		if got, want := format(nodeSeries(t, f, r)[1]), "[- - 4096]"; got != want {
			t.Errorf("mem_used = %s, want %s", got, want)
		}
	})
}

func TestRollupsOutliveSamples(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, start := f.Join(t, "a"), f.Clock.Now()
		r := api.MetricsRange{Since: start, Until: start.Add(2 * time.Hour), StepS: 1800}
		for _, pct := range []float64{10, 30, 50} {
			f.History.RecordAt(a.ID, f.Clock.Now(), cpu(pct))
			check(t, f.History.Flush(t.Context()))
			f.Clock.Advance(30 * time.Minute)
		}
		pruneAt := func(age time.Duration, want int) {
			t.Helper()
			f.Clock.Advance(start.Add(age).Sub(f.Clock.Now()))
			check(t, f.History.Prune(t.Context()))
			if got := f.Count(t, `FROM metric_chunks`); got != want {
				t.Errorf("%d chunks after %s, want %d", got, age, want)
			}
		}
		pruneAt(day, 3)
		wantCPU(t, f, r, "[10 30 50 -]")
		pruneAt(27*time.Hour, 1)
		wantCPU(t, f, r, "[20 50]")
		f.History.RecordAt(a.ID, f.Clock.Now(), cpu(7))
		wantCPU(t, f, api.MetricsRange{Since: start, StepS: 12 * 3600}, "[35 - 7]")
		pruneAt(30*day, 1)
		wantCPU(t, f, r, "[20 50]")
		pruneAt(31*day, 0)
		_, err := f.History.Node(t.Context(), api.NodeMetricsRequest{Node: "a", MetricsRange: r})
		servertest.WantCode(t, "expired range", err, api.Invalid)
	})
}

func TestDefaultStepHasNoFalseGaps(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a, random := f.Join(t, "a"), rand.New(rand.NewPCG(1, 1))
	for _, intervalS := range []int{10, 30, 60, 300, 3600} {
		start, sample := f.Clock.Now(), cpu(1)
		sample.IntervalS = intervalS
		for i := range 50 {
			arrival := start.Add(time.Duration(i*intervalS+random.IntN(12)) * time.Second)
			f.Clock.Advance(arrival.Sub(f.Clock.Now()))
			f.History.RecordAt(a.ID, f.Clock.Now(), sample)
		}
		check(t, f.History.Flush(t.Context()))
		s := nodeSeries(t, f, api.MetricsRange{Since: start})[0]
		if len(s.Values) < 15 || slices.Contains(s.Values[1:], nil) {
			t.Errorf("interval %d s: values = %s, want at least 15 and no gaps", intervalS, format(s))
		}
	}
	for _, since := range []time.Duration{6 * time.Hour, day, 7 * day, 1000 * day} {
		for step, limit := range map[int]int{0: 242, 1: api.MaxMetricPoints} {
			r := api.MetricsRange{Since: f.Clock.Now().Add(-since), StepS: step}
			if got := len(nodeSeries(t, f, r)[0].Values); got > limit {
				t.Errorf("%s with step %d: %d values, want at most %d", since, step, got, limit)
			}
		}
	}
}

func TestAppSeriesContinueAcrossDeploys(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "a")
		first, other := deploy(t, a, "shop"), deploy(t, a, "blog")
		second := first + "2"
		copyDeployment(t, a, first, second)
		req := api.AppMetricsRequest{App: "shop", MetricsRange: api.MetricsRange{Since: f.Clock.Now()}}
		for _, instances := range [][]api.InstanceMetrics{
			{instance(first, "web", 1, 1), instance(first, "db", 1, 0.25), instance(other, "web", 1, 9)},
			{instance(second, "web", 1, 2), instance(first, "web", 1, 1)},
			{instance(second, "web", 1, 3), instance(other, "web", 1, 9)},
		} {
			check(t, f.History.Flush(t.Context()))
			f.History.RecordAt(a.ID, f.Clock.Now(), api.Metrics{Instances: instances})
			f.Clock.Advance(time.Minute)
		}
		want := []string{"a db.1 [0.25 - - -]", "a web.1 [1 2 3 -]"}
		if got, omitted := appCPU(t, f, req); !slices.Equal(got, want) || omitted != 0 {
			t.Errorf("App() = %q, %d omitted; want %q", got, omitted, want)
		}
		req.Service = "web"
		if got, _ := appCPU(t, f, req); !slices.Equal(got, want[1:]) {
			t.Errorf("App(service web) = %q, want %q", got, want[1:])
		}
	})
}

func TestAppSeriesAreLimited(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	original := deploy(t, f.Join(t, "silent"), "shop")
	for _, name := range []string{"c", "b", "a"} {
		a, sample := f.Join(t, name), api.Metrics{}
		copyDeployment(t, a, original, name)
		for i := range 15 {
			sample.Instances = append(sample.Instances, instance(name, "web", i+1, 1))
		}
		f.History.RecordAt(a.ID, f.Clock.Now(), sample)
	}
	for node, want := range map[string][2]int{"": {api.MaxMetricInstances, 3}, "c": {15, 0}} {
		series, omitted := appCPU(t, f, api.AppMetricsRequest{App: "shop", Node: node})
		if got := [2]int{len(series), omitted}; got != want {
			t.Errorf("node %q: instances and omitted nodes = %v, want %v", node, got, want)
		}
	}
}

func TestHostileNodeCannotForgeOrFloodSeries(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a, r := f.Join(t, "a"), api.MetricsRange{Since: f.Clock.Now()}
	own, foreign := deploy(t, a, "own"), deploy(t, f.Join(t, "b"), "foreign")
	for i := range 300 {
		sample := cpu(5)
		sample.Instances = []api.InstanceMetrics{
			instance(foreign, "web", 1, 1), instance(own, fmt.Sprint("s", i), 1, 1),
			instance(fmt.Sprint("dep_", i), "web", 1, 1),
		}
		f.History.RecordAt(a.ID, f.Clock.Now(), sample)
		f.History.RecordAt(a.ID, f.Clock.Now(), cpu(100)) // too soon
		f.Clock.Advance(10 * time.Second)
	}
	// The node's series and the foreign deployment's series each receive 300 points,
	// which is 180 more than the limit of 120. Of the 600 series with made-up names,
	// 199 fit in the buffer and 401 are dropped.
	if got, want := f.History.Dropped(), int64(2*180+401); got != want {
		t.Errorf("Dropped() = %d, want %d", got, want)
	}
	check(t, f.History.Flush(t.Context()))
	for _, req := range []api.AppMetricsRequest{{App: "own"}, {App: "foreign"}, {App: "foreign", Node: "a"}} {
		if got, _ := appCPU(t, f, req); len(got) != 0 {
			t.Errorf("App(%+v) = %q, want no series", req, got)
		}
	}
	r.StepS = 3600
	wantCPU(t, f, r, "[5]")
	if n := f.Count(t, `FROM metric_chunks WHERE LENGTH(data) > 600`); n != 0 {
		t.Errorf("%d chunks are larger than the node's own series", n)
	}
}

func TestFlushStoresOldestNodeBuffersFirst(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	for _, want := range []int{100, 150} {
		for i := range 150 {
			f.History.RecordAt(fmt.Sprint("node_", i), f.Clock.Now(), cpu(1))
		}
		before := f.Store.Stats().Updates
		check(t, f.History.Flush(t.Context()))
		got := f.Count(t, `FROM metric_chunks WHERE resolution_s = 10`)
		if writes := f.Store.Stats().Updates - before; got != want || writes != 2 {
			t.Errorf("%d nodes are stored after %d more writes, want %d after 2", got, writes, want)
		}
	}
}

func TestMalformedChunkIsReplaced(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	a, r := f.Join(t, "a"), api.MetricsRange{Since: f.Clock.Now()}
	f.Exec(t, `INSERT INTO metric_chunks VALUES ($1, 10, $2, 30, $3)`, a.ID, r.Since.UnixMilli(), []byte{1, 40})
	wantCPU(t, f, r, "[-]")
	f.History.RecordAt(a.ID, f.Clock.Now(), cpu(1))
	check(t, f.History.Flush(t.Context()))
	wantCPU(t, f, r, "[1]")
}

// Run with -v to see the sizes that docs/monitoring.md quotes.
func TestStorageStopsGrowing(t *testing.T) {
	testenv.SkipUnlessFull(t)
	const nodes = 3
	for _, instances := range []int{0, 3, 10} {
		f, random := servertest.New(t, servertest.SQLite(t)), rand.New(rand.NewPCG(1, 1))
		bytes := func() *int64 { return new(1<<30 + random.Int64N(16<<20)) }
		deployments := map[string]string{}
		for i := range nodes {
			a := f.Join(t, fmt.Sprint("node-", i))
			deployments[a.ID] = deploy(t, a, fmt.Sprint("shop-", i))
		}
		run := func(duration, interval, flushEvery time.Duration) {
			for elapsed := interval; elapsed <= duration; elapsed += interval {
				for nodeID, id := range deployments {
					sample := cpu(100 * random.Float64())
					sample.Node.MemUsed, sample.Node.DiskUsed = bytes(), bytes()
					for i := range instances {
						sample.Instances = append(sample.Instances, instance(id, "web", i+1, random.Float64()))
						sample.Instances[i].MemBytes = bytes()
					}
					f.History.RecordAt(nodeID, f.Clock.Now(), sample)
				}
				if f.Clock.Advance(interval); elapsed%flushEvery == 0 {
					check(t, f.History.Flush(t.Context()))
					check(t, f.History.Prune(t.Context()))
				}
			}
		}
		empty := databaseSize(t, f)
		run(30*day, time.Hour, day) // only the hourly averages of this period remain
		run(2*day, api.MetricsInterval, 10*time.Minute)
		full := databaseSize(t, f) - empty
		run(20*day, time.Hour, day)
		run(2*day, api.MetricsInterval, 10*time.Minute)
		later := databaseSize(t, f) - empty
		t.Logf("%d instances: %d KiB per node", instances, later/nodes/1024)
		if later > full+full/10 {
			t.Errorf("%d instances: history grew from %d to %d bytes", instances, full, later)
		}
	}
}

// databaseSize returns the size of the SQLite pages that are in use.
func databaseSize(t *testing.T, f *servertest.Fleet) (bytes int) {
	check(t, f.Store.View(t.Context(), func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT (page_count - freelist_count) * page_size
			FROM pragma_page_count, pragma_freelist_count, pragma_page_size`).Scan(&bytes)
	}))
	return bytes
}
