package bench

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"
)

const idleClientBaseline = "Client with one idle TLS connection"

// Names of the results that the charts show.
const (
	idleCPU           = "CPU of an idle fleet with metrics history"
	idleMemory        = "Server memory"
	nodeListPage      = "Node list page"
	statusPage        = "Status"
	afterChangeSuffix = ", after a change"
)

// result is a measurement of Beckon, usually with a baseline.
type result struct {
	name           string
	unit           string // unit of value and baseline
	metric         string // metric name for benchstat
	nodes          int    // size of the fleet, if it varies
	value          float64
	baseline       float64
	baselineName   string // empty if there is no baseline
	higherIsBetter bool
	target         float64 // highest acceptable record.Ratio, or 0 for no target
}

// record is a result as it is printed and stored.
type record struct {
	Benchmark    string  `json:"benchmark"` // such as Fleet/SQLite/nodes=100/Idle
	Name         string  `json:"name"`
	Nodes        int     `json:"nodes,omitempty"`
	Unit         string  `json:"unit,omitempty"`
	Value        float64 `json:"value"`
	Baseline     float64 `json:"baseline,omitempty"`
	BaselineName string  `json:"baseline_name,omitempty"`
	Ratio        float64 `json:"ratio,omitempty"` // how many times worse than the baseline
	Target       float64 `json:"target,omitempty"`
	Date         string  `json:"date"`
	Machine      string  `json:"machine"`
}

// resultTable collects the results of a run.
type resultTable struct{ records []record }

func benchmarkName(b *testing.B) string { return strings.TrimPrefix(b.Name(), "Benchmark") }

// add appends rows to the table and reports them as benchmark metrics.
func (t *resultTable) add(b *testing.B, rows ...result) {
	b.Helper()
	b.ReportMetric(0, "ns/op") // suppress the default metric, which includes setup
	for _, r := range rows {
		rec := record{
			Benchmark: benchmarkName(b), Name: r.name, Nodes: r.nodes, Unit: r.unit, Value: r.value,
			Baseline: r.baseline, BaselineName: r.baselineName, Target: r.target,
			Date: time.Now().Format(time.DateOnly), Machine: describeMachine(),
		}
		b.ReportMetric(r.value, r.metric)
		if r.baseline > 0 && r.value > 0 {
			if rec.Ratio = r.value / r.baseline; r.higherIsBetter {
				rec.Ratio = r.baseline / r.value
			}
			b.ReportMetric(rec.Ratio, "ratio:"+r.metric)
		}
		t.records = append(t.records, rec)
	}
}

// publish prints the results, and writes the files that the settings ask for.
func (t *resultTable) publish() error {
	if len(t.records) == 0 {
		return nil
	}
	printRecords(os.Stdout, t.records)
	if config.jsonFile != "" {
		if err := writeRecords(config.jsonFile, t.records); err != nil {
			return err
		}
		fmt.Println("Wrote", config.jsonFile)
	}
	if config.updateDocs {
		if err := updateDocs("../../docs", t.records); err != nil {
			return fmt.Errorf("update docs: %w", err)
		}
		fmt.Println("Updated docs/performance.md")
	}
	return nil
}

// writeRecords writes a JSON array with one record per line.
func writeRecords(path string, records []record) error {
	var lines []string
	for _, r := range records {
		line, err := json.Marshal(r)
		if err != nil {
			return fmt.Errorf("encode %s: %w", r.Name, err)
		}
		lines = append(lines, string(line))
	}
	return os.WriteFile(path, []byte("[\n"+strings.Join(lines, ",\n")+"\n]\n"), 0o644)
}

// printRecords prints the records by benchmark, and then those with a target.
func printRecords(out io.Writer, records []record) {
	fmt.Fprintf(out, "\nMachine: %s\n", describeMachine())
	if load, err := os.ReadFile("/proc/loadavg"); err == nil {
		fmt.Fprintln(out, "Load average:", strings.Fields(string(load))[0])
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, onlyTargets := range []bool{false, true} {
		benchmark := ""
		for _, r := range records {
			if onlyTargets && r.Target == 0 {
				continue
			}
			if benchmark == "" {
				title := map[bool]string{false: "ALL RESULTS", true: "TARGETS"}[onlyTargets]
				fmt.Fprintf(w, "\n%s\tBECKON\tBASELINE\tRATIO\tTARGET\tCOMPARED WITH\n", title)
			}
			if r.Benchmark != benchmark {
				benchmark = r.Benchmark
				fmt.Fprintf(w, "%s\t\t\t\t\t\n", benchmark)
			}
			fmt.Fprintf(w, "  %s\t%s\n", r.Name, strings.Join(r.cells(), "\t"))
		}
	}
	w.Flush()
	fmt.Fprintln(out, "\nRATIO is how many times worse Beckon is than the baseline.")
}

// cells formats the value, baseline, ratio, target and name of the baseline.
func (r record) cells() []string {
	cells := []string{r.withUnit(r.Value), "", "", "", r.BaselineName}
	if r.BaselineName != "" {
		cells[1] = r.withUnit(r.Baseline)
	}
	if r.Ratio > 0 {
		cells[2] = strconv.FormatFloat(r.Ratio, 'f', 2, 64)
	}
	if r.Target > 0 {
		cells[3] = fmt.Sprint(r.Target, ", missed")
		if r.Ratio > 0 && r.Ratio <= r.Target {
			cells[3] = fmt.Sprint(r.Target, ", met")
		}
	}
	return cells
}

func (r record) withUnit(x float64) string {
	switch {
	case r.Unit == "":
		return formatCount(int(x + 0.5))
	case strings.HasPrefix(r.Unit, "%"):
		return formatValue(x) + r.Unit
	}
	return formatValue(x) + " " + r.Unit
}

// formatCount formats n with thousands separators.
func formatCount(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", formatCount(n/1000), n%1000)
}

// formatValue formats x with up to two decimals, and fewer for larger values.
func formatValue(x float64) string {
	switch {
	case x >= 100:
		return formatCount(int(x + 0.5))
	case x >= 10:
		return strconv.FormatFloat(x, 'f', 1, 64)
	}
	return strconv.FormatFloat(x, 'f', 2, 64)
}

// describeMachine returns the CPU model, platform, Go version and CPU pinning.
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
	if os.Getenv("BENCH_CPU") == "" {
		text += ", without CPU pinning"
	}
	return text
}
