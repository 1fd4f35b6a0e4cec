package command_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// A command that predates a restore may have run, so it becomes lost instead of
// canceled or expired. Commands created after the restore behave normally.
func TestUnackedCommandsAreLostAfterRestore(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		cancel := func(_ *servertest.Agent, id string) error {
			_, err := f.Commands.Cancel(t.Context(), api.CancelCommandRequest{ID: id})
			return err
		}
		expire := func(*servertest.Agent, string) error {
			f.Clock.Advance(api.DefaultCommandTTL)
			return f.Commands.Expire(t.Context())
		}
		ack := func(a *servertest.Agent, id string) error {
			f.Clock.Advance(api.DefaultCommandTTL)
			if err := a.Ack(t, id); !errors.Is(err, api.CommandLost) && !errors.Is(err, api.CommandExpired) {
				return errors.Join(errors.New("ack was not rejected as lost or expired"), err)
			}
			return nil
		}
		revoke := func(a *servertest.Agent, _ string) error {
			_, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: a.ID})
			return err
		}
		for name, c := range map[string]struct {
			terminate   func(*servertest.Agent, string) error
			normalState api.State
		}{
			"cancel": {cancel, api.Canceled},
			"expire": {expire, api.Expired},
			"ack":    {ack, api.Expired},
			"revoke": {revoke, api.Canceled},
		} {
			a := f.Join(t, name)
			old := a.SendStop(t).ID
			f.Clock.Advance(time.Second)
			cursor := a.Fetch(t).Cursor
			restore(t, f)
			if got := a.Fetch(t).Cursor; got <= cursor+1000 {
				t.Errorf("%s: cursor moved from %d to %d, want a large jump", name, cursor, got)
			}
			hello := api.HeartbeatRequest{Hello: &api.Hello{}}
			// The server must request the result even though the command is unfinished.
			// It only does so in response to a hello (the heartbeat field with host
			// details), and the command may expire before the agent sends another.
			if requested := a.Heartbeat(t, hello).ResultsRequested; !slices.Equal(requested, []string{old}) {
				t.Errorf("%s: ResultsRequested = %v, want the open command", name, requested)
			}
			if err := c.terminate(a, old); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			got := f.CommandStatus(t, old)
			if got.State != api.Lost || got.Reason != "server_restored" || got.NeverRan {
				t.Errorf("%s: old command = %s (%s), want lost (server_restored)", name, got.State, got.Reason)
			}
			if name == "revoke" {
				continue
			}
			if requested := a.Heartbeat(t, hello).ResultsRequested; !slices.Equal(requested, []string{old}) {
				t.Errorf("%s: ResultsRequested = %v, want the lost command", name, requested)
			}
			state, err := a.Result(t, old, api.Result{Status: api.OutcomeSucceeded})
			if state != api.Lost || err != nil {
				t.Errorf("%s: late Result() = %s, %v; want lost", name, state, err)
			}
			if requested := a.Heartbeat(t, hello).ResultsRequested; len(requested) != 0 {
				t.Errorf("%s: ResultsRequested = %v after the result, want none", name, requested)
			}
			newer := a.SendStop(t).ID
			a.Fetch(t)
			if err := c.terminate(a, newer); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			if got := f.CommandStatus(t, newer); got.State != c.normalState || !got.NeverRan {
				t.Errorf("%s: new command = %s (%s), want %s", name, got.State, got.Reason, c.normalState)
			}
		}
	})
}

// A command still predates a restore if the clock moved backward in between.
func TestRestoreAfterClockMovedBackward(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web-1")
		old := a.SendStop(t).ID
		f.Clock.Advance(-time.Hour)
		restore(t, f)
		f.Clock.Advance(time.Hour + api.DefaultCommandTTL)
		if err := f.Commands.Expire(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := f.CommandStatus(t, old); got.State != api.Lost || got.NeverRan {
			t.Errorf("state = %s (%s), want lost", got.State, got.Reason)
		}
	})
}

func restore(t *testing.T, f *servertest.Fleet) {
	t.Helper()
	err := f.Store.Update(t.Context(), func(tx *store.Tx) error {
		_, err := event.BeginTimeline(tx, tx.Now.Add(-time.Hour))
		return errors.Join(err, command.BumpCursorsAfterRestore(tx))
	})
	if err != nil {
		t.Fatal(err)
	}
}
