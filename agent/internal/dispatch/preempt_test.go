package dispatch_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/api"
)

// A deploy stuck on an unresponsive registry must not delay a newer deploy.
// Once a deploy starts making changes, it runs to completion.
func TestNewerDeployPreemptsPreparation(t *testing.T) {
	withFixture(t, func(f *fixture) {
		slowStep := func(ctx context.Context) error {
			select {
			case <-time.After(time.Minute):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		f.handle = func(ctx context.Context, app string) ([]string, error) {
			if app == "a-2" {
				return nil, sleep(ctx, 2*time.Minute) // the restart (cmd_2) has no preemptible step
			}
			if err := dispatch.Preemptible(ctx, slowStep); err != nil {
				return nil, err
			}
			return nil, dispatch.Preemptible(ctx, slowStep) // the second call cannot be preempted
		}
		f.receive(f.deployItem("cmd_1", "a", "a-1"))
		synctest.Wait() // cmd_1 is in its preemptible step
		f.receive(f.restartItem("cmd_2", "a", "a-2"), f.deployItem("cmd_3", "b", "b-3"))
		time.Sleep(time.Second)
		if e, err := f.journal.Get("cmd_1"); err != nil || e.Result != nil {
			t.Errorf("cmd_1 was preempted by a restart or by another app's deploy: %+v, %v", e, err)
		}
		f.receive(f.deployItem("cmd_4", "a", "a-4"))
		synctest.Wait()
		if old := f.wantResult("cmd_1", api.OutcomeSuperseded, "newer_command"); !strings.Contains(old.Error, "cmd_4") {
			t.Errorf("result = %+v, want it to name cmd_4", old)
		}
		time.Sleep(4 * time.Minute) // cmd_4 is past its preemptible step
		f.receive(f.deployItem("cmd_5", "a", "a-5"))
		f.Wait()
		f.wantResult("cmd_4", api.OutcomeSucceeded, "")
		f.wantResult("cmd_5", api.OutcomeSucceeded, "")
	})
}

// A resumed deploy can be preempted, but its first attempt may have made
// changes, so it is reported as failed rather than superseded.
func TestPreemptedRetryIsReportedAsFailed(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.handle = func(ctx context.Context, app string) ([]string, error) {
			return nil, dispatch.Preemptible(ctx, func(ctx context.Context) error {
				if app == "a-2" {
					return nil
				}
				<-ctx.Done()
				return ctx.Err()
			})
		}
		f.receive(f.deployItem("cmd_1", "a", "a-1"))
		synctest.Wait()
		f.restart()
		synctest.Wait()
		f.receive(f.deployItem("cmd_2", "a", "a-2"))
		f.Wait()
		old := f.wantResult("cmd_1", api.OutcomeFailed, "")
		if !strings.Contains(old.Error, "superseded by command cmd_2") {
			t.Errorf("result = %+v, want it to name cmd_2", old)
		}
		f.wantResult("cmd_2", api.OutcomeSucceeded, "")
	})
}

func TestStopAndRemovePreemptPreparation(t *testing.T) {
	for _, c := range []struct {
		kind, fields string
		preempts     bool
	}{
		{"stop", ``, true},
		{"remove", ``, true},
		{"stop", `, "services": ["db"]`, false},
		{"remove", `, "deployment_id": "dep_orphan"`, false},
	} {
		withFixture(t, func(f *fixture) {
			f.handle = func(ctx context.Context, _ string) ([]string, error) {
				if dispatch.CommandID(ctx) != "cmd_1" {
					return nil, nil
				}
				return nil, dispatch.Preemptible(ctx, func(ctx context.Context) error { return sleep(ctx, time.Hour) })
			}
			f.receive(f.deployItem("cmd_1", "web", "app_1"))
			synctest.Wait()
			f.receive(f.item(f.command("cmd_2", c.kind, `{"app_id": "app_2", "app": "web"`+c.fields+`}`)))
			f.Wait()
			if c.preempts {
				f.wantResult("cmd_1", api.OutcomeSuperseded, "newer_command")
			} else {
				f.wantResult("cmd_1", api.OutcomeSucceeded, "")
			}
			f.wantResult("cmd_2", api.OutcomeSucceeded, "")
		})
	}
}

func TestStopInterruptsWaitButDeployDoesNot(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.handle = func(ctx context.Context, _ string) ([]string, error) {
			if dispatch.CommandID(ctx) != "cmd_1" {
				return nil, nil
			}
			ctx, cancel := dispatch.Interruptible(ctx)
			defer cancel()
			<-ctx.Done()
			return nil, context.Cause(ctx)
		}
		f.receive(f.deployItem("cmd_1", "web", "app_1"))
		synctest.Wait()
		f.receive(f.deployItem("cmd_2", "web", "app_2"))
		synctest.Wait()
		if e, err := f.journal.Get("cmd_1"); err != nil || e.Result != nil {
			t.Errorf("cmd_1 was interrupted by a deploy: %+v, %v", e, err)
		}
		f.receive(f.item(f.command("cmd_3", "stop", `{"app_id": "app_3", "app": "web"}`)))
		f.Wait()
		if r := f.wantResult("cmd_1", api.OutcomeFailed, ""); !strings.Contains(r.Error, "interrupted by a stop") {
			t.Errorf("result = %+v, want an interruption", r)
		}
	})
}
