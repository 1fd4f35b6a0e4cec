package process

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

func TestProcessSurvivesAgentCrash(t *testing.T) {
	f := newFixture(t)
	id := f.create(f.spec("shop", `trap 'echo alone; exit 9' USR1; echo ready; sleep 3600 & wait`, api.Service{}))
	agent := exec.Command(f.self, "start-and-crash", f.driver.dir, id)
	agent.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	f.expectError(agent.Run(), "killed")
	f.waitLine(id, "ready")
	f.must(syscall.Kill(f.waitState(id, workload.Running).PID, syscall.SIGUSR1))
	f.waitLine(id, "alone")
	if exit := f.waitState(id, workload.Exited).Exit; exit.Code != 9 {
		t.Errorf("exit code = %d, want 9", exit.Code)
	}
}

// An agent that crashes in Start can leave behind a supervisor process that has been
// launched but has not started the instance yet. The restarted agent must use that
// supervisor instead of launching another.
func TestCrashDuringStartDoesNotDuplicateProcess(t *testing.T) {
	f := newFixture(t)
	id := f.create(f.spec("shop", "echo >>runs; wc -l <runs; "+idleScript, api.Service{Restart: api.RestartAlways}))
	gate := filepath.Join(t.TempDir(), "gate")
	f.must(syscall.Mkfifo(gate, 0o600))
	crashing := New(Config{
		Dir:        f.driver.dir,
		Supervisor: []string{"sh", "-c", `read -r go <"$0"; exec "$1" supervise "$2"`, gate, f.self},
	})
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for run := 1; run <= 3; run++ {
		f.expectError(crashing.Start(canceled, id), "canceled")
		f.waitState(id, workload.Created)
		if started, err := f.driver.Recover(); err != nil || len(started) != 0 {
			t.Errorf("Recover() = %q, %v; want nothing started", started, err)
		}
		f.must(os.WriteFile(gate, []byte("go\n"), 0))
		if run < 3 { // the last supervisor is stopped while it starts
			f.must(f.Start(t.Context(), id))
			f.waitLine(id, fmt.Sprint(run))
		}
		f.must(f.Stop(t.Context(), id))
		f.expectProcesses(id, 0)
		if inst := f.waitState(id, workload.Exited); inst.Restarts != 0 {
			t.Errorf("restarts = %d, want 0", inst.Restarts)
		}
		if lines := f.waitLine(id, "1"); slices.Contains(lines, fmt.Sprint(run+1)) {
			t.Errorf("log = %q, want at most %d runs", lines, run)
		}
	}
}

func TestRecoverAfterReboot(t *testing.T) {
	f := newFixture(t)
	runAndKill := func(policy api.RestartPolicy) string {
		id := f.run("shop", idleScript, api.Service{Restart: policy})
		f.killSupervisor(id)
		return id
	}
	want := []string{
		runAndKill(api.RestartAlways), runAndKill(api.RestartUnlessStopped), runAndKill(api.RestartOnFailure),
	}
	never, stopped := runAndKill(api.RestartNo), runAndKill(api.RestartAlways)
	f.must(f.Stop(t.Context(), stopped))
	leftover := filepath.Join(f.driver.dir, newPrefix+"x")
	f.must(os.Mkdir(leftover, 0o700))

	slices.Sort(want)
	if started, err := f.driver.Recover(); err != nil || !slices.Equal(started, want) {
		t.Errorf("Recover() = %q, %v; want %q", started, err, want)
	}
	for _, id := range want {
		if inst := f.waitState(id, workload.Running); inst.Restarts != 1 {
			t.Errorf("restarts after Recover = %d, want 1", inst.Restarts)
		}
	}
	if inst := f.waitState(never, workload.Exited); inst.Exit != nil || !strings.Contains(inst.Error, "supervisor") {
		t.Errorf("instance = %+v, want a lost supervisor and no exit code", inst)
	}
	if _, err := os.Stat(leftover); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Stat(incomplete instance) = %v, want it removed", err)
	}
	f.killSupervisor(want[0])
	f.must(f.Start(t.Context(), want[0]))
	if inst := f.waitState(want[0], workload.Running); inst.Restarts != 0 {
		t.Errorf("restarts after Start = %d, want 0", inst.Restarts)
	}
}

func TestCorruptInstanceIsListedAndRemovable(t *testing.T) {
	testenv.SkipUnlessFull(t)
	f := newFixture(t)
	f.create(f.spec("neighbor", idleScript, api.Service{}))
	id := f.run("shop", "echo done", api.Service{})
	f.waitState(id, workload.Exited)
	for name := range durabletest.Files(t, f.path(id, ".")) {
		for damage, corrupt := range durabletest.Corruptions {
			d := New(Config{Dir: durabletest.Copy(t, f.driver.dir)})
			corrupt(t, filepath.Join(d.dir, "shop", id, name))
			if all, err := d.List(""); err != nil || len(all) != 2 || all[1].App != "shop" {
				t.Errorf("%s %s: List() = %+v, %v; want both instances", name, damage, all, err)
			}
			f.must(d.Remove(t.Context(), id))
			if all, err := d.List(""); err != nil || len(all) != 1 {
				t.Errorf("%s %s: List() after Remove = %+v, %v; want the neighbor", name, damage, all, err)
			}
		}
	}
}

func TestCorruptRunningInstanceCanBeStopped(t *testing.T) {
	testenv.SkipUnlessFull(t)
	f := newFixture(t)
	damage := []string{"", `{"run": "x`, "\x00\x00\x00"}
	for name, contents := range map[string][]string{
		specFile: damage, desiredFile: damage, stateFile: damage, lockFile: {""},
	} {
		for _, content := range contents {
			id := f.run("shop", idleScript, api.Service{Restart: api.RestartAlways, StopGracePeriodS: new(0)})
			f.must(os.WriteFile(f.path(id, name), []byte(content), 0o600))
			inst, err := f.Inspect(t.Context(), id)
			if err != nil || name != lockFile && !strings.Contains(fmt.Sprint(inst.Warnings), "corrupt") {
				t.Errorf("%s = %q: Inspect() = %+v, %v; want a warning", name, content, inst, err)
			}
			f.must(f.Stop(t.Context(), id))
			f.expectProcesses(id, 0)
		}
	}
}

func TestSupervisorExitsWhenFilesAreDeleted(t *testing.T) {
	testenv.SkipUnlessFull(t) // the supervisor checks every 10 seconds
	f := newFixture(t)
	id := f.run("shop", idleScript, api.Service{Restart: api.RestartAlways})
	pid := f.supervisorPID(id)
	f.waitLine(id, "ready")
	f.must(os.RemoveAll(f.path(id, ".")))
	f.until("the supervisor to exit", func() bool { return len(f.list("")) == 0 && syscall.Kill(pid, 0) != nil })
	f.expectProcesses(id, 0)
}

// An instance that has filled the disk can be stopped, started and removed.
func TestFullDisk(t *testing.T) {
	testenv.SkipUnlessFull(t)
	dir := durabletest.SmallDisk(t, 96<<20)
	f := fixtureIn(t, dir)
	id := f.run("shop", idleScript, api.Service{})
	filler := durabletest.Fill(t, dir)
	_, err := f.Create(t.Context(), f.spec("shop", idleScript, api.Service{}))
	f.expectError(err, "not enough disk space")
	f.waitState(id, workload.Running)
	f.must(f.Stop(t.Context(), id))
	f.expectProcesses(id, 0)
	f.must(f.Start(t.Context(), id))
	f.waitState(id, workload.Running)
	f.must(f.Remove(t.Context(), id))
	f.must(os.Remove(filler))
	f.waitLine(f.run("shop", idleScript, api.Service{}), "ready")
}
