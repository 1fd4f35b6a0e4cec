package cli

import (
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestPrintAppMetrics(t *testing.T) {
	var out, info strings.Builder
	inv := &invocation{clock: new(serverClock), out: &out, info: &info}
	err := printMetrics(inv, api.MetricsHistory{StepS: 60, Omitted: 2, Series: []api.MetricSeries{{
		Metric: api.MetricCPUCores, Node: "a", App: "shop", Service: "web", Replica: 1,
		Values: []*float64{new(0.0), nil, new(2.0), new(0.25), nil},
	}}})
	const want = "NODE  SERVICE  REPLICA  METRIC     LATEST  AVERAGE  PEAK   TREND\n" +
		"a     web      1        cpu_cores  0.250   0.750    2.000  ▁·█▂·\n"
	if err != nil || out.String() != want {
		t.Errorf("printMetrics() = %v, wrote\n%swant\n%s", err, &out, want)
	}
	if !strings.Contains(info.String(), "2 nodes are not shown") {
		t.Errorf("notices = %q, want the number of omitted nodes", &info)
	}
}

func TestPrintAppTraffic(t *testing.T) {
	var out, info strings.Builder
	inv := &invocation{clock: new(serverClock), out: &out, info: &info}
	err := printMetrics(inv, api.MetricsHistory{StepS: 60, Series: []api.MetricSeries{
		{Metric: api.MetricRequests, App: "shop", Values: []*float64{new(0.5), new(0.0)}},
		{Metric: api.MetricLatency, App: "shop", Values: []*float64{new(12.34), nil}},
	}})
	const want = "METRIC          LATEST  AVERAGE  PEAK   TREND\n" +
		"requests_per_s  0.000   0.250    0.500  █▁\n" +
		"latency_ms      12.3    12.3     12.3   █·\n"
	if err != nil || out.String() != want {
		t.Errorf("printMetrics() = %v, wrote\n%swant\n%s", err, &out, want)
	}
}
