// Package bench benchmarks the Beckon binaries. Each result is paired with a
// baseline from the same run, usually a minimal implementation of the same
// work. The ratio of the two depends less on hardware and load than either
// value does.
//
// Run the benchmarks with scripts/bench.sh. See docs/performance.md for the
// settings and the methods.
package bench

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// State shared by all benchmarks in a run.
var (
	config   settings
	results  resultTable
	binaries binarySet
)

func TestMain(m *testing.M) {
	flag.Parse()
	var err error
	if config, err = parseSettings(os.Getenv); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	// The binaries under test run with the default settings of the Go runtime.
	for _, name := range []string{"GOGC", "GOMEMLIMIT", "GOMAXPROCS", "GODEBUG"} {
		os.Unsetenv(name)
	}
	// This affects only the load generator, which must keep up with the server.
	debug.SetGCPercent(200)
	code := m.Run()
	if err := errors.Join(results.publish(), binaries.remove()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = max(code, 1)
	}
	os.Exit(code)
}

// settings holds the BENCH_ environment variables.
type settings struct {
	fleetSizes []int         // BENCH_NODES, in ascending order
	window     time.Duration // BENCH_WINDOW: how long to measure an idle process
	server     string        // BENCH_SERVER: a binary to use instead of building the server
	profileDir string        // BENCH_PROFILE: directory for the server's CPU and heap profiles
	jsonFile   string        // BENCH_JSON: output file
	updateDocs bool          // BENCH_DOCS: write the results to the documentation
}

func parseSettings(getenv func(string) string) (settings, error) {
	s := settings{
		fleetSizes: []int{100, 1000, 10_000},
		window:     time.Minute, // the server stores metrics history once a minute
		server:     getenv("BENCH_SERVER"), profileDir: getenv("BENCH_PROFILE"),
		jsonFile: getenv("BENCH_JSON"), updateDocs: getenv("BENCH_DOCS") == "1",
	}
	nodes, window := getenv("BENCH_NODES"), getenv("BENCH_WINDOW")
	if nodes != "" {
		s.fleetSizes = nil
		for field := range strings.SplitSeq(nodes, ",") {
			n, err := strconv.Atoi(field)
			if err != nil || n < 2 {
				return s, fmt.Errorf("invalid BENCH_NODES %q (example: 100,1000)", nodes)
			}
			s.fleetSizes = append(s.fleetSizes, n)
		}
		s.fleetSizes = slices.Compact(slices.Sorted(slices.Values(s.fleetSizes)))
	}
	if window != "" {
		var err error
		if s.window, err = time.ParseDuration(window); err != nil || s.window < 10*time.Second {
			return s, fmt.Errorf("invalid BENCH_WINDOW %q (must be at least 10s)", window)
		}
	}
	if s.server != "" && s.profileDir != "" {
		return s, errors.New("BENCH_PROFILE builds its own server and cannot be combined with BENCH_SERVER")
	}
	// Published figures always come from the default settings.
	s.updateDocs = s.updateDocs && nodes+window+s.server+s.profileDir == ""
	return s, nil
}
