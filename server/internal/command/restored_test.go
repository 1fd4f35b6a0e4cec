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

// Of what is older than a restore from a backup nobody can say that it has never
// run; of what is newer one can.
func TestCommandsOfBeforeARestore(t *testing.T) {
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
				return errors.Join(errors.New("it was let run"), err)
			}
			return nil
		}
		revoke := func(a *servertest.Agent, _ string) error {
			_, err := f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: a.ID})
			return err
		}
		for name, c := range map[string]struct {
			end       func(*servertest.Agent, string) error
			otherwise api.State
		}{"cancel": {cancel, api.Canceled}, "expire": {expire, api.Expired}, "ack": {ack, api.Expired}, "revoke": {revoke, api.Canceled}} {
			a := f.Join(t, name)
			old := a.SendStop(t).ID
			f.Clock.Advance(time.Second)
			cursor := a.Fetch(t).Cursor
			restore(t, f)
			if now := a.Fetch(t).Cursor; now <= cursor+1000 {
				t.Errorf("%s: the cursor went from %d to %d", name, cursor, now)
			}
			hello := api.HeartbeatRequest{Hello: &api.Hello{}}
			if asked := a.Heartbeat(t, hello).ResultsRequested; !slices.Equal(asked, []string{old}) { // it may expire before the next
				t.Errorf("%s: before its end the node is asked for %v", name, asked)
			}
			if err := c.end(a, old); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			if got := f.CommandStatus(t, old); got.State != api.Lost || got.Reason != "server_restored" || got.NeverRan {
				t.Errorf("%s: the old one is %s (%s)", name, got.State, got.Reason)
			}
			if name == "revoke" {
				continue
			}
			if asked := a.Heartbeat(t, hello).ResultsRequested; !slices.Equal(asked, []string{old}) {
				t.Errorf("%s: the node is asked for %v", name, asked)
			}
			if state, err := a.Result(t, old, api.Result{Status: api.OutcomeSucceeded}); state != api.Lost || err != nil {
				t.Errorf("%s: a late result: %s, %v", name, state, err)
			}
			if asked := a.Heartbeat(t, hello).ResultsRequested; len(asked) != 0 {
				t.Errorf("%s: the node is asked again for %v", name, asked)
			}
			newer := a.SendStop(t).ID
			a.Fetch(t)
			if err := c.end(a, newer); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			if got := f.CommandStatus(t, newer); got.State != c.otherwise || !got.NeverRan {
				t.Errorf("%s: the newer one is %s (%s)", name, got.State, got.Reason)
			}
		}
	})
}

// A clock that was set back before the restore makes nothing newer than it is.
func TestCommandOfBeforeARestoreAndAWrongClock(t *testing.T) {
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
			t.Errorf("it is %s (%s)", got.State, got.Reason)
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
