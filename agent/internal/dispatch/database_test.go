package dispatch_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/dispatch"
	"github.com/beckon-fleet/beckon/api"
)

// databaseItem returns a db.purge command, which runs in the database lane. The
// fixture records its execution under the name "db_" + id.
func (f *fixture) databaseItem(id string) json.RawMessage {
	return f.item(f.command(id, "db.purge", fmt.Sprintf(`{"database_id": "db_%s"}`, id)))
}

// linkedDeployItem returns a deploy of an app that links to a database.
func (f *fixture) linkedDeployItem(id, lane string) json.RawMessage {
	payload := strings.Replace(deployPayload(lane, id), `"image"`, `"databases": ["orders"], "image"`, 1)
	return f.item(f.command(id, "deploy", payload))
}

func TestLinkedDeployWaitsOnlyForEarlierDatabaseCommands(t *testing.T) {
	for _, restart := range []bool{false, true} {
		withFixture(t, func(f *fixture) {
			f.handle = f.slowHandler
			f.receive(f.databaseItem("y"), f.databaseItem("x"), f.linkedDeployItem("linked", "shop"))
			synctest.Wait()
			want := []string{"db_y"}
			if restart {
				f.restart()
				want = append(want, "db_y")
			}
			time.Sleep(time.Second)
			f.receive(f.databaseItem("later"), f.deployItem("unlinked", "blog", "unlinked"))
			time.Sleep(118 * time.Second)
			f.wantRuns(append(want, "unlinked", "db_x")...)
			time.Sleep(62 * time.Second)
			// The deploy has finished by now only if it did not wait for the command "later".
			f.wantResult("linked", api.OutcomeSucceeded, "")
		})
	}
}

func TestWaitingDeploysLeaveSlotsForDatabaseCommands(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.handle = func(ctx context.Context, _ string) ([]string, error) {
			return nil, errors.Join(sleep(ctx, time.Minute), errors.New("failed"))
		}
		f.receive(f.databaseItem("1"), f.databaseItem("2"))
		for i := range 20 {
			f.receive(f.linkedDeployItem(fmt.Sprint("deploy", i), fmt.Sprint("app", i)))
		}
		time.Sleep(10 * time.Minute)
		if !f.Idle() {
			t.Error("commands are still waiting")
		}
	})
}

func TestStopDoesNotWaitBehindABlockedDeploy(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.handle = f.slowHandler
		f.receive(f.databaseItem("1"), f.linkedDeployItem("deploy", "shop"))
		synctest.Wait()
		f.receive(f.stopItem("stop", "shop", "stop"))
		synctest.Wait()
		f.wantRuns("db_1", "stop")
		f.wantResult("deploy", api.OutcomeSuperseded, "newer_command")
	})
}

func TestLinkedDeployWaitsForTheAckOfADatabaseCommand(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.handle = f.slowHandler
		f.setAckFunc(func(id string) error {
			if id == "1" {
				return api.Errorf(api.Internal, "failed")
			}
			return nil
		})
		if f.Receive(f.ctx, []json.RawMessage{f.databaseItem("1"), f.linkedDeployItem("deploy", "shop")}) == nil {
			t.Error("the failed ack was not reported")
		}
		f.setAckFunc(func(string) error { return nil })
		synctest.Wait()
		f.receive()
		time.Sleep(time.Hour)
		f.wantRuns("db_1", "deploy")
	})
}

func TestFailedCommandResultIncludesOutput(t *testing.T) {
	if err := dispatch.WithOutput(nil, 1); err != nil {
		t.Errorf("WithOutput(nil) = %v", err)
	}
	for _, tc := range []struct {
		err    error
		status api.Outcome
		reason string
	}{
		{errors.New("failed"), api.OutcomeFailed, ""},
		{api.Errorf(api.NotFound, "failed"), api.OutcomeFailed, "not_found"},
		{fmt.Errorf("swap failed: %w", dispatch.ErrOutcomeUnknown), api.OutcomeUnknown, "interrupted"},
	} {
		withFixture(t, func(f *fixture) {
			f.handle = func(context.Context, string) ([]string, error) {
				return nil, dispatch.WithOutput(tc.err, api.BackupResult{Warnings: []string{"w"}})
			}
			f.receive(f.databaseItem("1"))
			synctest.Wait()
			r := f.wantResult("1", tc.status, tc.reason)
			if string(r.Output) != `{"warnings":["w"]}` || !strings.Contains(r.Error, "failed") {
				t.Errorf("output = %s, error = %q", r.Output, r.Error)
			}
		})
	}
}
