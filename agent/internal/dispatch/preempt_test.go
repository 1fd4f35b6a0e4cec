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
func TestFetchingGivesWayToANewerDeploy(t *testing.T) {
	bubble(t, func(r *rig) {
		idle := func(ctx context.Context) error {
			select {
			case <-time.After(time.Minute):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		r.handle = func(ctx context.Context, _ string) ([]string, error) {
			if err := dispatch.Preemptible(ctx, idle); err != nil {
				return nil, err
			}
			return nil, dispatch.Preemptible(ctx, idle) // the second call cannot be preempted
		}
		r.take(r.deployOf("cmd_1", "a", "a-1"))
		synctest.Wait() // cmd_1 is in its preemptible step
		r.take(r.stopOf("cmd_2", "a", "a-2"), r.deployOf("cmd_3", "b", "b-3"))
		time.Sleep(time.Second)
		if d, err := r.journal.Get("cmd_1"); err != nil || d.Result != nil {
			t.Errorf("cmd_1 was preempted by a stop or by another app's deploy: %+v, %v", d, err)
		}
		r.take(r.deployOf("cmd_4", "a", "a-4"))
		synctest.Wait()
		if old := r.ended("cmd_1", api.OutcomeSuperseded, "newer_command"); !strings.Contains(old.Error, "cmd_4") {
			t.Errorf("result = %+v, want it to name cmd_4", old)
		}
		time.Sleep(4 * time.Minute) // cmd_4 is past its preemptible step
		r.take(r.deployOf("cmd_5", "a", "a-5"))
		r.Wait()
		r.ended("cmd_4", api.OutcomeSucceeded, "")
		r.ended("cmd_5", api.OutcomeSucceeded, "")
	})
}

// A resumed deploy can be preempted, but its first attempt may have made
// changes, so it is reported as failed rather than superseded.
func TestFetchingAgainGivesWay(t *testing.T) {
	bubble(t, func(r *rig) {
		r.handle = func(ctx context.Context, app string) ([]string, error) {
			return nil, dispatch.Preemptible(ctx, func(ctx context.Context) error {
				if app == "a-2" {
					return nil
				}
				<-ctx.Done()
				return ctx.Err()
			})
		}
		r.take(r.deployOf("cmd_1", "a", "a-1"))
		synctest.Wait()
		r.restart()
		synctest.Wait()
		r.take(r.deployOf("cmd_2", "a", "a-2"))
		r.Wait()
		if old := r.ended("cmd_1", api.OutcomeFailed, ""); !strings.Contains(old.Error, "superseded by command cmd_2") {
			t.Errorf("result = %+v, want it to name cmd_2", old)
		}
		r.ended("cmd_2", api.OutcomeSucceeded, "")
	})
}
