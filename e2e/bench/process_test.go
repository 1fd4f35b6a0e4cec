package bench

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// process is a child process whose CPU time and memory can be measured.
type process struct {
	*proc.Process
	pid string
}

var pidLine = regexp.MustCompile(`(?m)^pid (\d+)$`)

// startProcess starts the named binary and kills it when the benchmark ends. If
// pinToCPU is true and BENCH_CPU is set, the process runs only on that CPU.
func startProcess(b *testing.B, pinToCPU bool, name string, env []string, args ...string) process {
	b.Helper()
	if _, err := os.Stat("/proc/self/task"); err != nil {
		testenv.SkipOrFailInCI(b, "the benchmarks require Linux: they read CPU time and memory from /proc")
	}
	// The shell prints its PID, which the binary inherits through exec.
	shellArgs := []string{"-c", `echo "pid $$"; exec "$@"`, "sh"}
	if cpu := os.Getenv("BENCH_CPU"); cpu != "" && pinToCPU {
		shellArgs = append(shellArgs, "taskset", "-c", cpu)
	}
	shellArgs = append(append(shellArgs, binaryPath(b, name)), args...)
	p, err := proc.Start(proc.Spec{
		Name: name, LogDir: b.TempDir(), Path: "/bin/sh", Args: shellArgs, Env: proc.Environ(env...),
	})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(p.Kill)
	started := process{Process: p}
	started.pid = started.waitForOutput(b, pidLine)
	return started
}

// waitForOutput waits until stdout matches pattern and returns the first
// submatch.
func (p process) waitForOutput(b *testing.B, pattern *regexp.Regexp) (submatch string) {
	b.Helper()
	wait.For(b, "output matching "+pattern.String(), func() error {
		if m := pattern.FindStringSubmatch(p.Stdout()); m != nil {
			submatch = m[1]
			return nil
		}
		if !p.Running() {
			b.Fatalf("process exited: %s", p.Stderr())
		}
		return fmt.Errorf("stdout = %q", p.Stdout())
	})
	return submatch
}

// cpuTime returns the user and system time of the process, with nanosecond
// resolution. Summing live threads is enough because Go does not exit idle
// ones.
func (p process) cpuTime(b *testing.B) time.Duration { return cpuTime(b, p.pid) }

// ownCPUTime returns the CPU time of the benchmark process itself.
func ownCPUTime(b *testing.B) time.Duration { return cpuTime(b, "self") }

func cpuTime(b *testing.B, pid string) time.Duration {
	b.Helper()
	threads, err := filepath.Glob("/proc/" + pid + "/task/*/schedstat")
	if err != nil || len(threads) == 0 {
		b.Fatalf("read CPU time of process %s: no threads found (error: %v)", pid, err)
	}
	var total time.Duration
	for _, thread := range threads {
		data, err := os.ReadFile(thread)
		if err != nil {
			b.Fatal(err)
		}
		ns, err := strconv.ParseInt(strings.Fields(string(data))[0], 10, 64)
		if err != nil {
			b.Fatal(err)
		}
		total += time.Duration(ns)
	}
	return total
}

// rss returns the resident set size of the process in bytes.
func (p process) rss(b *testing.B) float64 { return statusBytes(b, p.pid, "VmRSS") }

// statusBytes returns a memory size from /proc/PID/status.
func statusBytes(b *testing.B, pid, field string) float64 {
	b.Helper()
	data, err := os.ReadFile("/proc/" + pid + "/status")
	if err != nil {
		b.Fatal(err)
	}
	m := regexp.MustCompile(`(?m)^` + field + `:\s+(\d+) kB$`).FindSubmatch(data)
	if m == nil {
		b.Fatalf("no %s in /proc/%s/status", field, pid)
	}
	kib, err := strconv.ParseFloat(string(m[1]), 64)
	if err != nil {
		b.Fatal(err)
	}
	return kib * 1024
}

// stableRSS waits up to 30 seconds for the resident set size to stay within
// 0.5% for two seconds, and returns it. After a burst of work, Go releases
// memory to the operating system gradually.
func (p process) stableRSS(b *testing.B) float64 {
	b.Helper()
	const interval, wantStable = 250 * time.Millisecond, 8
	last, stableSamples := p.rss(b), 0
	for samples := 0; stableSamples < wantStable && samples < 15*wantStable; samples++ {
		time.Sleep(interval)
		current := p.rss(b)
		if stableSamples++; math.Abs(current-last) > last/200 {
			last, stableSamples = current, 0
		}
	}
	return p.rss(b)
}

// machineCPUs returns the number of CPUs in the machine, ignoring CPU affinity.
func machineCPUs() int {
	dirs, err := filepath.Glob("/sys/devices/system/cpu/cpu[0-9]*")
	if err != nil {
		return 0
	}
	return len(dirs)
}
