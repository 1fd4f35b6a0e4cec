package bench

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// sectionPattern matches a generated section of performance.md. Its marker has a
// layout and a regular expression that selects benchmarks by name.
var sectionPattern = regexp.MustCompile(`(?s)(<!-- bench: (\w+) (\S+) -->\n).*?(<!-- /bench -->)`)

// updateDocs merges the results of a run into performance.json in dir, and
// regenerates the sections of performance.md that have results.
func updateDocs(dir string, run []record) error {
	jsonFile, pageFile := filepath.Join(dir, "performance.json"), filepath.Join(dir, "performance.md")
	var stored []record
	data, err := os.ReadFile(jsonFile)
	if err == nil {
		err = json.Unmarshal(data, &stored)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read %s: %w", jsonFile, err)
	}
	page, err := os.ReadFile(pageFile)
	if err != nil {
		return err
	}
	records := mergeRecords(stored, run)
	files, err := renderDocs(string(page), records)
	if err != nil {
		return err
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			return err
		}
	}
	return writeRecords(jsonFile, records)
}

// mergeRecords replaces the stored records of each benchmark that ran, in place.
func mergeRecords(stored, run []record) []record {
	merged := slices.Clone(stored)
	replaced := map[string]bool{}
	for _, r := range run {
		if replaced[r.Benchmark] {
			continue
		}
		replaced[r.Benchmark] = true
		same := func(other record) bool { return other.Benchmark == r.Benchmark }
		i := slices.IndexFunc(merged, same)
		if merged = slices.DeleteFunc(merged, same); i < 0 {
			i = len(merged)
		}
		merged = slices.Insert(merged, i, filter(run, same)...)
	}
	return merged
}

func filter(records []record, include func(record) bool) []record {
	return slices.DeleteFunc(slices.Clone(records), func(r record) bool { return !include(r) })
}

// renderDocs returns the content of the updated performance.md and of its charts, keyed
// by path relative to the docs directory.
func renderDocs(page string, records []record) (files map[string]string, err error) {
	files = map[string]string{}
	files["performance.md"] = sectionPattern.ReplaceAllStringFunc(page, func(section string) string {
		m := sectionPattern.FindStringSubmatch(section)
		begin, layout, end := m[1], m[2], m[4]
		pattern, patternErr := regexp.Compile("^(" + m[3] + ")(/|$)")
		if patternErr != nil || !slices.Contains([]string{"table", "targets", "growth", "charts"}, layout) {
			err = fmt.Errorf("invalid marker %s", strings.TrimSpace(begin))
			return section
		}
		selected := filter(records, func(r record) bool {
			return pattern.MatchString(r.Benchmark) && (layout != "targets" || r.Target > 0)
		})
		switch {
		case len(selected) == 0:
			return section
		case layout == "charts":
			return begin + renderCharts(selected, files) + end
		case layout == "growth":
			return begin + growthTable(selected) + provenance(selected) + end
		}
		return begin + ratioTable(selected) + provenance(selected) + end
	})
	return files, err
}

// ratioTable has a row for each record.
func ratioTable(records []record) string {
	rows := [][]string{{"Measurement", "Beckon", "Baseline", "Ratio", "Target", "Compared with"}}
	for _, r := range records {
		name := r.Name
		if r.Nodes > 0 {
			name += " (" + formatCount(r.Nodes) + " nodes)"
		}
		rows = append(rows, append([]string{name}, r.cells()...))
	}
	if !slices.ContainsFunc(records, func(r record) bool { return r.Target > 0 }) {
		for i := range rows {
			rows[i] = slices.Delete(rows[i], 4, 5)
		}
	}
	return markdownTable(rows)
}

// growthTable has a row for each measurement and a column for each fleet size.
func growthTable(records []record) string {
	sizes := fleetSizes(records)
	rows := [][]string{{"Measurement"}}
	for _, size := range sizes {
		rows[0] = append(rows[0], formatCount(size)+" nodes")
	}
	for _, r := range records {
		i := slices.IndexFunc(rows, func(row []string) bool { return row[0] == r.Name })
		if i < 0 {
			i, rows = len(rows), append(rows, append([]string{r.Name}, make([]string, len(sizes))...))
		}
		rows[i][1+slices.Index(sizes, r.Nodes)] = r.withUnit(r.Value)
	}
	return markdownTable(rows)
}

func fleetSizes(records []record) (sizes []int) {
	for _, r := range records {
		sizes = append(sizes, r.Nodes)
	}
	slices.Sort(sizes)
	return slices.Compact(sizes)
}

func markdownTable(rows [][]string) (table string) {
	for _, row := range slices.Insert(rows, 1, slices.Repeat([]string{"---"}, len(rows[0]))) {
		table += "| " + strings.Join(row, " | ") + " |\n"
	}
	return table
}

// provenance states when and where the records were measured.
func provenance(records []record) string {
	var runs []string
	for _, r := range records {
		runs = append(runs, r.Date+" with "+r.Machine)
	}
	slices.SortFunc(runs, cmp.Compare)
	return "\nMeasured on " + strings.Join(slices.Compact(runs), ", and on ") + ".\n"
}

func TestPartialRunUpdatesOnlyItsFigures(t *testing.T) {
	dir := t.TempDir()
	const page = `Introduction.
<!-- bench: targets Command|Heartbeat -->
<!-- /bench -->
<!-- bench: table Size -->
Not measured.
<!-- /bench -->
<!-- bench: growth Fleet -->
<!-- /bench -->
<!-- bench: charts Fleet -->
<!-- /bench -->
`
	path := filepath.Join(dir, "performance.md")
	if err := errors.Join(os.WriteFile(path, []byte(page), 0o600), os.Mkdir(filepath.Join(dir, "images"), 0o700)); err != nil {
		t.Fatal(err)
	}
	runs := [][]record{{
		{Benchmark: "Command/SQLite", Name: "Command", Unit: "µs", Value: 900, Baseline: 100, Ratio: 9, Target: 3},
		{Benchmark: "Heartbeat/SQLite", Name: "Heartbeat", Unit: "µs", Value: 90, Baseline: 30, Ratio: 3, Target: 2.5},
		{Benchmark: "CommandLatency/SQLite", Name: "Latency", Value: 1, Ratio: 1, Target: 2},
		{Benchmark: "Fleet/nodes=100", Name: idleMemory, Nodes: 100, Unit: "MiB", Value: 40},
		{Benchmark: "Fleet/nodes=10000", Name: idleMemory, Nodes: 10_000, Unit: "MiB", Value: 1200},
	}, {
		{Benchmark: "Command/SQLite", Name: "Command", Unit: "µs", Value: 200, Baseline: 100, Ratio: 2, Target: 3},
	}}
	for _, run := range runs {
		for i := range run {
			run[i].Date, run[i].Machine = "2026-01-02", "2 CPUs"
		}
		if err := updateDocs(dir, run); err != nil {
			t.Fatal(err)
		}
	}
	const want = `Introduction.
<!-- bench: targets Command|Heartbeat -->
| Measurement | Beckon | Baseline | Ratio | Target | Compared with |
| --- | --- | --- | --- | --- | --- |
| Command | 200 µs |  | 2.00 | 3, met |  |
| Heartbeat | 90.0 µs |  | 3.00 | 2.5, missed |  |

Measured on 2026-01-02 with 2 CPUs.
<!-- /bench -->
<!-- bench: table Size -->
Not measured.
<!-- /bench -->
<!-- bench: growth Fleet -->
| Measurement | 100 nodes | 10,000 nodes |
| --- | --- | --- |
| Server memory | 40.0 MiB | 1,200 MiB |

Measured on 2026-01-02 with 2 CPUs.
<!-- /bench -->
<!-- bench: charts Fleet -->
![Server memory by fleet size](images/performance-memory.svg)
<!-- /bench -->
`
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("page = %s, %v; want %s", got, err, want)
	}
	chart, err := os.ReadFile(filepath.Join(dir, "images/performance-memory.svg"))
	if err != nil || !strings.Contains(string(chart), ">1,200<") {
		t.Errorf("chart = %s, %v; want a point labeled 1,200", chart, err)
	}
}

func TestPerformancePageHasValidMarkers(t *testing.T) {
	page, err := os.ReadFile("../../docs/performance.md")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := renderDocs(string(page), nil); err != nil {
		t.Error(err)
	}
	if got, want := len(sectionPattern.FindAll(page, -1)), strings.Count(string(page), "\n<!-- bench:"); got != want {
		t.Errorf("found %d complete sections, want %d", got, want)
	}
}
