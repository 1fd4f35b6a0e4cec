package process

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
)

// Lines of any length get consecutive sequence numbers across rotations.
func TestLogRotation(t *testing.T) {
	dir := t.TempDir()
	var in strings.Builder
	const lines = 30_000
	for i := range lines {
		in.WriteString(strings.Repeat("y", i%300) + "\n")
	}
	in.WriteString(strings.Repeat("z", 1<<20) + "\nunterminated")
	for range 2 { // a second supervisor continues the numbering
		l := openLog(dir)
		var wg sync.WaitGroup
		for _, stream := range []string{"stdout", "stderr"} {
			wg.Go(func() { l.copy(stream, strings.NewReader(in.String())) })
		}
		wg.Wait()
		if err := l.close(); err != nil {
			t.Fatal(err)
		}
	}
	got, err := readLines(dir, 1<<30)
	if err != nil || got[len(got)-1].Seq != 4*(lines+2) || got[len(got)-1].Line != "unterminated" {
		t.Fatalf("last line = %+v, %v; want the unterminated line, with all lines counted", got[len(got)-1], err)
	}
	for i := range got[1:] {
		if got[i+1].Seq != got[i].Seq+1 {
			t.Fatalf("line %d follows line %d", got[i+1].Seq, got[i].Seq)
		}
	}
	files, err := os.ReadDir(dir)
	if err != nil || len(files) != logFiles {
		t.Fatalf("log files = %v, %v; want %d", files, err, logFiles)
	}
	for _, f := range files {
		if info, err := f.Info(); err != nil || info.Size() > logSize+100_000 {
			t.Errorf("%s has %d bytes, %v; want about logSize at most", f.Name(), info.Size(), err)
		}
	}
	if tail, err := readLines(dir, 3); err != nil || !slices.Equal(tail, got[len(got)-3:]) {
		t.Errorf("readLines(3) = %+v, %v; want the last three lines", tail, err)
	}
}

func TestPartialWriteLosesOneLine(t *testing.T) {
	dir := t.TempDir()
	l := openLog(dir)
	l.write("stdout", []string{"one"})
	if _, err := l.file.WriteString(`{"seq": 2, "line": "hal`); err != nil {
		t.Fatal(err)
	}
	l.partialLine = true
	l.write("stdout", []string{"three"})
	if err := l.close(); err != nil {
		t.Fatal(err)
	}
	got, err := readLines(dir, 10)
	if err != nil || len(got) != 2 || got[1].Line != "three" {
		t.Errorf("readLines() = %+v, %v; want lines one and three", got, err)
	}
}

func TestShouldRun(t *testing.T) {
	ok, bad := &Exit{}, &Exit{Code: 1}
	for _, c := range []struct {
		desired  desiredState
		observed state
		want     bool
	}{
		{desiredState{}, state{Phase: phaseRunning}, false},
		{desiredState{Stopped: true, Restart: Always}, state{Phase: phaseStopped}, false},
		{desiredState{Up: true, Restart: Never}, state{Phase: phaseRunning}, false},
		{desiredState{Up: true, Restart: Always}, state{Phase: phaseRunning}, true},
		{desiredState{Up: true, Restart: Always}, state{Phase: phaseExited, Exit: ok}, true},
		{desiredState{Up: true, Restart: Always}, state{Phase: phaseStopped, Exit: ok}, true}, // system shutdown
		{desiredState{Up: true, Restart: OnFailure}, state{Phase: phaseBackoff, Exit: bad}, true},
		{desiredState{Up: true, Restart: OnFailure}, state{Phase: phaseExited, Exit: ok}, false},
		{desiredState{Up: true, Restart: OnFailure}, state{Phase: phaseExited, Exit: bad, Restarts: 99}, true},
		{desiredState{Up: true, Restart: OnFailure, MaxRestarts: 5}, state{Phase: phaseExited, Restarts: 5}, false},
		{
			desiredState{Up: true, Restart: OnFailure},
			state{Phase: phaseExited, StartError: "not found", ConsecutiveExits: 1},
			true,
		},
	} {
		if got := shouldRun(c.desired, c.observed); got != c.want {
			t.Errorf("shouldRun(%+v, %+v) = %t, want %t", c.desired, c.observed, got, c.want)
		}
	}
}

func TestRestartPolicy(t *testing.T) {
	inst := instanceDir(t.TempDir())
	if err := save(inst, specFile, spec{}); err != nil {
		t.Fatal(err)
	}
	start := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for _, c := range []struct {
		restart RestartPolicy
		code    int
		uptime  time.Duration
		runs    int // total runs; 0 means unlimited
	}{
		{Never, 0, time.Second, 1},
		{Never, 1, time.Hour, 1},
		{OnFailure, 0, time.Second, 1},
		{OnFailure, 1, time.Second, 6},
		{OnFailure, 1, stableUptime, 6}, // as in Docker, uptime does not reset the limit
		{Always, 0, time.Second, 0},
		{Always, 1, time.Second, 0},
	} {
		if err := save(inst, desiredFile, desiredState{Up: true, Restart: c.restart, MaxRestarts: 5}); err != nil {
			t.Fatal(err)
		}
		s := &supervisor{inst: inst}
		s.state.StartedAt, s.state.Exit = &start, &Exit{Code: c.code, At: start.Add(c.uptime)}
		runs := 1
		for ; runs < 20 && s.shouldRestart(); runs++ {
			s.state.Restarts++
		}
		if runs != c.runs && !(c.runs == 0 && runs == 20) {
			t.Errorf("%s, code %d after %s: %d runs, want %d", c.restart, c.code, c.uptime, runs, c.runs)
		}
	}
}

func TestRecoverBackoff(t *testing.T) {
	d := New(Config{})
	if !d.allowRestart("x") || d.allowRestart("x") || !d.allowRestart("y") {
		t.Error("want exactly one immediate restart per instance")
	}
	for range 10 {
		d.backoffs["x"].next = time.Time{}
		d.allowRestart("x")
	}
	if got := d.backoffs["x"].delay; got != maxBackoff {
		t.Errorf("delay = %s, want maxBackoff", got)
	}
	d.maybeResetBackoff("x", true, state{Phase: phaseRunning})
	if d.backoffs["x"] == nil {
		t.Error("backoff was reset before the instance was stable")
	}
	startedAt := time.Now().Add(-stableUptime - time.Second)
	d.maybeResetBackoff("x", true, state{Phase: phaseRunning, StartedAt: &startedAt})
	if d.backoffs["x"] != nil {
		t.Error("backoff was not reset for a stable instance")
	}
}

func TestSupervisorLockIsExclusive(t *testing.T) {
	inst := instanceDir(t.TempDir())
	if alive, err := inst.alive(); alive || err != nil {
		t.Errorf("alive() without a lock = %t, %v; want false", alive, err)
	}
	lock, err := inst.acquireLock(time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if alive, err := inst.alive(); !alive || err != nil {
		t.Errorf("alive() while locked = %t, %v; want true", alive, err)
	}
	if inst.signal(syscall.SIGKILL) {
		t.Error("signal() succeeded without a supervisor")
	}
	if _, err := inst.acquireLock(50 * time.Millisecond); err == nil || !strings.Contains(err.Error(), "acquire lock") {
		t.Errorf("second acquireLock() = %v, want a lock error", err)
	}
	err = inst.adoptLock(os.Stdin)
	if err == nil || !strings.Contains(err.Error(), "only the agent starts supervisors") {
		t.Errorf("adoptLock(wrong file) = %v, want it rejected", err)
	}
	if err := inst.adoptLock(lock); err != nil {
		t.Error(err)
	}
	if data, err := os.ReadFile(inst.path(lockFile)); err != nil || string(data) != fmt.Sprint(os.Getpid()) {
		t.Errorf("lock file = %q, %v; want this process's PID", data, err)
	}
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	if alive, err := inst.alive(); alive || err != nil {
		t.Errorf("alive() after unlocking = %t, %v; want false", alive, err)
	}
}

func TestCreateRejectsUnsafeNames(t *testing.T) {
	d := New(Config{Dir: t.TempDir()})
	for _, s := range []Spec{
		{Identity: workload.Identity{App: ".."}, ID: "x"},
		{Identity: workload.Identity{App: "a"}, ID: "../x"},
		{Identity: workload.Identity{App: ""}, ID: "x"},
		{Identity: workload.Identity{App: "a/b"}, ID: "x"},
		{Identity: workload.Identity{App: ".new-1"}, ID: "x"},
	} {
		if err := d.Create(s, nil); err == nil {
			t.Errorf("Create(%+v) succeeded, want an error", s)
		}
	}
	if leftovers, err := filepath.Glob(filepath.Join(d.dir, "*")); err != nil || len(leftovers) != 0 {
		t.Errorf("leftover files = %q, %v; want none", leftovers, err)
	}
}
