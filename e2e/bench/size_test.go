package bench

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/build"
)

// largestAgent is what the agent's program may have, in MB: it is sent over
// lines that are slow and paid for.
const largestAgent = 14

// How large the agent's program is without what only a debugger reads, beside
// one that holds a TLS connection and nothing else.
func BenchmarkSize(b *testing.B) {
	agent, hold := stripped(b, "./agent/cmd/beckon-agent"), stripped(b, "./e2e/bench/hold")
	figures.add(b, figure{
		name: "size of the agent's program", unit: "MB", metric: "MB", value: agent, limit: hold,
		of: "a program that holds one TLS connection",
	})
	if agent > largestAgent {
		b.Errorf("the agent has %.1f MB, and %d is the most: look what it links", agent, largestAgent)
	}
}

// stripped is the size of a program of ours as it is released, in MB.
func stripped(b *testing.B, program string) float64 {
	b.Helper()
	root, err := build.Root()
	if err != nil {
		b.Fatal(err)
	}
	path := filepath.Join(b.TempDir(), "program")
	cmd := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", path, program)
	cmd.Dir, cmd.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		b.Fatalf("build %s: %v\n%s", program, err, out)
	}
	info, err := os.Stat(path)
	if err != nil {
		b.Fatal(err)
	}
	return float64(info.Size()) / 1e6
}
