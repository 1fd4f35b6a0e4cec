package command_test

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// step is what would bring a command into a state.
type step struct {
	to  api.State
	do  func(id string) error
	say api.Outcome // of a result
}

// steps are all that agents and operators may do to a command.
func steps(t *testing.T, f *servertest.Fleet, a *servertest.Agent) (all []step) {
	all = []step{
		{to: api.Delivered, do: func(string) error { a.Fetch(t); return nil }},
		{to: api.Acked, do: func(id string) error { return a.Ack(t, id) }},
		{to: api.Canceled, do: func(id string) error {
			_, err := f.Commands.Cancel(t.Context(), api.CancelCommandRequest{ID: id})
			return err
		}},
		{to: api.Abandoned, do: func(id string) error {
			_, err := f.Commands.Abandon(t.Context(), api.AbandonCommandRequest{ID: id, Reason: "why not"})
			return err
		}},
		{to: api.Expired, do: func(string) error { f.Clock.Advance(api.DefaultCommandTTL); return f.Commands.Expire(t.Context()) }},
	}
	for _, outcome := range []api.Outcome{api.OutcomeSucceeded, api.OutcomeFailed, api.OutcomeRejected, api.OutcomeSuperseded, api.OutcomeUnknown} {
		all = append(all, step{to: outcome.State(), say: outcome, do: func(id string) error {
			_, err := a.Result(t, id, api.Result{Status: outcome})
			return err
		}})
	}
	return all
}

// ways lead to each state along the table.
var ways = map[api.State][]api.State{
	api.Queued:     {},
	api.Delivered:  {api.Delivered},
	api.Canceled:   {api.Canceled},
	api.Expired:    {api.Delivered, api.Expired},
	api.Acked:      {api.Delivered, api.Acked},
	api.Abandoned:  {api.Delivered, api.Acked, api.Abandoned},
	api.Succeeded:  {api.Delivered, api.Acked, api.Succeeded},
	api.Failed:     {api.Delivered, api.Acked, api.Failed},
	api.Rejected:   {api.Delivered, api.Rejected},
	api.Superseded: {api.Delivered, api.Acked, api.Superseded},
	api.Lost:       {api.Delivered, api.Acked, api.Lost},
}

// Whatever somebody does to a command in whatever state: it goes along the table, or
// stays where it is and whoever asked is told no.
func TestOnlyTransitionsOfTheTable(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		all := steps(t, f, a)
		for _, from := range api.States {
			for _, s := range all {
				id := a.SendStop(t).ID
				for _, to := range ways[from] {
					for _, one := range all {
						if one.to == to && one.do(id) != nil {
							t.Fatalf("there is no way to %s", from)
						}
					}
				}
				if now := f.CommandStatus(t, id).State; now != from {
					t.Fatalf("the way to %s leads to %s", from, now)
				}
				err, now := s.do(id), f.CommandStatus(t, id).State
				// An agent acks before it runs: what it says makes the steps before it.
				caughtUp := !from.Terminal() && (s.say != "" || s.to == api.Acked)
				silent := s.to == api.Delivered || s.to == api.Expired // these do what they may, and are no answer to anybody
				late := from == api.Abandoned && s.say != ""           // is kept beside the state
				switch {
				case from.CanTransitionTo(s.to), caughtUp:
					if now != s.to || err != nil {
						t.Errorf("%s to %s: it is %s, %v", from, s.to, now, err)
					}
				case now != from, (err == nil) != (from == s.to || silent || late):
					t.Errorf("%s to %s is not in the table: it is %s, %v", from, s.to, now, err)
				}
			}
		}
	})
}
