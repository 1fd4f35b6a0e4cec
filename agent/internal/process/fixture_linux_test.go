package process

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/wait"
)

// TestMain lets the test binary act as a supervisor, and as an agent that is
// killed after starting an instance.
func TestMain(m *testing.M) {
	var err error
	switch {
	case len(os.Args) == 3 && os.Args[1] == "supervise":
		err = Supervise(os.Args[2], slog.Default())
	case len(os.Args) == 4 && os.Args[1] == "start-and-crash":
		if err = New(Config{Dir: os.Args[2]}).Start(context.Background(), os.Args[3]); err == nil {
			err = syscall.Kill(-os.Getpid(), syscall.SIGKILL)
		}
	default:
		m.Run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// idleScript is a script that runs until it is stopped.
const idleScript = "echo ready; exec sleep 3600"

// fixture is a Runtime with real supervisors.
type fixture struct {
	*Runtime
	t    *testing.T
	self string // the test binary
}

// newFixture marks the test as parallel and returns a fixture in a new directory.
func newFixture(t *testing.T) *fixture {
	t.Parallel()
	return fixtureIn(t, t.TempDir())
}

// fixtureIn returns a fixture in dir, which must come from t.TempDir.
func fixtureIn(t *testing.T, dir string) *fixture {
	self, err := os.Executable()
	f := &fixture{t: t, self: self}
	f.must(err)
	f.must(os.Chmod(filepath.Dir(dir), 0o711))
	f.must(os.Chmod(dir, 0o711))
	f.Runtime = NewRuntime(New(Config{
		Dir:        filepath.Join(dir, "apps"),
		Supervisor: []string{"env", "GORACE=" + proc.RaceOptions, self, "supervise"},
	}))
	t.Cleanup(func() {
		for _, inst := range f.list("") {
			f.must(f.Remove(context.Background(), inst.ID))
		}
	})
	return f
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) expectError(err error, want string) {
	f.t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		f.t.Errorf("error = %v, want %q", err, want)
	}
}

func (f *fixture) list(app string) []workload.Instance {
	all, err := f.List(context.Background(), app)
	f.must(err)
	return all
}

// archive returns a tar with one executable file that contains "hello".
func (f *fixture) archive(name string) io.Reader {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	f.must(w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: 6}))
	_, err := io.WriteString(w, "hello\n")
	f.must(err)
	f.must(w.Close())
	return &out
}

func (f *fixture) spec(app, script string, service api.Service) workload.InstanceSpec {
	service.Archive = &api.Archive{FileID: "file_1", SizeBytes: 2048}
	service.Command = []string{"sh", "-c", script}
	return workload.InstanceSpec{
		Identity: workload.Identity{App: app, Service: "web", Replica: len(f.list(app)) + 1, ConfigHash: "ab"},
		Config:   service, Archive: f.archive("page/hello.txt"),
	}
}

func (f *fixture) create(s workload.InstanceSpec) (id string) {
	f.t.Helper()
	inst, err := f.Create(f.t.Context(), s)
	f.must(err)
	if inst.State != workload.Created || inst.Identity != s.Identity || !slices.Equal(inst.Ports, s.Config.Ports) {
		f.t.Errorf("Create() = %+v, want a created instance with the spec's identity and ports", inst)
	}
	return inst.ID
}

// run starts a shell script as a new replica.
func (f *fixture) run(app, script string, service api.Service) (id string) {
	f.t.Helper()
	id = f.create(f.spec(app, script, service))
	f.must(f.Start(f.t.Context(), id))
	return id
}

func (f *fixture) path(id, name string) string {
	inst, err := f.driver.findExisting(id)
	f.must(err)
	return inst.path(name)
}

func (f *fixture) until(what string, done func() bool) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), wait.Timeout)
	defer cancel()
	if pollUntil(ctx, done) != nil {
		f.t.Fatalf("timed out waiting for %s; instances: %+v", what, f.list(""))
	}
}

func (f *fixture) waitState(id string, want workload.State) (inst workload.Instance) {
	f.t.Helper()
	f.until("state "+string(want), func() bool {
		var err error
		inst, err = f.Inspect(f.t.Context(), id)
		return err == nil && inst.State == want
	})
	return inst
}

// waitLine waits for a log line and returns the last 100 lines.
func (f *fixture) waitLine(id, want string) (lines []string) {
	f.t.Helper()
	f.until("log line "+want, func() bool {
		lines, _ = f.Tail(f.t.Context(), id, 100)
		return slices.Contains(lines, want)
	})
	return lines
}

func (f *fixture) expectProcesses(id string, want int) {
	f.t.Helper()
	if got := instancePIDs(id); len(got) != want {
		f.t.Errorf("instance has processes %v, want %d", got, want)
	}
}

func (f *fixture) supervisorPID(id string) int {
	data, err := os.ReadFile(f.path(id, lockFile))
	f.must(err)
	pid, err := strconv.Atoi(string(data))
	f.must(err)
	return pid
}

func (f *fixture) killSupervisor(id string) {
	f.must(syscall.Kill(f.supervisorPID(id), syscall.SIGKILL))
	f.until("the process to die with its supervisor", func() bool {
		p, _, _ := f.driver.Inspect(id)
		return p.Lost && len(instancePIDs(id)) == 0
	})
}

func (f *fixture) listen(address string) net.Listener {
	l, err := net.Listen("tcp", address)
	f.must(err)
	f.t.Cleanup(func() { l.Close() })
	return l
}
