package history_test

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// joinIngress joins a node that has ingress enabled and the label app=APP.
func joinIngress(t *testing.T, f *servertest.Fleet, name, app string) *servertest.Agent {
	t.Helper()
	a := f.Join(t, name)
	f.UpdateNode(t, api.UpdateNodeRequest{Node: name, SetLabels: api.Labels{"app": app}})
	_, err := f.Ingress.Put(servertest.Admin(t),
		api.PutNodeIngressRequest{Node: name, IngressSettings: api.IngressSettings{Enabled: true}})
	check(t, err)
	a.Heartbeat(t, api.HeartbeatRequest{})
	return a
}

// deployRouted deploys an app with two routes on APP.test and one on www.APP.test.
func deployRouted(t *testing.T, f *servertest.Fleet, app string) {
	t.Helper()
	host := app + ".test"
	routes := []api.Route{{Host: host, Port: 80}, {Host: host, Path: "/api", Port: 81}, {Host: "www." + host, Port: 80}}
	_, err := f.Apps.Deploy(servertest.Admin(t), api.DeployAppRequest{App: app, AppDefinition: api.AppDefinition{
		Spec:      &api.AppSpec{Services: map[string]api.Service{"web": {Image: "web", Routes: routes}}},
		Placement: api.Placement{Labels: api.Labels{"app": app}},
		Rollout:   api.RolloutPolicy{Canary: new(0), MaxParallel: "100%"},
	}})
	check(t, err)
}

func trafficMetrics(n int64, hosts ...string) *api.Metrics {
	m := &api.Metrics{Traffic: []api.HostTraffic{}}
	for _, host := range hosts {
		m.Traffic = append(m.Traffic, api.HostTraffic{
			Host: host, Requests: n, Status4xx: n / 2, Status5xx: n / 4, Slow: n / 10, DurationSumMS: float64(8 * n),
		})
	}
	return m
}

// wantTraffic checks the first len(want) series of the app shop. In order, they
// are the rates of requests, 4xx responses, 5xx responses and slow requests, and
// the mean latency. Each has one value per time step, with "-" for no data.
func wantTraffic(t *testing.T, f *servertest.Fleet, r api.MetricsRange, want ...string) {
	t.Helper()
	res, err := f.Traffic.App(servertest.Operator(t, api.ScopeRead, "shop"),
		api.AppTrafficRequest{App: "shop", MetricsRange: r})
	check(t, err)
	if len(res.Deploys) != 1 || res.Deploys[0].Revision != 1 {
		t.Errorf("Deploys = %v, want only revision 1", res.Deploys)
	}
	for i, want := range want {
		if got := format(res.Series[i]); got != want {
			t.Errorf("%s = %s, want %s", res.Series[i].Metric, got, want)
		}
	}
}

func TestTrafficCountsRoutedRequestsOnce(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, b, c := joinIngress(t, f, "a", "shop"), joinIngress(t, f, "b", "shop"), joinIngress(t, f, "c", "blog")
		deployRouted(t, f, "shop")
		deployRouted(t, f, "blog")
		r, before := api.MetricsRange{Since: f.Clock.Now()}, f.Store.Stats().Updates
		send := func(from *servertest.Agent, seq int64, m *api.Metrics) {
			_, err := f.Heartbeats.Heartbeat(from.Context(t.Context()), api.HeartbeatRequest{Seq: seq, Metrics: m})
			check(t, err)
		}
		f.Clock.Advance(time.Minute)
		send(a, 1, trafficMetrics(60, "shop.test", "www.shop.test", "unknown.test"))
		send(a, 2, trafficMetrics(60, "shop.test")) // in the same second
		send(a, 2, trafficMetrics(60, "shop.test")) // duplicate
		send(b, 1, trafficMetrics(60, "shop.test"))
		send(c, 1, trafficMetrics(60, "shop.test", "blog.test")) // c does not have shop
		f.Clock.Advance(time.Minute)
		send(a, 2, trafficMetrics(60, "shop.test")) // late duplicate
		send(b, 2, trafficMetrics(0))
		f.Clock.Advance(time.Minute)
		send(b, 3, &api.Metrics{}) // not measured
		// On PostgreSQL, a node that comes back online causes a write.
		if got := f.Store.Stats().Updates - before; got != 0 && !f.Store.Bus().MultiServer() {
			t.Errorf("heartbeats caused %d writes, want 0", got)
		}
		if got := f.Count(t, `FROM app_traffic`); got != 0 {
			t.Errorf("heartbeats stored %d rows of traffic, want 0", got)
		}

		hosts, _ := f.Traffic.Totals()
		want := []string{"blog.test", "shop.test", "www.blog.test", "www.shop.test"}
		if !slices.Equal(slices.Sorted(maps.Keys(hosts)), want) || hosts["shop.test"].Requests != 180 {
			t.Errorf("Totals() = %v, want %v with 180 requests for shop.test", hosts, want)
		}
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if f.Traffic.Flush(canceled) == nil {
			t.Error("Flush() with a canceled context succeeded")
		}
		check(t, f.Traffic.Flush(t.Context()))
		check(t, f.Traffic.FlushAll(t.Context()))
		wantTraffic(t, f.Restarted(), r, "[4 0 - -]", "[2 0 - -]", "[1 0 - -]", "[0.4 0 - -]", "[8 - - -]")
	})
}

func TestSteadyTrafficHasASteadyRateUntilItExpires(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a, start := joinIngress(t, f, "a", "shop"), f.Clock.Now()
		deployRouted(t, f, "shop")
		for _, intervalS := range []int{45, 45, 150, 25, 25, 25, 25} {
			f.Clock.Advance(time.Duration(intervalS) * time.Second)
			m := trafficMetrics(int64(20*intervalS), "shop.test")
			m.IntervalS = intervalS
			check(t, f.Traffic.Record(t.Context(), a.ID, *m))
			check(t, f.Traffic.Flush(t.Context()))
		}
		wantTraffic(t, f, api.MetricsRange{Since: start, StepS: 10}, "[20 20 20 20 20 -]")
		firstHour := api.MetricsRange{Since: start, Until: start.Add(time.Hour), StepS: 3600}
		wantTraffic(t, f, firstHour, "[20]")

		check(t, f.Traffic.Record(t.Context(), a.ID, *trafficMetrics(400, "shop.test"))) // 7,200 in total
		check(t, f.Traffic.FlushAll(t.Context()))
		pruneAfter := func(d time.Duration, want int) {
			f.Clock.Advance(d)
			check(t, f.Traffic.Prune(t.Context()))
			hosts, _ := f.Traffic.Totals()
			if got := f.Count(t, `FROM app_traffic`); got != want || len(hosts) != 0 {
				t.Errorf("after %v: %d rows and %d hosts, want %d and 0", d, got, len(hosts), want)
			}
		}
		pruneAfter(2*day, 1)
		wantTraffic(t, f, firstHour, "[2]")
		pruneAfter(29*day, 0)
	})
}
