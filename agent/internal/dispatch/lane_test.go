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

	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/api"
)

// A lane is a queue of commands, such as those for one app. The commands in a lane
// run in order, and different lanes run concurrently.
func TestLanesAreOrderedAndConcurrent(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.handle = f.slowHandler
		start := time.Now()
		if !f.Idle() {
			t.Error("Idle() = false before any command")
		}
		f.receive(f.stopItem("cmd_1", "a", "a-1"), f.restartItem("cmd_2", "a", "a-2"),
			f.deployItem("cmd_3", "a", "a-3"), f.stopItem("cmd_4", "b", "b-1"))
		if f.Idle() {
			t.Error("Idle() = true with four commands pending")
		}
		f.Wait()
		if elapsed := time.Since(start); elapsed != 3*time.Minute {
			t.Errorf("three commands in one lane took %v, want 3m", elapsed)
		}
		checkOrder(t, f.ran, "a-1", "a-2", "a-3")
		if i := slices.Index(f.ran, "b-1"); i < 0 || i > 1 {
			t.Errorf("run order = %v, want b-1 to start immediately", f.ran)
		}
		if !f.Idle() {
			t.Error("Idle() = false after all commands finished")
		}
	})
}

// Lowering the tier rejects queued commands but does not affect running ones.
func TestLoweredTierRejectsQueuedCommands(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.handle = f.slowHandler
		f.receive(f.deployItem("cmd_1", "a", "running"))
		time.Sleep(time.Second) // let it start so that it is not superseded
		f.receive(f.restartItem("cmd_2", "a", "operates"), f.deployItem("cmd_3", "a", "deploys"))
		time.Sleep(10 * time.Second)
		f.setTier(api.TierOperate)
		f.receive(f.deployItem("cmd_4", "b", "new"))
		f.Wait()
		f.wantRuns("running", "operates")
		f.wantResult("cmd_1", api.OutcomeSucceeded, "")
		f.wantResult("cmd_2", api.OutcomeSucceeded, "")
		f.wantResult("cmd_3", api.OutcomeRejected, "tier_too_low")
		f.wantResult("cmd_4", api.OutcomeRejected, "tier_too_low")
	})
}

// checkOrder verifies that the elements of want appear in seen, in order.
func checkOrder(t *testing.T, seen []string, want ...string) {
	t.Helper()
	got := slices.DeleteFunc(slices.Clone(seen), func(s string) bool { return !slices.Contains(want, s) })
	if !slices.Equal(got, want) {
		t.Errorf("order = %v, want %v", got, want)
	}
}

func TestConcurrencyLimit(t *testing.T) {
	withFixture(t, func(f *fixture) {
		var running, peak atomic.Int32
		f.handle = func(ctx context.Context, app string) ([]string, error) {
			n := running.Add(1)
			defer running.Add(-1)
			for old := peak.Load(); n > old && !peak.CompareAndSwap(old, n); old = peak.Load() {
			}
			return f.slowHandler(ctx, app)
		}
		start := time.Now()
		var items []json.RawMessage
		for i := range 20 {
			items = append(items, f.stopItem(fmt.Sprintf("cmd_%d", i), fmt.Sprintf("lane-%d", i), "web"))
		}
		f.receive(items...)
		f.Wait()
		if peak.Load() != 8 || time.Since(start) != 3*time.Minute {
			t.Errorf("peak concurrency = %d, duration = %v; want 8, 3m", peak.Load(), time.Since(start))
		}
		if list, err := f.journal.List(journal.Finished); len(list) != 20 || err != nil {
			t.Errorf("finished commands = %d, %v; want 20", len(list), err)
		}
	})
}

func TestBuildsDoNotDelayOtherCommands(t *testing.T) {
	withFixture(t, func(f *fixture) {
		release := make(chan struct{})
		var building atomic.Int32
		dispatch.Handle(f.Dispatcher, api.BuildImage, func(context.Context, api.BuildPayload) (api.BuildResult, error) {
			building.Add(1)
			<-release
			return api.BuildResult{}, nil
		})
		const payload = `{"task_id": "task_1", "app": "a", "service": "web", "platform": "linux/amd64", "slot": %d,
			"context": {"file_id": "file_1", "size_bytes": 1, "sha256": "%064[1]d"},
			"input_sha256": "%064[1]d", "timeout_s": 60}`
		for slot := range api.MaxConcurrentBuilds {
			f.receive(f.item(f.command(fmt.Sprintf("cmd_%d", slot), "build", fmt.Sprintf(payload, slot))))
		}
		f.receive(f.stopItem("cmd_stop", "a", "web"))
		synctest.Wait()
		finished, err := f.journal.List(journal.Finished)
		if building.Load() != api.MaxConcurrentBuilds || len(finished) != 1 || err != nil {
			t.Errorf("%d builds are running and %d commands finished (error: %v)", building.Load(), len(finished), err)
		}
		close(release)
		f.Wait()
	})
}

// An older deploy must never finish after a newer one and overwrite it.
func TestNewerDeploySupersedesQueuedDeploy(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.handle = f.slowHandler
		f.receive(f.deployItem("cmd_1", "a", "a-1"))
		synctest.Wait() // let it start
		f.receive(
			f.restartItem("cmd_2", "a", "a-2"),
			f.deployItem("cmd_3", "a", "a-3"),
			f.deployItem("cmd_4", "b", "b-4"),
			f.stopItem("cmd_5", "a", "a-5"),
			f.deployItem("cmd_6", "a", "a-6"),
			f.restartItem("cmd_7", "a", "a-7"),
		)
		old := f.wantResult("cmd_3", api.OutcomeSuperseded, "newer_command")
		if !strings.Contains(old.Error, "cmd_6") || old.StartedAt != nil || old.Attempt != 0 {
			t.Errorf("result = %+v, want superseded by cmd_6 without starting", old)
		}
		f.Wait()
		checkOrder(t, f.ran, "a-1", "a-2", "a-5", "a-6", "a-7")
		if slices.Contains(f.ran, "a-3") {
			t.Error("the superseded command ran")
		}
		for _, id := range []string{"cmd_1", "cmd_2", "cmd_4", "cmd_5", "cmd_6", "cmd_7"} {
			f.wantResult(id, api.OutcomeSucceeded, "")
		}
	})
}

// Marking a started deploy as superseded would hide its effects.
func TestStartedDeployIsNotSuperseded(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.handle = f.slowHandler
		f.receive(f.restartItem("cmd_1", "a", "a-1"), f.deployItem("cmd_2", "a", "a-2"))
		if _, err := f.journal.Start("cmd_2", ""); err != nil {
			t.Fatal(err)
		}
		f.restart()
		synctest.Wait()
		f.receive(f.deployItem("cmd_3", "a", "a-3"))
		f.Wait()
		checkOrder(t, f.ran, "a-2", "a-3")
		f.wantResult("cmd_2", api.OutcomeSucceeded, "")
	})
}

func TestPanicFailsOnlyItsCommand(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.handle = func(_ context.Context, app string) ([]string, error) {
			if app == "bug" {
				panic(errors.New("boom"))
			}
			return nil, nil
		}
		f.receive(f.stopItem("cmd_1", "a", "bug"), f.stopItem("cmd_2", "a", "web"))
		f.Wait()
		result := f.wantResult("cmd_1", api.OutcomeFailed, "")
		if !strings.Contains(result.Error, "panicked in stop: boom") || result.Attempt != 1 {
			t.Errorf("result = %+v, want the panic message and attempt 1", result)
		}
		f.wantResult("cmd_2", api.OutcomeSucceeded, "")
	})
}

func TestTimeoutCancelsHandler(t *testing.T) {
	withFixture(t, func(f *fixture) {
		start := time.Now()
		f.handle = func(ctx context.Context, app string) ([]string, error) {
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
		f.receive(f.stopItem("cmd_1", "a", "stuck"), f.deployItem("cmd_2", "b", "custom-error"),
			f.stopItem("cmd_3", "c", "inner"), f.stopItem("cmd_4", "a", "web"))
		f.Wait()
		if elapsed := time.Since(start); elapsed != api.Deploy.Timeout() {
			t.Errorf("commands took %v, want the deploy timeout", elapsed)
		}
		for id, want := range map[string]string{
			"cmd_1": "timed out after 1h0m0s: context deadline exceeded",
			"cmd_2": "timed out after 2h0m0s: engine did not respond",
			"cmd_3": "query registry: context deadline exceeded",
		} {
			if result := f.wantResult(id, api.OutcomeFailed, ""); result.Error != want {
				t.Errorf("%s: error = %q, want %q", id, result.Error, want)
			}
		}
		if e := f.entry("cmd_1"); e.EndedAt.Sub(start) != api.Stop.Timeout() {
			t.Errorf("cmd_1 finished after %v, want the stop timeout", e.EndedAt.Sub(start))
		}
		f.wantResult("cmd_4", api.OutcomeSucceeded, "")
	})
}

// A handler that ignores cancellation blocks only its own lane, and only until
// it returns.
func TestStuckHandlerBlocksOnlyItsLane(t *testing.T) {
	withFixture(t, func(f *fixture) {
		release := make(chan struct{})
		f.handle = func(_ context.Context, app string) ([]string, error) {
			if app == "stuck" {
				<-release
			}
			return nil, nil
		}
		var items []json.RawMessage
		for i := range 8 { // reach the concurrency limit
			items = append(items, f.stopItem(fmt.Sprint("cmd_", i), fmt.Sprint("lane-", i), "stuck"))
		}
		f.receive(append(items, f.stopItem("cmd_other", "other", "other"), f.stopItem("cmd_next", "lane-0", "next"))...)
		time.Sleep(api.Stop.Timeout() + time.Minute)
		for i := range 8 {
			result := f.wantResult(fmt.Sprint("cmd_", i), api.OutcomeUnknown, "stuck")
			const wantPrefix = "timed out after 1h0m0s: handler is still running"
			if !strings.HasPrefix(result.Error, wantPrefix) || result.StartedAt == nil {
				t.Errorf("result = %+v, want a timeout and a start time", result)
			}
		}
		f.wantResult("cmd_other", api.OutcomeSucceeded, "")
		f.wantStep("cmd_next", journal.Accepted)
		close(release)
		f.Wait()
		f.wantResult("cmd_next", api.OutcomeSucceeded, "")
		if n := f.runCount(); n != 10 {
			t.Errorf("handler calls = %d, want 10", n)
		}
	})
}

// Shutdown abandons a stuck handler, and the next process recovers the command.
func TestShutdownWhileAHandlerIsStuck(t *testing.T) {
	withFixture(t, func(f *fixture) {
		release := make(chan struct{})
		defer close(release)
		f.handle = func(_ context.Context, app string) ([]string, error) {
			if f.runCount() == 1 {
				<-release
			}
			return nil, nil
		}
		f.receive(f.stopItem("cmd_1", "a", "web"))
		synctest.Wait()
		start := time.Now()
		f.restart()
		if elapsed := time.Since(start); elapsed > time.Minute {
			t.Errorf("restart took %v, want at most 1m", elapsed)
		}
		f.Wait()
		f.wantResult("cmd_1", api.OutcomeSucceeded, "")
	})
}

func TestFailuresKeepTheirCode(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.handle = func(_ context.Context, app string) ([]string, error) {
			if app == "coded" {
				return nil, fmt.Errorf("deploy: %w", api.Errorf(api.Conflict, "a newer revision is running"))
			}
			return nil, errors.New("image not found")
		}
		f.receive(f.stopItem("cmd_1", "a", "coded"), f.stopItem("cmd_2", "a", "plain"))
		f.Wait()
		result := f.wantResult("cmd_1", api.OutcomeFailed, "conflict")
		if result.Error != "a newer revision is running" {
			t.Errorf("result = %+v, want the API error's detail", result)
		}
		result = f.wantResult("cmd_2", api.OutcomeFailed, "")
		if result.Error != "image not found" || result.StartedAt == nil || result.FinishedAt == nil {
			t.Errorf("result = %+v, want the handler's error and both timestamps", result)
		}
	})
}

// Long errors are truncated because the server would reject an oversized
// result.
func TestLongErrorIsTruncated(t *testing.T) {
	for name, c := range map[string]struct{ text, prefix, suffix string }{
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
			withFixture(t, func(f *fixture) {
				f.handle = func(context.Context, string) ([]string, error) { return nil, errors.New(c.text) }
				f.receive(f.stopItem("cmd_1", "a", "web"))
				f.Wait()
				got := f.wantResult("cmd_1", api.OutcomeFailed, "").Error
				minLen := min(len(c.text), api.MaxMessage-8)
				if !utf8.ValidString(got) || len(got) > api.MaxMessage || len(got) < minLen {
					t.Errorf("%d bytes truncated to %d (valid UTF-8: %v), want valid text that fills the limit",
						len(c.text), len(got), utf8.ValidString(got))
				}
				if !strings.HasPrefix(got, c.prefix) || !strings.HasSuffix(got, c.suffix) {
					t.Errorf("error = %q...%q, want %q...%q",
						got[:min(len(got), 10)], got[max(len(got)-10, 0):], c.prefix, c.suffix)
				}
			})
		})
	}
}

func TestOversizedOutputIsDropped(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.handle = func(_ context.Context, app string) ([]string, error) {
			// Each "<" is six bytes on the wire.
			return []string{strings.Repeat("<", map[string]int{"large": 11_000, "fits": 10_000}[app])}, nil
		}
		f.receive(f.stopItem("cmd_1", "a", "large"), f.stopItem("cmd_2", "a", "fits"))
		f.Wait()
		if result := f.wantResult("cmd_1", api.OutcomeSucceeded, ""); result.Output != nil {
			t.Errorf("output has %d bytes, want none", len(result.Output))
		}
		var output api.DeploymentReport
		err := json.Unmarshal(f.wantResult("cmd_2", api.OutcomeSucceeded, "").Output, &output)
		if err != nil || len(output.Message) != 10_000 {
			t.Errorf("output = %v, %v; want it intact", output, err)
		}
	})
}
