package process

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// Follow emits each line once, even if the log rotates between polls, and
// returns when the log directory is removed.
func TestFollowAcrossRotations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := New(Config{Dir: t.TempDir()})
		dir := filepath.Join(d.dir, "app_1", "dep_1", logDir)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		output := openLog(dir)
		write := func(lines, size int) {
			for range lines {
				time.Sleep(time.Microsecond)
				output.write("stdout", []string{strings.Repeat("x", size)})
			}
		}
		write(10, 10)
		var got []api.LogLine
		done := make(chan error)
		go func() {
			after := time.Now().Add(-3500 * time.Nanosecond)
			done <- d.Follow(t.Context(), "dep_1", after, func(l api.LogLine) error {
				got = append(got, l)
				return nil
			})
		}()
		expect := func(desc string, want int) {
			t.Helper()
			time.Sleep(time.Second)
			synctest.Wait()
			for i := range got[1:] {
				if !got[i+1].At.After(got[i].At) {
					t.Errorf("%s: timestamp %v is not later than %v", desc, got[i+1].At, got[i].At)
				}
			}
			if len(got) != want {
				t.Errorf("%s: %d lines, want %d", desc, len(got), want)
			}
			got = got[:1] // the first line stays, so later counts are 1 + the new lines
		}
		expect("existing lines", 4)
		write(5, 10)
		expect("appended lines", 1+5)
		write(1000, 1500) // causes one rotation
		expect("after rotation", 1+1000)
		lines := 0
		for rotated := false; !rotated; rotated = output.size == 0 { // stop before the next file is created
			write(1, 1900)
			lines++
		}
		expect("no current file", 1+lines)
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		if err := <-done; err != nil {
			t.Errorf("Follow() after removal = %v, want nil", err)
		}
	})
}

func TestRead(t *testing.T) {
	d := New(Config{Dir: t.TempDir()})
	dir := filepath.Join(d.dir, "app_1", "dep_1", logDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	output := openLog(dir)
	output.write("stdout", []string{"1", "2", "3"})
	output.write("stderr", []string{"4", "5"})
	all, err := d.Tail("dep_1", 10)
	if err != nil || len(all) != 5 {
		t.Fatalf("Tail() = %+v, %v; want 5 lines", all, err)
	}
	for _, c := range []struct {
		after time.Time
		limit int
		want  string
	}{
		{time.Time{}, -1, "12345"},
		{time.Time{}, 2, "45"},
		{time.Time{}, 0, ""},
		{all[1].At, -1, "345"},
		{all[1].At, 4, "345"},
		{all[1].At, 1, "5"},
		{all[4].At, -1, ""},
	} {
		got := ""
		err := d.Read(t.Context(), "dep_1", c.after, c.limit, func(l api.LogLine) error {
			got += l.Line
			return nil
		})
		if err != nil || got != c.want {
			t.Errorf("Read(limit %d, after %v) = %q, %v; want %q", c.limit, c.after, got, err, c.want)
		}
	}
	errStop := errors.New("stop")
	err = d.Read(t.Context(), "dep_1", time.Time{}, -1, func(api.LogLine) error { return errStop })
	if !errors.Is(err, errStop) {
		t.Errorf("Read() = %v, want the callback's error", err)
	}
	if err := d.Read(t.Context(), "dep_2", time.Time{}, -1, nil); err == nil {
		t.Error("Read() of an unknown instance succeeded")
	}
}

// Sequence numbers restart if the log files are deleted.
func TestTailerHandlesDeletedLog(t *testing.T) {
	dir := t.TempDir()
	next := func(tr *tailer, want int) {
		t.Helper()
		lines, err := tr.next(func(oldest Line, _ int) bool { return oldest.Seq <= tr.seq+1 })
		if err != nil || len(lines) != want {
			t.Errorf("next() = %+v, %v; want %d lines", lines, err, want)
		}
	}
	tr := &tailer{dir: dir}
	next(tr, 0)
	openLog(dir).write("stdout", []string{"1", "2", "3"})
	next(tr, 3)
	if err := os.Remove(logFile(dir, 0)); err != nil {
		t.Fatal(err)
	}
	next(tr, 0)
	openLog(dir).write("stdout", []string{"1", "2"})
	next(tr, 2)
	next(tr, 0)
}
