package bench

import (
	"os"
	"testing"
)

// BenchmarkSize measures the size of the agent binary. The baseline is a minimal
// TLS client.
func BenchmarkSize(b *testing.B) {
	megabytes := func(name string) float64 {
		info, err := os.Stat(binaries.path(b, name))
		check(b, err)
		return float64(info.Size()) / 1e6
	}
	results.add(b, result{
		name: "Agent binary size", unit: "MB", metric: "MB",
		value: megabytes("beckon-agent"), baseline: megabytes("baselineagent"), baselineName: idleClientBaseline,
	})
}
