package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	urfave "github.com/urfave/cli/v2"
)

const metricsDescription = `Shows the latest, average and highest value in the time range. The TREND column is a
sparkline scaled from zero to the highest value, with a dot where there is no data. JSON
output has every value. Samples are stored for a day, and hourly averages for 30 days.`

func nodeMetricsCommand() *urfave.Command {
	return metricsCommand("Show a node's CPU, memory and disk usage over time", "NODE", api.GetNodeMetrics,
		func(_ *invocation, name string, r api.MetricsRange) api.NodeMetricsRequest {
			return api.NodeMetricsRequest{Node: name, MetricsRange: r}
		})
}

func appMetricsCommand() *urfave.Command {
	c := metricsCommand("Show the CPU and memory usage of an app's instances over time", "APP", api.GetAppMetrics,
		func(inv *invocation, name string, r api.MetricsRange) api.AppMetricsRequest {
			return api.AppMetricsRequest{
				App: name, Node: inv.String("node"), Service: inv.String("service"), MetricsRange: r,
			}
		})
	c.Flags = append(c.Flags,
		&urfave.StringFlag{Name: "node", Usage: "Filter by `NODE`"},
		&urfave.StringFlag{Name: "service", Usage: "Filter by `SERVICE`"})
	return c
}

func appTrafficCommand() *urfave.Command {
	c := metricsCommand("Show the requests, errors and latency of an app's routes over time", "APP", api.GetAppTraffic,
		func(_ *invocation, name string, r api.MetricsRange) api.AppTrafficRequest {
			return api.AppTrafficRequest{App: name, MetricsRange: r}
		})
	c.Name = "traffic"
	c.Description += "\n\nValues cover all of the app's domains and nodes. Requests appear within two minutes."
	return c
}

func metricsCommand[Req any](
	usage, arg string, endpoint api.Endpoint[Req, api.MetricsHistory],
	request func(inv *invocation, name string, r api.MetricsRange) Req,
) *urfave.Command {
	return &urfave.Command{
		Name:        "metrics",
		Usage:       usage,
		Description: metricsDescription,
		ArgsUsage:   arg,
		Flags: []urfave.Flag{
			&urfave.StringFlag{Name: "since", Usage: "Show the last `DURATION`, up to 30d", DefaultText: "1h"},
			&urfave.StringFlag{Name: "step", Usage: "Average each value over `DURATION`", DefaultText: "automatic"},
		},
		Action: apiAction(func(ctx context.Context, inv *invocation) error {
			name, err := inv.nameArg()
			if err != nil {
				return err
			}
			r, err := metricsRange(ctx, inv)
			if err != nil {
				return err
			}
			res, err := call(ctx, inv, endpoint, request(inv, name, r))
			if err != nil {
				return err
			}
			return inv.print(res, func() error { return printMetrics(inv, res.Value) })
		}),
	}
}

func metricsRange(ctx context.Context, inv *invocation) (r api.MetricsRange, err error) {
	if r.StepS, err = inv.secondsFlag("step"); err != nil {
		return r, err
	}
	since, err := inv.durationFlag("since")
	if err != nil || since == 0 {
		return r, err
	}
	_, err = call(ctx, inv, api.Healthz, api.HealthRequest{}) // synchronizes inv.clock with the server
	r.Since = inv.clock.now().Add(-since)
	return r, err
}

func printMetrics(inv *invocation, h api.MetricsHistory) error {
	if h.Omitted > 0 {
		defer inv.infof("instances on %s are not shown; filter with --node or --service",
			pluralize(h.Omitted, "node"))
	}
	var rows [][]string
	for _, s := range h.Series {
		known := knownValues(s.Values)
		if len(known) == 0 {
			continue
		}
		var row []string
		if s.Service != "" {
			row = []string{s.Node, s.Service, fmt.Sprint(s.Replica)}
		}
		peak := slices.Max(known)
		rows = append(rows, append(row, s.Metric, formatMetric(s.Metric, known[len(known)-1]),
			formatMetric(s.Metric, average(known)), formatMetric(s.Metric, peak), sparkline(s.Values, peak)))
	}
	if len(rows) == 0 {
		inv.infof("no metrics in this time range")
		return nil
	}
	header := "METRIC | LATEST | AVERAGE | PEAK | TREND"
	if h.Series[0].Service != "" {
		header = "NODE | SERVICE | REPLICA | " + header
	}
	inv.infof("since %s, in steps of %s", inv.timestamp(&h.Start),
		formatDuration(time.Duration(h.StepS)*time.Second))
	return inv.printTable(header, rows)
}

func formatMetric(metric string, value float64) string {
	switch {
	case metric == api.MetricCPUPct:
		return fmt.Sprintf("%.1f%%", value)
	case metric == api.MetricLatency:
		return fmt.Sprintf("%.1f", value)
	case metric == api.MetricCPUCores, strings.HasSuffix(metric, "_per_s"):
		return fmt.Sprintf("%.3f", value)
	case value < 1:
		return "0 B"
	}
	return formatSize(int64(value))
}

// sparkline draws values from 0 to peak with at most 30 characters.
func sparkline(values []*float64, peak float64) string {
	bars := []rune("▁▂▃▄▅▆▇█")
	line := make([]rune, min(len(values), 30))
	for i := range line {
		switch known := knownValues(values[i*len(values)/len(line) : (i+1)*len(values)/len(line)]); {
		case len(known) == 0:
			line[i] = '·'
		case peak <= 0:
			line[i] = bars[0]
		default:
			line[i] = bars[max(0, min(int(average(known)/peak*float64(len(bars))), len(bars)-1))]
		}
	}
	return string(line)
}

func knownValues(values []*float64) (known []float64) {
	for _, v := range values {
		if v != nil {
			known = append(known, *v)
		}
	}
	return known
}

func average(values []float64) float64 {
	var sum float64
	for _, v := range values {
		sum += v
	}
	return sum / float64(len(values))
}
