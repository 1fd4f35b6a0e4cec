package bench

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/engine"
	"github.com/beckon-fleet/beckon/e2e/harness/testbed"
)

// BenchmarkDeployStack measures the first deploy of a four-service Compose
// project. Beckon and Docker Compose run alternately on the same engine and files.
func BenchmarkDeployStack(b *testing.B) {
	const rounds = 5
	bed := testbed.New(b, binaries.Dir(b), engine.Docker)
	bed.InstallStack()
	file := filepath.Join(bed.Dir, "compose.yaml")
	var beckon, compose []float64
	for range rounds {
		start := time.Now()
		bed.Beckon("deploy", "-f", file)
		beckon = append(beckon, time.Since(start).Seconds())
		bed.Beckon("app", "remove", "shop", "--volumes")

		start = time.Now()
		bed.Engine.Compose("-f", file, "up", "--wait")
		compose = append(compose, time.Since(start).Seconds())
		bed.Engine.Compose("-f", file, "down", "--volumes")
	}
	slices.Sort(beckon)
	slices.Sort(compose)
	results.add(b, result{
		name: "Deploy a four-service stack (median)", unit: "s", metric: "s/deploy",
		value: beckon[rounds/2], baseline: compose[rounds/2], baselineName: "docker compose up --wait",
	})
}
