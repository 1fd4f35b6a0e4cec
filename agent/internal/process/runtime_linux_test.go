package process

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/beckon-fleet/beckon/agent/internal/disk"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// This test is not parallel, because a concurrent fork would briefly keep the
// closed listener open.
func TestEnvironmentAndPorts(t *testing.T) {
	t.Setenv("AGENT_ONLY", "1")
	f := fixtureIn(t, t.TempDir())
	l := f.listen("127.0.0.77:0")
	port := l.Addr().(*net.TCPAddr).Port
	id := f.create(f.spec("shop", "env; cat page/hello.txt; "+idleScript, api.Service{
		Env:   map[string]string{"TEXT": "x", "PORT": "1", "HOME": "/elsewhere", instanceEnv: "forged"},
		Ports: []api.Port{{Target: 80, Published: port, HostIP: "127.0.0.77"}},
	}))
	if err := f.Start(t.Context(), id); !errors.Is(err, workload.ErrPortInUse) {
		t.Fatalf("Start() = %v, want ErrPortInUse", err)
	}
	f.must(l.Close())
	f.must(f.Start(t.Context(), id))
	lines := f.waitLine(id, "ready")
	for line, want := range map[string]bool{
		fmt.Sprint("PORT=", port): true, "HOST=127.0.0.77": true,
		"HOME=/elsewhere": true, "TEXT=x": true, instanceEnv + "=" + id: true, "hello": true,
		"AGENT_ONLY=1": false,
	} {
		if slices.Contains(lines, line) != want {
			t.Errorf("presence of %q in %q = %t, want %t", line, lines, !want, want)
		}
	}
	f.listen(l.Addr().String()) // the script itself does not listen on the port
	f.must(f.Start(t.Context(), id))
	conn, err := f.Dial(t.Context(), id, 80)
	f.must(err)
	conn.Close()

	warnings := strings.Join(f.waitState(id, workload.Running).Warnings, "\n")
	if root := os.Geteuid() == 0; root && warnings != "" || !root && !strings.Contains(warnings, "as root") {
		t.Errorf("warnings = %q, want one only if the agent is not root", warnings)
	}
	f.until("memory usage", func() bool { return f.Usage(t.Context(), f.list("shop"))[id].MemBytes > 0 })
	for name, want := range map[string]fs.FileMode{
		rootDir: 0o700, logDir: 0o700, specFile: 0o600, desiredFile: 0o600, stateFile: 0o600,
	} {
		if info, err := os.Stat(f.path(id, name)); err != nil || info.Mode().Perm() != want {
			t.Errorf("Stat(%s) = %v, %v; want mode %v", name, info, err, want)
		}
	}
}

func TestAppsAreIsolated(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("requires root")
	}
	f := newFixture(t)
	victim := f.run("a", `echo x >$BECKON_DATA_DIR/db; chmod -R 777 . $BECKON_DATA_DIR; `+idleScript, api.Service{})
	f.waitLine(victim, "ready")
	attacker := api.Service{Env: map[string]string{
		"PID":  fmt.Sprint(f.waitState(victim, workload.Running).PID),
		"ROOT": f.path(victim, rootDir), "DATA": f.driver.dataDir("a"), "APPS": f.driver.dir,
	}}
	const script = `try() { name=$1; shift; "$@" >/dev/null 2>&1 && echo $name; }
		try environ cat /proc/$PID/environ; try signal kill -CONT $PID
		try files cat $ROOT/page/hello.txt; try read cat $DATA/db; try write touch $DATA/new
		try spec cat $ROOT/../spec.json; try list ls $APPS; try groups test "$(id -G)" != $(id -u)
		echo done`
	for _, c := range []struct {
		agent     *fixture
		app, want string
	}{
		{f, "a", "environ signal files read write done"},
		{f, "b", "done"},
		{fixtureIn(t, t.TempDir()), "a", "done"},
	} {
		lines := c.agent.waitLine(c.agent.run(c.app, script, attacker), "done")
		if got := strings.Join(lines, " "); got != c.want {
			t.Errorf("app %s in %s: allowed operations = %q, want %q", c.app, c.agent.driver.dir, got, c.want)
		}
	}
}

func TestDataAndUserOutliveInstances(t *testing.T) {
	f := newFixture(t)
	appendUID := func() []string {
		id := f.run("shop", "cd $BECKON_DATA_DIR; id -u >>uids; cat uids; echo done", api.Service{})
		lines := f.waitLine(id, "done")
		f.expectError(f.RemoveVolume(t.Context(), "shop", DataVolume), "in use")
		f.must(f.Remove(t.Context(), id))
		if _, err := f.Inspect(t.Context(), id); !errors.Is(err, workload.ErrNotFound) {
			t.Errorf("Inspect(removed instance) = %v, want ErrNotFound", err)
		}
		return lines[:len(lines)-1]
	}
	uid := appendUID()[0]
	if got := appendUID(); !slices.Equal(got, []string{uid, uid}) {
		t.Errorf("data = %q, want user %s twice", got, uid)
	}
	all, err := f.Volumes(t.Context(), true)
	if err != nil || len(all) != 1 || all[0].Key != DataVolume || int(*all[0].SizeBytes) != 2*len(uid)+2 {
		t.Fatalf("Volumes() = %+v, %v; want the data directory and its size", all, err)
	}
	f.must(chownTree(filepath.Dir(all[0].Location), Owner{os.Geteuid(), os.Getegid()}))
	if got := appendUID(); len(got) != 3 || strings.Contains(fmt.Sprint(got), "denied") {
		t.Errorf("data after a restore that lost file ownership = %q, want three IDs", got)
	}
	f.expectError(f.RemoveVolume(t.Context(), "shop", "other"), "not found")
	f.must(f.RemoveVolume(t.Context(), "shop", DataVolume))
	if got := appendUID(); len(got) != 1 {
		t.Errorf("data after removing the volume = %q, want one ID", got)
	}
}

func TestStopSignalAndGracePeriod(t *testing.T) {
	f := newFixture(t)
	const script = `trap 'echo saving' USR1; setsid sh -c '` + idleScript + `' & while :; do wait; done`
	id := f.run("shop", script, api.Service{StopSignal: "usr1", StopGracePeriodS: new(1), Restart: api.RestartAlways})
	replica := f.run("shop", idleScript, api.Service{})
	f.waitLine(id, "ready")
	f.until("both processes", func() bool { return len(instancePIDs(id)) == 2 })
	start := time.Now()
	f.must(f.Stop(t.Context(), id))
	f.expectProcesses(id, 0)
	f.waitLine(id, "saving")
	exit := f.waitState(id, workload.Exited).Exit
	if elapsed := exit.At.Sub(start); exit.Code != 137 || elapsed < time.Second || elapsed >= 10*time.Second {
		t.Errorf("exit code %d after %v, want SIGKILL after the grace period", exit.Code, elapsed)
	}
	f.expectProcesses(replica, 1)
}

func TestMaxRestarts(t *testing.T) {
	f := newFixture(t)
	for code, restarts := range map[int]int{0: 0, 3: 1} {
		id := f.run("shop", fmt.Sprint("exit ", code), api.Service{Restart: api.RestartOnFailure, MaxRestarts: 1})
		if inst := f.waitState(id, workload.Exited); inst.Restarts != restarts || inst.Exit.Code != code {
			t.Errorf("instance = %+v, want code %d after %d restarts", inst, code, restarts)
		}
	}
}

func TestStartErrors(t *testing.T) {
	f := newFixture(t)
	for command, want := range map[string]string{
		"./nothing":        "start ./nothing: no such file",
		"nothing":          "executable nothing not found",
		"page":             "use ./page to run the file from the archive",
		"./page":           "permission denied",
		"./page/hello.txt": "not an executable for this platform",
		"../../lock":       "no such file",
	} {
		s := f.spec("shop", "", api.Service{})
		s.Config.Command = []string{command}
		f.expectError(f.Start(t.Context(), f.create(s)), want)
	}
	service := f.spec("shop", "", api.Service{StopSignal: "SIGNOPE"}).Config
	err := f.Validate(t.Context(), "shop", api.AppSpec{Services: map[string]api.Service{"web": service}})
	f.expectError(err, "service web: unknown stop signal")
}

func TestCreateRejectsUnsafeArchive(t *testing.T) {
	f := newFixture(t)
	for want, archive := range map[string]io.Reader{
		"(..)":            f.archive("../out"),
		"not a valid tar": strings.NewReader(strings.Repeat("hello", 300)),
	} {
		s := f.spec("shop", idleScript, api.Service{})
		s.Archive = archive
		_, err := f.Create(t.Context(), s)
		f.expectError(err, want)
	}
	if entries, err := os.ReadDir(f.driver.dir); err != nil || len(entries) != 1 {
		t.Errorf("directory contains %v, %v; want only %s", entries, err, volumesDir)
	}
}

func TestLogIsSizeLimitedAndValidUTF8(t *testing.T) {
	testenv.SkipUnlessFull(t)
	f := newFixture(t)
	id := f.run("shop", `yes $(printf %0127d 0) | head -n 98304; printf '\377\n%05000d\n' 0`, api.Service{})
	f.waitState(id, workload.Exited)
	if size := *disk.Size(t.Context(), f.path(id, logDir)); size > 4<<20 {
		t.Errorf("log has %d bytes, want at most 4 MiB", size)
	}
	lines, err := f.driver.Tail(id, 2)
	f.must(err)
	if long := lines[1]; long.Seq != 98306 || long.Stream != "stdout" || len(long.Line) != api.MaxLogLineBytes ||
		!strings.HasSuffix(long.Line, "…") || !utf8.ValidString(lines[0].Line) {
		t.Errorf("last lines = %+v, want valid, truncated text with every line counted", lines)
	}
	id = f.run("shop", "echo error >&2", api.Service{})
	f.waitLine(id, "error")
	if lines, err := f.driver.Tail(id, 1); err != nil || lines[0].Stream != "stderr" || lines[0].At.IsZero() {
		t.Errorf("Tail() = %+v, %v; want a timestamped line on stderr", lines, err)
	}
}

func TestResourceLimits(t *testing.T) {
	testenv.SkipUnlessFull(t)
	f := newFixture(t)
	id := f.run("shop", `x=$(yes | head -c 64000000)`, api.Service{
		Resources: api.Resources{MemBytes: 32 << 20, CPUCores: 0.5, Pids: 20},
	})
	inst := f.waitState(id, workload.Exited)
	controllers, _ := os.ReadFile("/sys/fs/cgroup/cgroup.subtree_control")
	if strings.Contains(string(controllers), "memory") && os.Geteuid() == 0 {
		if !inst.Exit.OOM || inst.MemLimitBytes != 32<<20 {
			t.Errorf("instance = %+v, want an OOM kill at its limit", inst)
		}
	} else if strings.Count(fmt.Sprint(inst.Warnings), "limit is not enforced") != 3 || inst.MemLimitBytes != 0 {
		t.Errorf("instance = %+v, want a warning for each limit", inst)
	}
}
