package console

import (
	"cmp"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/console/chart"
)

const (
	defaultRange = "1h"
	maxLines     = 8 // the number of series colors in the style sheet
)

var chartRanges = []struct {
	name string
	span time.Duration
}{
	{"15m", 15 * time.Minute},
	{"1h", time.Hour},
	{"6h", 6 * time.Hour},
	{"24h", 24 * time.Hour},
	{"7d", 7 * 24 * time.Hour},
	{"30d", 30 * 24 * time.Hour},
}

// metricsRange returns the range that is selected in the range picker.
func metricsRange(r *request) api.MetricsRange {
	name, now := cmp.Or(r.FormValue("range"), defaultRange), r.console.cfg.Clock()
	for _, c := range chartRanges {
		if c.name == name {
			return api.MetricsRange{Since: now.Add(-c.span), Until: now}
		}
	}
	r.err = api.Errorf(api.Invalid, "unknown range %q (example: 24h)", name)
	return api.MetricsRange{}
}

// newChart draws up to maxLines series of one metric.
func newChart(h api.MetricsHistory, metric string, spec chart.Spec) chart.Chart {
	spec.Start, spec.Step = h.Start, time.Duration(h.StepS)*time.Second
	for _, s := range h.Series {
		if s.Metric != metric || len(spec.Series) == maxLines {
			continue
		}
		name := spec.Title
		if s.Service != "" {
			name = fmt.Sprintf("%s.%d on %s", s.Service, s.Replica, s.Node)
		}
		spec.Series = append(spec.Series, chart.Series{Name: name, Values: s.Values})
	}
	return chart.New(spec)
}

func nodeCharts(r *request, n api.Node) []chart.Chart {
	h := get(r, api.GetNodeMetrics, api.NodeMetricsRequest{Node: n.ID, MetricsRange: metricsRange(r)})
	return []chart.Chart{
		newChart(h, api.MetricCPUPct, chart.Spec{Title: "CPU", Unit: chart.Percent}),
		newChart(h, api.MetricMemUsed, chart.Spec{Title: "Memory", Unit: chart.Bytes, Capacity: float64(n.MemBytes)}),
		newChart(h, api.MetricDiskUsed, chart.Spec{Title: "Disk", Unit: chart.Bytes, Capacity: float64(n.DiskBytes)}),
	}
}

// trafficCharts draws an app's requests, errors and latency, and marks its deploys.
func trafficCharts(r *request, app string) (charts []chart.Chart) {
	h := get(r, api.GetAppTraffic, api.AppTrafficRequest{App: app, MetricsRange: metricsRange(r)})
	values := map[string][]*float64{}
	for _, s := range h.Series {
		values[s.Metric] = s.Values
	}
	var deploys []chart.Marker
	for _, d := range h.Deploys {
		deploys = append(deploys, chart.Marker{At: d.At, Label: fmt.Sprint("Deploy of revision ", d.Revision)})
	}
	line := func(name, metric string) chart.Series { return chart.Series{Name: name, Values: values[metric]} }
	add := func(title string, unit chart.Unit, series ...chart.Series) {
		charts = append(charts, chart.New(chart.Spec{
			Title: title, Unit: unit, Start: h.Start, Step: time.Duration(h.StepS) * time.Second,
			Series: series, Markers: deploys, EmptyText: "Requests appear within two minutes.",
		}))
	}
	add("Requests", chart.PerSecond, line("All", api.MetricRequests), line("Over 1 s", api.MetricSlowRequests))
	add("Errors", chart.PerSecond, line("5xx", api.MetricServerErrors), line("4xx", api.MetricClientErrors))
	add("Mean latency", chart.Milliseconds, line("Mean latency", api.MetricLatency))
	return charts
}

type appMetricsPage struct {
	appHeader
	Charts    []chart.Chart
	Truncated bool // some instances are not drawn
}

func loadAppMetrics(r *request) appMetricsPage {
	h := get(r, api.GetAppMetrics, api.AppMetricsRequest{
		App: r.PathValue("app"), Node: r.filter("node"), Service: r.FormValue("service"),
		MetricsRange: metricsRange(r),
	})
	cpu := newChart(h, api.MetricCPUCores, chart.Spec{Title: "CPU", Unit: chart.Cores})
	memory := newChart(h, api.MetricMemBytes, chart.Spec{Title: "Memory", Unit: chart.Bytes})
	return appMetricsPage{
		appHeader: loadAppHeader(r),
		Charts:    []chart.Chart{cpu, memory},
		Truncated: len(h.Series)+h.Omitted > len(cpu.Series)+len(memory.Series),
	}
}
