package bench

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/build"
)

// BenchmarkSize measures the size of the stripped agent binary. The baseline is
// a minimal TLS client.
func BenchmarkSize(b *testing.B) {
	agent := strippedSizeMB(b, "./agent/cmd/beckon-agent")
	baseline := strippedSizeMB(b, "./e2e/bench/baselineagent")
	results.add(b, result{
		name: "agent binary size", unit: "MB", metric: "MB", value: agent, baseline: baseline,
		baselineName: idleClientBaseline,
	})
}

// strippedSizeMB builds pkg without debug information and returns the size of
// the binary in MB.
func strippedSizeMB(b *testing.B, pkg string) float64 {
	b.Helper()
	path := filepath.Join(b.TempDir(), "binary")
	if err := build.Static(pkg, path); err != nil {
		b.Fatal(err)
	}
	info, err := os.Stat(path)
	if err != nil {
		b.Fatal(err)
	}
	return float64(info.Size()) / 1e6
}
