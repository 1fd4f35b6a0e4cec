package bench

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/build"
)

var mainPackages = map[string]string{
	"beckon":            "./server/cmd/beckon",
	"beckon-agent":      "./agent/cmd/beckon-agent",
	"beckon-kube-agent": "./agent/cmd/beckon-kube-agent",
	"baselineserver":    "./e2e/bench/baselineserver",
	"baselineagent":     "./e2e/bench/baselineagent",
	"wireguard-go":      "golang.zx2c4.com/wireguard",
}

// binarySet is a temporary directory of binaries that are built on first use.
type binarySet struct{ dir string }

// Dir returns a directory that contains beckon and beckon-agent.
func (s *binarySet) Dir(b *testing.B) string {
	b.Helper()
	s.path(b, "beckon")
	return filepath.Dir(s.path(b, "beckon-agent"))
}

// path returns the path of a binary in mainPackages.
func (s *binarySet) path(b *testing.B, name string) string {
	b.Helper()
	if s.dir == "" {
		var err error
		s.dir, err = os.MkdirTemp("", "beckon-bench-")
		check(b, err)
	}
	path := filepath.Join(s.dir, name)
	if _, err := os.Stat(path); err == nil {
		return path
	}
	if name == "beckon" && config.server != "" {
		_, err := exec.LookPath(config.server)
		check(b, err)
		target, err := filepath.Abs(config.server)
		check(b, err)
		check(b, os.Symlink(target, path))
	} else {
		s.build(b, name, path)
	}
	return path
}

// build compiles a binary like a release, without build tags or instrumentation.
func (s *binarySet) build(b *testing.B, name, output string) {
	b.Helper()
	root, err := build.Root()
	check(b, err)
	args := []string{"go", "build", "-trimpath", "-ldflags=-s -w", "-o", output}
	if name == "beckon" && config.profileDir != "" {
		overlay, err := json.Marshal(map[string]map[string]string{"Replace": {
			filepath.Join(root, mainPackages[name], "profiler.go"): filepath.Join(root, "e2e/bench/testdata/profiler.go"),
		}})
		check(b, err)
		check(b, os.WriteFile(output+".json", overlay, 0o600))
		args = append(args, "-overlay", output+".json")
	}
	if os.Getenv("BENCH_CPU") != "" { // compile on all CPUs, although this process is pinned
		args = append([]string{"taskset", "-c", fmt.Sprint("0-", machineCPUs()-1)}, args...)
	}
	cmd := exec.Command(args[0], append(args[1:], mainPackages[name])...)
	// A nonempty GOFLAGS also overrides the value stored by "go env -w".
	cmd.Dir, cmd.Env = root, append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=-buildvcs=false")
	if out, err := cmd.CombinedOutput(); err != nil {
		b.Fatalf("build %s: %v\n%s", name, err, out)
	}
}

func (s *binarySet) remove() error { return os.RemoveAll(s.dir) }

// check ends the benchmark if err is not nil.
func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}
