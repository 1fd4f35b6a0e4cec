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
)

// Lines of any length get consecutive sequence numbers across rotations.
func TestLogTurnsAndGoesOn(t *testing.T) {
	dir := t.TempDir()
	var in strings.Builder
	const lines = 30_000
	for i := range lines {
		in.WriteString(strings.Repeat("y", i%300) + "\n")
	}
	in.WriteString(strings.Repeat("z", 1<<20) + "\nunterminated")
	for range 2 { // a second supervisor continues the numbering
		l := openLog(dir)
		var both sync.WaitGroup
		for _, stream := range []string{"stdout", "stderr"} {
			both.Go(func() { l.copy(stream, strings.NewReader(in.String())) })
		}
		both.Wait()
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

func TestLogAfterABreak(t *testing.T) {
	dir := t.TempDir()
	l := openLog(dir)
	l.write("stdout", []string{"one"})
	if _, err := l.file.WriteString(`{"seq": 2, "line": "hal`); err != nil {
		t.Fatal(err)
	}
	l.broken = true
	l.write("stdout", []string{"three"})
	if err := l.close(); err != nil {
		t.Fatal(err)
	}
	got, err := readLines(dir, 10)
	if err != nil || len(got) != 2 || got[1].Line != "three" {
		t.Errorf("readLines() = %+v, %v; want lines one and three", got, err)
	}
}

func TestWanted(t *testing.T) {
	ok, bad := &Exit{}, &Exit{Code: 1}
	for _, c := range []struct {
		w    wish
		s    state
		want bool
	}{
		{wish{}, state{Phase: living}, false},
		{wish{Stopped: true, Restart: Always}, state{Phase: stopped}, false},
		{wish{Up: true, Restart: Never}, state{Phase: living}, false},
		{wish{Up: true, Restart: Always}, state{Phase: living}, true},
		{wish{Up: true, Restart: Always}, state{Phase: ended, Exit: ok}, true},
		{wish{Up: true, Restart: Always}, state{Phase: stopped, Exit: ok}, true}, // stopped by a system shutdown
		{wish{Up: true, Restart: OnFailure}, state{Phase: resting, Exit: bad}, true},
		{wish{Up: true, Restart: OnFailure}, state{Phase: ended, Exit: ok}, false},
		{wish{Up: true, Restart: OnFailure}, state{Phase: ended, Exit: bad, Streak: 1}, true},
		{wish{Up: true, Restart: OnFailure}, state{Phase: ended, Exit: bad, Streak: 6}, false},
		{wish{Up: true, Restart: OnFailure}, state{Phase: ended, StartError: "not found", Streak: 1}, true},
	} {
		if got := wanted(c.w, c.s); got != c.want {
			t.Errorf("shouldRun(%+v, %+v) = %t, want %t", c.w, c.s, got, c.want)
		}
	}
}

func TestPolicy(t *testing.T) {
	at := folder(t.TempDir())
	if err := save(at, specFile, spec{}); err != nil {
		t.Fatal(err)
	}
	start := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for _, c := range []struct {
		restart RestartPolicy
		code    int
		lived   time.Duration
		lives   int // total runs; 0 means unlimited
	}{
		{Never, 0, time.Second, 1},
		{Never, 1, time.Hour, 1},
		{OnFailure, 0, time.Second, 1},
		{OnFailure, 1, time.Second, 6},
		{OnFailure, 1, healthy, 0},
		{Always, 0, time.Second, 0},
		{Always, 1, time.Second, 0},
	} {
		if err := save(at, wishFile, wish{Up: true, Restart: c.restart}); err != nil {
			t.Fatal(err)
		}
		s := &supervisor{at: at}
		s.state.StartedAt, s.state.Exit = &start, &Exit{Code: c.code, At: start.Add(c.lived)}
		lives := 1
		for ; lives < 20 && s.another(); lives++ {
		}
		if lives != c.lives && !(c.lives == 0 && lives == 20) {
			t.Errorf("%s, code %d after %s: %d runs, want %d", c.restart, c.code, c.lived, lives, c.lives)
		}
	}
}

func TestDue(t *testing.T) {
	d := New(Config{})
	if !d.due("x") || d.due("x") || !d.due("y") {
		t.Error("want exactly one immediate restart per instance")
	}
	for range 10 {
		d.again["x"].next = time.Time{}
		d.due("x")
	}
	if got := d.again["x"].delay; got != longestPause {
		t.Errorf("delay = %s, want maxBackoff", got)
	}
	d.rested("x", true, state{Phase: living})
	if d.again["x"] == nil {
		t.Error("backoff was reset before the instance was stable")
	}
	long := time.Now().Add(-healthy - time.Second)
	d.rested("x", true, state{Phase: living, StartedAt: &long})
	if d.again["x"] != nil {
		t.Error("backoff was not reset for a stable instance")
	}
}

func TestOneSupervisor(t *testing.T) {
	at := folder(t.TempDir())
	if alive, err := at.alive(); alive || err != nil {
		t.Errorf("alive() without a lock = %t, %v; want false", alive, err)
	}
	lock, err := at.hold(time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if alive, err := at.alive(); !alive || err != nil {
		t.Errorf("alive() while locked = %t, %v; want true", alive, err)
	}
	if at.signal(syscall.SIGKILL) {
		t.Error("signal() succeeded without a supervisor")
	}
	if _, err := at.hold(50 * time.Millisecond); err == nil || !strings.Contains(err.Error(), "acquire lock") {
		t.Errorf("second acquireLock() = %v, want a lock error", err)
	}
	if err := at.take(os.Stdin); err == nil || !strings.Contains(err.Error(), "only the agent starts supervisors") {
		t.Errorf("adoptLock(wrong file) = %v, want it rejected", err)
	}
	if err := at.take(lock); err != nil {
		t.Error(err)
	}
	if text, err := os.ReadFile(at.path(lockFile)); err != nil || string(text) != fmt.Sprint(os.Getpid()) {
		t.Errorf("lock file = %q, %v; want this process's PID", text, err)
	}
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	if alive, err := at.alive(); alive || err != nil {
		t.Errorf("alive() after unlocking = %t, %v; want false", alive, err)
	}
}

func TestNamesStayInside(t *testing.T) {
	d := New(Config{Dir: t.TempDir()})
	for _, s := range []Spec{{App: "..", ID: "x"}, {App: "a", ID: "../x"}, {App: "", ID: "x"}, {App: "a/b", ID: "x"}, {App: ".new-1", ID: "x"}} {
		if err := d.Create(t.Context(), s, nil); err == nil {
			t.Errorf("Create(%+v) succeeded, want an error", s)
		}
	}
	if left, err := filepath.Glob(filepath.Join(d.dir, "*")); err != nil || len(left) != 0 {
		t.Errorf("leftover files = %q, %v; want none", left, err)
	}
}
