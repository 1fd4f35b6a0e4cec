package dispatch_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
)

// crashDuring stops the agent while a command of the given kind is running.
func (r *rig) begin(kind string) {
	r.t.Helper()
	r.handle = r.slowly
	r.take(r.item(r.command("cmd_1", kind, names("a", "web"))))
	time.Sleep(10 * time.Second)
	r.end()
	r.handle = func(context.Context, string) ([]string, error) { return nil, nil }
}

func TestShutdownLeavesACommandBegun(t *testing.T) {
	bubble(t, func(r *rig) {
		r.handle = r.slowly
		r.take(r.stopOf("cmd_1", "a", "web"), r.stopOf("cmd_2", "a", "next"))
		time.Sleep(10 * time.Second)
		r.restart()
		synctest.Wait()
		r.at("cmd_1", journal.Started)
		r.at("cmd_2", journal.Accepted)
		if r.results() != 0 {
			t.Error("a result was reported for an interrupted command")
		}
		r.Wait()
		r.saw("web", "web", "next")
		if result := r.ended("cmd_1", api.OutcomeSucceeded, ""); result.Attempt != 2 {
			t.Errorf("result = %+v, want attempt 2", result)
		}
		r.ended("cmd_2", api.OutcomeSucceeded, "")
	})
}

func TestShutdownKeepsASuccess(t *testing.T) {
	bubble(t, func(r *rig) {
		r.handle = func(ctx context.Context, _ string) ([]string, error) {
			<-ctx.Done()
			return []string{"dep_1"}, nil
		}
		r.take(r.stopOf("cmd_1", "a", "web"))
		synctest.Wait()
		r.restart()
		r.Wait()
		r.saw("web")
		r.ended("cmd_1", api.OutcomeSucceeded, "")
	})
}

func TestRepeatableCommandHasThreeAttempts(t *testing.T) {
	bubble(t, func(r *rig) {
		r.handle = r.slowly
		r.take(r.stopOf("cmd_1", "a", "web"), r.stopOf("cmd_2", "a", "next"))
		for range 3 {
			time.Sleep(10 * time.Second)
			r.restart()
		}
		r.Wait()
		r.saw("web", "web", "web", "next")
		result := r.ended("cmd_1", api.OutcomeUnknown, "interrupted")
		if result.Attempt != 3 || !strings.Contains(result.Error, "exited 3 times") || result.StartedAt == nil {
			t.Errorf("result = %+v, want an interruption after 3 attempts", result)
		}
		r.ended("cmd_2", api.OutcomeSucceeded, "")
	})
}

func TestProbedCommand(t *testing.T) {
	for name, c := range map[string]struct {
		look   func(ctx context.Context) (bool, error)
		again  bool
		status api.Outcome
		words  string
	}{
		"took effect": {look: func(context.Context) (bool, error) { return true, nil }, status: api.OutcomeSucceeded},
		"no effect":   {look: func(context.Context) (bool, error) { return false, nil }, again: true, status: api.OutcomeSucceeded},
		"probe fails": {
			look:   func(context.Context) (bool, error) { return false, errors.New("engine unavailable") },
			status: api.OutcomeUnknown, words: "whether it took effect: engine unavailable",
		},
		"probe panics": {
			look:   func(context.Context) (bool, error) { panic("boom") },
			status: api.OutcomeUnknown, words: "panicked in restart: boom",
		},
		"probe times out": {
			look:   func(ctx context.Context) (bool, error) { <-ctx.Done(); return false, ctx.Err() },
			status: api.OutcomeUnknown, words: "timed out after 5m0s",
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(r *rig) {
				r.begin("restart")
				r.look = c.look
				r.start()
				r.take(r.stopOf("cmd_2", "a", "next"))
				r.Wait()
				reason := ""
				if c.status == api.OutcomeUnknown {
					reason = "interrupted"
				}
				result := r.ended("cmd_1", c.status, reason)
				if !strings.Contains(result.Error, c.words) {
					t.Errorf("error = %q, want it to contain %q", result.Error, c.words)
				}
				want := []string{"web"}
				if c.again {
					want = append(want, "web")
				} else if c.status == api.OutcomeSucceeded && !strings.Contains(string(result.Output), "probed") {
					t.Errorf("output = %s, want the probe's output", result.Output)
				}
				r.saw(append(want, "next")...)
			})
		})
	}
}

// The original fingerprint must survive crashes during the probe. Otherwise a
// command that already took effect would run again.
func TestProbeKnowsWhatWasThere(t *testing.T) {
	bubble(t, func(r *rig) {
		r.begin("restart")
		looks := 0
		r.look = func(ctx context.Context) (bool, error) {
			if looks++; looks < 3 {
				<-ctx.Done() // block until the next restart
				return false, ctx.Err()
			}
			return true, nil
		}
		r.start()
		for range 2 {
			time.Sleep(20 * time.Second)
			r.restart()
		}
		r.Wait()
		r.saw("web")
		r.ended("cmd_1", api.OutcomeSucceeded, "")
	})
}

func TestNothingBeginsBlindly(t *testing.T) {
	bubble(t, func(r *rig) {
		r.look = func(context.Context) (bool, error) { return false, errors.New("engine unavailable") }
		r.take(r.restartOf("cmd_1", "a", "web"))
		r.Wait()
		r.saw()
		if result := r.ended("cmd_1", api.OutcomeFailed, ""); result.Error != "engine unavailable" || result.Attempt != 0 {
			t.Errorf("result = %+v, want the probe's error and no attempts", result)
		}
	})
}

// After a restart the agent may have a different version or tier. A command it
// can no longer run is reported as rejected only if it never started.
func TestNextProcessMayNotRunIt(t *testing.T) {
	for name, change := range map[string]func(r *rig){
		"unsupported kind": func(r *rig) { r.without = "stop" },
		"lower tier":       func(r *rig) { r.lowered(api.TierObserve) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(r *rig) {
				r.handle = r.slowly
				r.take(r.stopOf("cmd_1", "a", "web"), r.stopOf("cmd_2", "a", "next"))
				time.Sleep(10 * time.Second)
				change(r)
				r.restart()
				r.Wait()
				r.saw("web")
				if result := r.ended("cmd_1", api.OutcomeUnknown, "interrupted"); result.Attempt != 1 || result.StartedAt == nil {
					t.Errorf("result = %+v, want attempt 1 and a start time", result)
				}
				reason := "invalid"
				if r.tier != nil {
					reason = "tier_too_low"
				}
				r.ended("cmd_2", api.OutcomeRejected, reason)
			})
		})
	}
}

// fillDisk uses all free space on dir's file system until free is called.
func filled(t *testing.T, dir string) (free func()) {
	t.Helper()
	path := filepath.Join(dir, "filler")
	file, err := os.Create(path)
	for err == nil {
		_, err = file.Write(make([]byte, 4096))
	}
	if file == nil {
		t.Fatal(err)
	}
	return func() {
		if err := errors.Join(os.Remove(path), file.Close()); err != nil {
			t.Error(err)
		}
	}
}

// resultCount returns the number of result notifications.
func (r *rig) results() (n int) {
	r.note(func() { n = r.done })
	return n
}

// runCount returns the number of handler calls.
func (r *rig) runs() (n int) {
	r.note(func() { n = len(r.ran) })
	return n
}

// If the disk is full when a handler returns, the command completes once space
// is available, without an agent restart.
func TestFullDiskIsWaitedFor(t *testing.T) {
	dir := durabletest.SmallDisk(t, 1<<20)
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, filepath.Join(dir, "journal.db"))
		r.start()
		defer r.end()
		free := func() {}
		r.handle = func(ctx context.Context, app string) ([]string, error) {
			if app == "web" && r.runs() == 1 {
				free = filled(t, dir)
			}
			return []string{strings.Repeat("x", 60_000)}, nil
		}
		r.take(r.stopOf("cmd_1", "a", "web"), r.stopOf("cmd_2", "a", "next"))
		time.Sleep(time.Second / 2)
		synctest.Wait()
		r.at("cmd_1", journal.Started)
		free()
		r.Wait()
		if result := r.ended("cmd_1", api.OutcomeSucceeded, ""); result.Attempt != 2 || len(result.Output) < 60_000 {
			t.Errorf("result = %+v, want attempt 2 and the full output", result)
		}
		r.ended("cmd_2", api.OutcomeSucceeded, "")
	})
}

// A deploy that cannot be journaled as superseded keeps its place in the queue,
// so the newest deploy still runs last.
func TestFullDiskWhileGivingWay(t *testing.T) {
	dir := durabletest.SmallDisk(t, 2<<20)
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, filepath.Join(dir, "journal.db"))
		r.start()
		defer r.end()
		r.handle = r.slowly
		for i := range 20 { // padding that puts cmd_a and cmd_z on different pages
			id := fmt.Sprintf("cmd_m%d", i)
			if _, err := r.journal.Receive(id, 1, `{}`); err != nil {
				t.Fatal(err)
			}
			if err := r.journal.Refuse(id, "not_found"); err != nil {
				t.Fatal(err)
			}
		}
		r.take(r.stopOf("cmd_y", "a", "first"))
		synctest.Wait()
		large := strings.Replace(deployment("a", "older"), "{", fmt.Sprintf(`{"env": {"A": %q}, `, strings.Repeat("x", 200_000)), 1)
		r.take(r.item(r.command("cmd_a", "deploy", large)))
		newest := r.deployOf("cmd_z", "a", "newest")
		free := filled(t, dir)
		r.exhaust()
		r.take(newest)
		r.at("cmd_a", journal.Accepted)
		r.at("cmd_z", journal.Accepted)
		free()
		r.Wait()
		r.saw("first", "older", "newest")
		r.ended("cmd_a", api.OutcomeSucceeded, "")
	})
}

// fillJournal uses up the journal file's free pages, leaving only small gaps.
func (r *rig) exhaust() {
	n := 0
	for size := 400_000; size > 20_000; {
		n++
		// The high sequence number sorts these entries last.
		if _, err := r.journal.Receive(fmt.Sprintf("cmd_f%d", n), 1<<40, strings.Repeat(" ", size)); err != nil {
			size = size * 3 / 4
		}
	}
}
