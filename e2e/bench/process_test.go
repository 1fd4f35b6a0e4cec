package bench

import (
	"fmt"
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

// startProcess starts the named binary and kills it when the benchmark ends.
func startProcess(b *testing.B, pinToCPU bool, name string, env []string, args ...string) process {
	b.Helper()
	p := launch(b, b.TempDir(), pinToCPU, name, env, args)
	b.Cleanup(p.Kill)
	return p
}

// launch starts the named binary with the default settings of the Go runtime. If
// pinToCPU is true and BENCH_CPU is set, the process runs only on that CPU.
func launch(b *testing.B, logDir string, pinToCPU bool, name string, env, args []string) process {
	b.Helper()
	if _, err := os.Stat("/proc/self/task"); err != nil {
		testenv.SkipOrFailInCI(b, "the benchmarks require Linux: they read CPU time and memory from /proc")
	}
	args = append([]string{binaries.path(b, name)}, args...)
	if cpu := os.Getenv("BENCH_CPU"); cpu != "" && pinToCPU {
		args = append([]string{"taskset", "-c", cpu}, args...)
	}
	p, err := proc.Start(proc.Spec{Name: name, LogDir: logDir, Path: args[0], Args: args[1:], Env: proc.Environ(env...)})
	check(b, err)
	return process{p, strconv.Itoa(p.PID())}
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
// resolution. It sums the threads that still exist, which is enough because the Go
// runtime does not terminate idle threads.
func (p process) cpuTime(b *testing.B) time.Duration { return cpuTime(b, p.pid) }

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
			continue // the thread has exited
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

// machineCPUs returns the number of CPUs in the machine, ignoring CPU affinity.
func machineCPUs() int {
	dirs, err := filepath.Glob("/sys/devices/system/cpu/cpu[0-9]*")
	if err != nil {
		return 0
	}
	return len(dirs)
}
