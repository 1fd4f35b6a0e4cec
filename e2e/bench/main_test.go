// Package bench benchmarks the Beckon binaries. Each result is paired with a
// baseline from the same run, usually a minimal implementation of the same
// work. The ratio of the two depends less on hardware and load than either
// value does.
//
//	scripts/bench.sh                                            run all and print a table
//	scripts/bench.sh -test.bench CommandLatency -test.count 6   repeat one, for benchstat
//	BENCH_NODES=100 scripts/bench.sh                            set the number of nodes
//
// The default is 1000 nodes, or 5000 for BenchmarkRollout and BenchmarkConsole.
package bench

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/build"
)

// State shared by all benchmarks in a run.
var (
	results        resultTable
	binaries       build.Binaries
	buildBaselines sync.Once // builds the baselines into the same directory as binaries
)

func TestMain(m *testing.M) {
	flag.Parse()
	code := m.Run()
	results.print(os.Stdout)
	if err := binaries.Remove(); err != nil {
		fmt.Fprintln(os.Stderr, "cleaning up:", err)
		code = max(code, 1)
	}
	os.Exit(code)
}

// binaryPath returns the path of beckon, beckon-agent, baselineserver or
// baselineagent. It builds them on first use.
func binaryPath(b *testing.B, name string) string {
	b.Helper()
	dir := binaries.Dir(b)
	if !strings.HasPrefix(name, "baseline") {
		return filepath.Join(dir, name)
	}
	buildBaselines.Do(func() {
		cmd := exec.Command("go", "build", "-o", dir, "./baselineserver", "./baselineagent")
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			b.Fatalf("build baselines: %v\n%s", err, out)
		}
	})
	return filepath.Join(dir, name)
}

// idleNodeCount returns the number of idle nodes to simulate.
func idleNodeCount(b *testing.B) int { return nodeCount(b, 1000) }

// nodeCount returns BENCH_NODES, or defaultCount if it is not set.
func nodeCount(b *testing.B, defaultCount int) int {
	b.Helper()
	value := os.Getenv("BENCH_NODES")
	if value == "" {
		return defaultCount
	}
	n, err := strconv.Atoi(value)
	if err != nil || n < 1 {
		b.Fatalf("BENCH_NODES = %q, want a positive integer", value)
	}
	return n
}
