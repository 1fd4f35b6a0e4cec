package bench

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
)

// Descriptions of the baselines that several benchmarks share.
const (
	noopHandlerBaseline = "no-op handler over mTLS"
	idleClientBaseline  = "client with one idle TLS connection"
)

// result is a measurement of Beckon together with its baseline.
type result struct {
	name           string
	unit           string // unit of value and baseline
	metric         string // metric name for benchstat
	value          float64
	baseline       float64
	baselineName   string
	higherIsBetter bool
}

// ratio returns how many times worse the value is than the baseline.
func (r result) ratio() float64 {
	if r.higherIsBetter {
		return r.baseline / r.value
	}
	return r.value / r.baseline
}

// resultTable collects the results of a run.
type resultTable struct{ rows []result }

// add appends rows to the table and reports them as benchmark metrics.
func (t *resultTable) add(b *testing.B, rows ...result) {
	b.Helper()
	b.ReportMetric(0, "ns/op") // suppress the default metric, which includes setup
	for _, r := range rows {
		b.ReportMetric(r.value, r.metric)
		b.ReportMetric(r.baseline, "baseline:"+r.metric)
		if r.baseline > 0 {
			b.ReportMetric(r.ratio(), "ratio:"+r.metric)
		}
	}
	t.rows = append(t.rows, rows...)
}

// print writes the table to out unless it is empty.
func (t *resultTable) print(out io.Writer) {
	if len(t.rows) == 0 {
		return
	}
	fmt.Fprintf(out, "\nMachine: %s\nCPU pinning: %s\n\n", describeMachine(), describePinning())
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "BENCHMARK\tBECKON\tBASELINE\tRATIO\tCOMPARED WITH")
	for _, r := range t.rows {
		ratio := "-"
		if r.baseline > 0 {
			ratio = strconv.FormatFloat(r.ratio(), 'f', 2, 64)
		}
		fmt.Fprintf(w, "%s\t%s %s\t%s %s\t%s\t%s\n",
			r.name, formatValue(r.value), r.unit, formatValue(r.baseline), r.unit, ratio, r.baselineName)
	}
	w.Flush()
	fmt.Fprintln(out, "\nRATIO is how many times worse Beckon is than the baseline (- if the baseline is zero).")
}

// formatValue formats x with up to two decimals, and fewer for larger values.
func formatValue(x float64) string {
	switch {
	case x >= 100:
		return strconv.FormatFloat(x, 'f', 0, 64)
	case x >= 10:
		return strconv.FormatFloat(x, 'f', 1, 64)
	}
	return strconv.FormatFloat(x, 'f', 2, 64)
}

// describeMachine returns the CPU model, platform, Go version and load average.
func describeMachine() string {
	text := fmt.Sprintf("%d CPUs", machineCPUs())
	if info, err := os.ReadFile("/proc/cpuinfo"); err == nil {
		for line := range strings.Lines(string(info)) {
			if name, model, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
				text += " (" + strings.TrimSpace(model) + ")"
				break
			}
		}
	}
	text += ", " + runtime.GOOS + "/" + runtime.GOARCH + ", " + runtime.Version()
	if load, err := os.ReadFile("/proc/loadavg"); err == nil {
		text += ", load average " + strings.Fields(string(load))[0]
	}
	return text
}

// describePinning describes which CPUs the processes ran on.
func describePinning() string {
	if cpu := os.Getenv("BENCH_CPU"); cpu != "" {
		return "server on CPU " + cpu + ", load generator on the others"
	}
	return "none"
}
