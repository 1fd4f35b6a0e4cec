package dispatch_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/api"
)

func TestLanesRunInOrderAndSideBySide(t *testing.T) {
	bubble(t, func(r *rig) {
		r.handle = r.slowly
		began := time.Now()
		if !r.Idle() {
			t.Error("Idle() = false before any command")
		}
		r.take(r.stopOf("cmd_1", "a", "a-1"), r.restartOf("cmd_2", "a", "a-2"), r.deployOf("cmd_3", "a", "a-3"), r.stopOf("cmd_4", "b", "b-1"))
		if r.Idle() {
			t.Error("Idle() = true with four commands pending")
		}
		r.Wait()
		if took := time.Since(began); took != 3*time.Minute {
			t.Errorf("three commands in one lane took %v, want 3m", took)
		}
		inOrder(t, r.ran, "a-1", "a-2", "a-3")
		if i := slices.Index(r.ran, "b-1"); i < 0 || i > 1 {
			t.Errorf("run order = %v, want b-1 to start immediately", r.ran)
		}
		if !r.Idle() {
			t.Error("Idle() = false after all commands finished")
		}
	})
}

// Lowering the tier rejects queued commands but does not affect running ones.
func TestTierIsLoweredMeanwhile(t *testing.T) {
	bubble(t, func(r *rig) {
		r.handle = r.slowly
		r.take(r.deployOf("cmd_1", "a", "running"))
		time.Sleep(time.Second) // let it start so that it is not superseded
		r.take(r.restartOf("cmd_2", "a", "operates"), r.deployOf("cmd_3", "a", "deploys"))
		time.Sleep(10 * time.Second)
		r.lowered(api.TierOperate)
		r.take(r.deployOf("cmd_4", "b", "new"))
		r.Wait()
		r.saw("running", "operates")
		r.ended("cmd_1", api.OutcomeSucceeded, "")
		r.ended("cmd_2", api.OutcomeSucceeded, "")
		r.ended("cmd_3", api.OutcomeRejected, "tier_too_low")
		r.ended("cmd_4", api.OutcomeRejected, "tier_too_low")
	})
}

// checkOrder verifies that the elements of want appear in seen, in order.
func inOrder(t *testing.T, seen []string, want ...string) {
	t.Helper()
	got := slices.DeleteFunc(slices.Clone(seen), func(s string) bool { return !slices.Contains(want, s) })
	if !slices.Equal(got, want) {
		t.Errorf("order = %v, want %v", got, want)
	}
}

func TestAtMostEightAtOnce(t *testing.T) {
	bubble(t, func(r *rig) {
		var now, most atomic.Int32
		r.handle = func(ctx context.Context, app string) ([]string, error) {
			n := now.Add(1)
			defer now.Add(-1)
			for old := most.Load(); n > old && !most.CompareAndSwap(old, n); old = most.Load() {
			}
			return r.slowly(ctx, app)
		}
		began := time.Now()
		var items []json.RawMessage
		for i := range 20 {
			items = append(items, r.stopOf(fmt.Sprintf("cmd_%d", i), fmt.Sprintf("lane_%d", i), "web"))
		}
		r.take(items...)
		r.Wait()
		if most.Load() != 8 || time.Since(began) != 3*time.Minute {
			t.Errorf("peak concurrency = %d, duration = %v; want 8, 3m", most.Load(), time.Since(began))
		}
		if list, err := r.journal.List(journal.Finished); len(list) != 20 || err != nil {
			t.Errorf("finished commands = %d, %v; want 20", len(list), err)
		}
	})
}

// An older deploy must never finish after a newer one and overwrite it.
func TestQueuedDeployGivesWayToANewerOne(t *testing.T) {
	bubble(t, func(r *rig) {
		r.handle = r.slowly
		r.take(r.deployOf("cmd_1", "a", "a-1"))
		synctest.Wait() // let it start
		r.take(
			r.restartOf("cmd_2", "a", "a-2"),
			r.deployOf("cmd_3", "a", "a-3"),
			r.deployOf("cmd_4", "b", "b-4"),
			r.stopOf("cmd_5", "a", "a-5"),
			r.deployOf("cmd_6", "a", "a-6"),
			r.restartOf("cmd_7", "a", "a-7"),
		)
		old := r.ended("cmd_3", api.OutcomeSuperseded, "newer_command")
		if !strings.Contains(old.Error, "cmd_6") || old.StartedAt != nil || old.Attempt != 0 {
			t.Errorf("result = %+v, want superseded by cmd_6 without starting", old)
		}
		r.Wait()
		inOrder(t, r.ran, "a-1", "a-2", "a-5", "a-6", "a-7")
		if slices.Contains(r.ran, "a-3") {
			t.Error("the superseded command ran")
		}
		for _, id := range []string{"cmd_1", "cmd_2", "cmd_4", "cmd_5", "cmd_6", "cmd_7"} {
			r.ended(id, api.OutcomeSucceeded, "")
		}
	})
}

// Marking a started deploy as superseded would hide its effects.
func TestBegunDeployDoesNotGiveWay(t *testing.T) {
	bubble(t, func(r *rig) {
		r.handle = r.slowly
		r.take(r.restartOf("cmd_1", "a", "a-1"), r.deployOf("cmd_2", "a", "a-2"))
		if _, err := r.journal.Start("cmd_2", ""); err != nil {
			t.Fatal(err)
		}
		r.restart()
		synctest.Wait()
		r.take(r.deployOf("cmd_3", "a", "a-3"))
		r.Wait()
		inOrder(t, r.ran, "a-2", "a-3")
		r.ended("cmd_2", api.OutcomeSucceeded, "")
	})
}

func TestPanicIsThisCommandsFailure(t *testing.T) {
	bubble(t, func(r *rig) {
		r.handle = func(_ context.Context, app string) ([]string, error) {
			if app == "bug" {
				panic(errors.New("boom"))
			}
			return nil, nil
		}
		r.take(r.stopOf("cmd_1", "a", "bug"), r.stopOf("cmd_2", "a", "web"))
		r.Wait()
		if result := r.ended("cmd_1", api.OutcomeFailed, ""); !strings.Contains(result.Error, "panicked in stop: boom") || result.Attempt != 1 {
			t.Errorf("result = %+v, want the panic message and attempt 1", result)
		}
		r.ended("cmd_2", api.OutcomeSucceeded, "")
	})
}

func TestDeadlineEndsAHandlerThatIsStuck(t *testing.T) {
	bubble(t, func(r *rig) {
		began := time.Now()
		r.handle = func(ctx context.Context, app string) ([]string, error) {
			switch app {
			case "stuck":
				<-ctx.Done()
				return nil, ctx.Err()
			case "custom-error":
				<-ctx.Done()
				return nil, errors.New("engine did not respond")
			case "inner":
				return nil, fmt.Errorf("query registry: %w", context.DeadlineExceeded)
			}
			return nil, nil
		}
		r.take(r.stopOf("cmd_1", "a", "stuck"), r.deployOf("cmd_2", "b", "custom-error"), r.stopOf("cmd_3", "c", "inner"), r.stopOf("cmd_4", "a", "web"))
		r.Wait()
		if took := time.Since(began); took != api.Deploy.Timeout() {
			t.Errorf("commands took %v, want the deploy timeout", took)
		}
		for id, want := range map[string]string{
			"cmd_1": "timed out after 5m0s: context deadline exceeded",
			"cmd_2": "timed out after 15m0s: engine did not respond",
			"cmd_3": "query registry: context deadline exceeded",
		} {
			if result := r.ended(id, api.OutcomeFailed, ""); result.Error != want {
				t.Errorf("%s: error = %q, want %q", id, result.Error, want)
			}
		}
		if e := r.entry("cmd_1"); e.EndedAt.Sub(began) != api.Stop.Timeout() {
			t.Errorf("cmd_1 finished after %v, want the stop timeout", e.EndedAt.Sub(began))
		}
		r.ended("cmd_4", api.OutcomeSucceeded, "")
	})
}

// A handler that ignores cancellation blocks only its own lane, and only until
// it returns.
func TestHandlerThatIgnoresItsDeadline(t *testing.T) {
	bubble(t, func(r *rig) {
		hangs := make(chan struct{})
		r.handle = func(_ context.Context, app string) ([]string, error) {
			if app == "stuck" {
				<-hangs
			}
			return nil, nil
		}
		var items []json.RawMessage
		for i := range 8 { // occupy every slot
			items = append(items, r.stopOf(fmt.Sprint("cmd_", i), fmt.Sprint("lane_", i), "stuck"))
		}
		r.take(append(items, r.stopOf("cmd_other", "other", "other"), r.stopOf("cmd_next", "lane_0", "next"))...)
		time.Sleep(api.Stop.Timeout() + time.Minute)
		for i := range 8 {
			result := r.ended(fmt.Sprint("cmd_", i), api.OutcomeUnknown, "stuck")
			if !strings.HasPrefix(result.Error, "timed out after 5m0s: handler is still running") || result.StartedAt == nil {
				t.Errorf("result = %+v, want a timeout and a start time", result)
			}
		}
		r.ended("cmd_other", api.OutcomeSucceeded, "")
		r.at("cmd_next", journal.Accepted)
		close(hangs)
		r.Wait()
		r.ended("cmd_next", api.OutcomeSucceeded, "")
		if n := r.runs(); n != 10 {
			t.Errorf("handler calls = %d, want 10", n)
		}
	})
}

// Shutdown abandons a stuck handler, and the next process recovers the command.
func TestShutdownWhileAHandlerIsStuck(t *testing.T) {
	bubble(t, func(r *rig) {
		hangs := make(chan struct{})
		defer close(hangs)
		r.handle = func(_ context.Context, app string) ([]string, error) {
			if r.runs() == 1 {
				<-hangs
			}
			return nil, nil
		}
		r.take(r.stopOf("cmd_1", "a", "web"))
		synctest.Wait()
		told := time.Now()
		r.restart()
		if took := time.Since(told); took > time.Minute {
			t.Errorf("restart took %v, want at most 1m", took)
		}
		r.Wait()
		r.ended("cmd_1", api.OutcomeSucceeded, "")
	})
}

func TestFailuresKeepTheirCode(t *testing.T) {
	bubble(t, func(r *rig) {
		r.handle = func(_ context.Context, app string) ([]string, error) {
			if app == "coded" {
				return nil, fmt.Errorf("deploy: %w", api.Errorf(api.Conflict, "a newer revision is running"))
			}
			return nil, errors.New("image not found")
		}
		r.take(r.stopOf("cmd_1", "a", "coded"), r.stopOf("cmd_2", "a", "plain"))
		r.Wait()
		if result := r.ended("cmd_1", api.OutcomeFailed, "conflict"); result.Error != "a newer revision is running" {
			t.Errorf("result = %+v, want the API error's detail", result)
		}
		if result := r.ended("cmd_2", api.OutcomeFailed, ""); result.Error != "image not found" || result.StartedAt == nil || result.FinishedAt == nil {
			t.Errorf("result = %+v, want the handler's error and both timestamps", result)
		}
	})
}

// The server would reject an oversized result with a 400, losing it.
func TestResultsAreCutToTheLimits(t *testing.T) {
	for name, c := range map[string]struct{ text, begins, ends string }{
		"short":           {"no", "no", "no"},
		"exact":           {strings.Repeat("x", api.MaxMessage), "xxx", "xxx"},
		"one byte over":   {strings.Repeat("x", api.MaxMessage+1), "xxx", "x …"},
		"2-byte runes":    {strings.Repeat("é", api.MaxMessage), "éé", "é …"},
		"3-byte runes":    {"x" + strings.Repeat("€", api.MaxMessage), "x€", "€ …"},
		"4-byte runes":    {"xyz" + strings.Repeat("😀", api.MaxMessage), "xyz😀", "😀 …"},
		"invalid UTF-8":   {"x" + strings.Repeat("\xff€", 1000), "x\ufffd€", " …"},
		"NULs and quotes": {strings.Repeat("\x00\"\\<", 2000), "\x00\"", " …"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(r *rig) {
				r.handle = func(context.Context, string) ([]string, error) { return nil, errors.New(c.text) }
				r.take(r.stopOf("cmd_1", "a", "web"))
				r.Wait()
				got := r.ended("cmd_1", api.OutcomeFailed, "").Error
				if !utf8.ValidString(got) || len(got) > api.MaxMessage || len(got) < min(len(c.text), api.MaxMessage-8) {
					t.Errorf("%d bytes truncated to %d (valid UTF-8: %v), want valid text that fills the limit", len(c.text), len(got), utf8.ValidString(got))
				}
				if !strings.HasPrefix(got, c.begins) || !strings.HasSuffix(got, c.ends) {
					t.Errorf("error = %q...%q, want %q...%q",
						got[:min(len(got), 10)], got[max(len(got)-10, 0):], c.begins, c.ends)
				}
			})
		})
	}
}

func TestLargeOutputIsLeftOut(t *testing.T) {
	bubble(t, func(r *rig) {
		r.handle = func(_ context.Context, app string) ([]string, error) {
			// Each "<" is six bytes on the wire.
			return []string{strings.Repeat("<", map[string]int{"large": 11_000, "fits": 10_000}[app])}, nil
		}
		r.take(r.stopOf("cmd_1", "a", "large"), r.stopOf("cmd_2", "a", "fits"))
		r.Wait()
		if result := r.ended("cmd_1", api.OutcomeSucceeded, ""); result.Output != nil {
			t.Errorf("output has %d bytes, want none", len(result.Output))
		}
		var output api.StopResult
		err := json.Unmarshal(r.ended("cmd_2", api.OutcomeSucceeded, "").Output, &output)
		if err != nil || len(output.DeploymentIDs) != 1 || len(output.DeploymentIDs[0]) != 10_000 {
			t.Errorf("output = %v, %v; want it intact", output, err)
		}
	})
}
