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
func (f *fixture) crashDuring(kind string) {
	f.t.Helper()
	f.handle = f.slowHandler
	f.receive(f.item(f.command("cmd_1", kind, appPayload("a", "web"))))
	time.Sleep(10 * time.Second)
	f.shutdown()
	f.handle = func(context.Context, string) ([]string, error) { return nil, nil }
}

func TestInterruptedCommandResumesAfterRestart(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.handle = f.slowHandler
		f.receive(f.stopItem("cmd_1", "a", "web"), f.stopItem("cmd_2", "a", "next"))
		time.Sleep(10 * time.Second)
		f.restart()
		synctest.Wait()
		f.wantStep("cmd_1", journal.Started)
		f.wantStep("cmd_2", journal.Accepted)
		if f.resultCount() != 0 {
			t.Error("a result was reported for an interrupted command")
		}
		f.Wait()
		f.wantRuns("web", "web", "next")
		if result := f.wantResult("cmd_1", api.OutcomeSucceeded, ""); result.Attempt != 2 {
			t.Errorf("result = %+v, want attempt 2", result)
		}
		f.wantResult("cmd_2", api.OutcomeSucceeded, "")
	})
}

func TestSuccessDuringShutdownIsRecorded(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.handle = func(ctx context.Context, _ string) ([]string, error) {
			<-ctx.Done()
			return []string{"dep_1"}, nil
		}
		f.receive(f.stopItem("cmd_1", "a", "web"))
		synctest.Wait()
		f.restart()
		f.Wait()
		f.wantRuns("web")
		f.wantResult("cmd_1", api.OutcomeSucceeded, "")
	})
}

func TestRepeatableCommandHasThreeAttempts(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.handle = f.slowHandler
		f.receive(f.stopItem("cmd_1", "a", "web"), f.stopItem("cmd_2", "a", "next"))
		for range 3 {
			time.Sleep(10 * time.Second)
			f.restart()
		}
		f.Wait()
		f.wantRuns("web", "web", "web", "next")
		result := f.wantResult("cmd_1", api.OutcomeUnknown, "interrupted")
		if result.Attempt != 3 || !strings.Contains(result.Error, "exited 3 times") || result.StartedAt == nil {
			t.Errorf("result = %+v, want an interruption after 3 attempts", result)
		}
		f.wantResult("cmd_2", api.OutcomeSucceeded, "")
	})
}

func TestProbeDecidesCrashRecovery(t *testing.T) {
	for name, c := range map[string]struct {
		probe  func(ctx context.Context) (bool, error)
		retry  bool
		status api.Outcome
		substr string
	}{
		"took effect": {probe: func(context.Context) (bool, error) { return true, nil }, status: api.OutcomeSucceeded},
		"no effect": {
			probe: func(context.Context) (bool, error) { return false, nil }, retry: true, status: api.OutcomeSucceeded,
		},
		"probe fails": {
			probe:  func(context.Context) (bool, error) { return false, errors.New("engine unavailable") },
			status: api.OutcomeUnknown, substr: "whether it took effect: engine unavailable",
		},
		"probe panics": {
			probe:  func(context.Context) (bool, error) { panic("boom") },
			status: api.OutcomeUnknown, substr: "panicked in restart: boom",
		},
		"probe times out": {
			probe:  func(ctx context.Context) (bool, error) { <-ctx.Done(); return false, ctx.Err() },
			status: api.OutcomeUnknown, substr: "timed out after 1h0m0s",
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.crashDuring("restart")
				f.probe = c.probe
				f.start()
				f.receive(f.stopItem("cmd_2", "a", "next"))
				f.Wait()
				reason := ""
				if c.status == api.OutcomeUnknown {
					reason = "interrupted"
				}
				result := f.wantResult("cmd_1", c.status, reason)
				if !strings.Contains(result.Error, c.substr) {
					t.Errorf("error = %q, want it to contain %q", result.Error, c.substr)
				}
				want := []string{"web"}
				if c.retry {
					want = append(want, "web")
				} else if c.status == api.OutcomeSucceeded && !strings.Contains(string(result.Output), "probed") {
					t.Errorf("output = %s, want the probe's output", result.Output)
				}
				f.wantRuns(append(want, "next")...)
			})
		})
	}
}

// After a crash, the agent decides whether a command took effect by comparing the
// probe's fingerprint (see [dispatch.Probe]) with the one from before the command ran.
// That original fingerprint must survive further crashes during the probe. Otherwise a
// command that already took effect would run again.
func TestFingerprintSurvivesRepeatedCrashes(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.crashDuring("restart")
		probes := 0
		f.probe = func(ctx context.Context) (bool, error) {
			if probes++; probes < 3 {
				<-ctx.Done() // block until the next restart
				return false, ctx.Err()
			}
			return true, nil
		}
		f.start()
		for range 2 {
			time.Sleep(20 * time.Second)
			f.restart()
		}
		f.Wait()
		f.wantRuns("web")
		f.wantResult("cmd_1", api.OutcomeSucceeded, "")
	})
}

func TestProbeFailurePreventsStart(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.probe = func(context.Context) (bool, error) { return false, errors.New("engine unavailable") }
		f.receive(f.restartItem("cmd_1", "a", "web"))
		f.Wait()
		f.wantRuns()
		result := f.wantResult("cmd_1", api.OutcomeFailed, "")
		if result.Error != "engine unavailable" || result.Attempt != 0 {
			t.Errorf("result = %+v, want the probe's error and no attempts", result)
		}
	})
}

// After a restart the agent may have a different version or tier. A command it
// can no longer run is reported as rejected only if it never started.
func TestResumeRevalidatesCommands(t *testing.T) {
	for name, mutate := range map[string]func(f *fixture){
		"unsupported kind": func(f *fixture) { f.omitKind = "stop" },
		"lower tier":       func(f *fixture) { f.setTier(api.TierObserve) },
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(f *fixture) {
				f.handle = f.slowHandler
				f.receive(f.stopItem("cmd_1", "a", "web"), f.stopItem("cmd_2", "a", "next"))
				time.Sleep(10 * time.Second)
				mutate(f)
				f.restart()
				f.Wait()
				f.wantRuns("web")
				result := f.wantResult("cmd_1", api.OutcomeUnknown, "interrupted")
				if result.Attempt != 1 || result.StartedAt == nil {
					t.Errorf("result = %+v, want attempt 1 and a start time", result)
				}
				reason := "invalid"
				if f.tier != nil {
					reason = "tier_too_low"
				}
				f.wantResult("cmd_2", api.OutcomeRejected, reason)
			})
		})
	}
}

// fillDisk uses all free space on dir's file system until free is called.
func fillDisk(t *testing.T, dir string) (free func()) {
	t.Helper()
	filler := durabletest.Fill(t, dir)
	return func() {
		if err := os.Remove(filler); err != nil {
			t.Error(err)
		}
	}
}

// resultCount returns the number of result notifications.
func (f *fixture) resultCount() (n int) {
	f.locked(func() { n = f.notifications })
	return n
}

// runCount returns the number of handler calls.
func (f *fixture) runCount() (n int) {
	f.locked(func() { n = len(f.ran) })
	return n
}

// If the disk is full when a handler returns, the command completes once space
// is available, without an agent restart.
func TestCommandRetriesAfterFullDisk(t *testing.T) {
	dir := durabletest.SmallDisk(t, 1<<20)
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, filepath.Join(dir, "journal.db"))
		f.start()
		defer f.shutdown()
		free := func() {}
		f.handle = func(ctx context.Context, app string) ([]string, error) {
			if app == "web" && f.runCount() == 1 {
				free = fillDisk(t, dir)
			}
			return []string{strings.Repeat("x", 60_000)}, nil
		}
		f.receive(f.stopItem("cmd_1", "a", "web"), f.stopItem("cmd_2", "a", "next"))
		time.Sleep(time.Second / 2)
		synctest.Wait()
		f.wantStep("cmd_1", journal.Started)
		free()
		f.Wait()
		result := f.wantResult("cmd_1", api.OutcomeSucceeded, "")
		if result.Attempt != 2 || len(result.Output) < 60_000 {
			t.Errorf("result = %+v, want attempt 2 and the full output", result)
		}
		f.wantResult("cmd_2", api.OutcomeSucceeded, "")
	})
}

// A deploy that cannot be journaled as superseded keeps its place in the queue,
// so the newest deploy still runs last.
func TestSupersedeOnFullDiskPreservesOrder(t *testing.T) {
	dir := durabletest.SmallDisk(t, 2<<20)
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, filepath.Join(dir, "journal.db"))
		f.start()
		defer f.shutdown()
		f.handle = f.slowHandler
		for i := range 20 { // padding that puts cmd_a and cmd_z on different pages
			id := fmt.Sprintf("cmd_m%d", i)
			if _, err := f.journal.Receive(id, 1, `{}`); err != nil {
				t.Fatal(err)
			}
			if err := f.journal.Refuse(id, "not_found"); err != nil {
				t.Fatal(err)
			}
		}
		f.receive(f.stopItem("cmd_y", "a", "first"))
		synctest.Wait()
		prefix := fmt.Sprintf(`{"env": {"A": %q}, `, strings.Repeat("x", 200_000))
		large := strings.Replace(deployPayload("a", "older"), "{", prefix, 1)
		f.receive(f.item(f.command("cmd_a", "deploy", large)))
		newest := f.deployItem("cmd_z", "a", "newest")
		free := fillDisk(t, dir)
		f.fillJournal()
		f.receive(newest)
		f.wantStep("cmd_a", journal.Accepted)
		f.wantStep("cmd_z", journal.Accepted)
		free()
		f.Wait()
		f.wantRuns("first", "older", "newest")
		f.wantResult("cmd_a", api.OutcomeSucceeded, "")
	})
}

// fillJournal uses up the journal file's free pages, leaving only small gaps.
func (f *fixture) fillJournal() {
	n := 0
	for size := 400_000; size > 20_000; {
		n++
		// The high sequence number sorts these entries last.
		if _, err := f.journal.Receive(fmt.Sprintf("cmd_f%d", n), 1<<40, strings.Repeat(" ", size)); err != nil {
			size = size * 3 / 4
		}
	}
}
