package command_test

import (
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// action attempts to move a command to a state.
type action struct {
	to      api.State
	run     func(id string) error
	outcome api.Outcome // set if the action reports a result
}

// allActions returns everything that can be done to a command.
func allActions(t *testing.T, f *servertest.Fleet, a *servertest.Agent) (actions []action) {
	actions = []action{
		{to: api.Delivered, run: func(string) error { a.Fetch(t); return nil }},
		{to: api.Acked, run: func(id string) error { return a.Ack(t, id) }},
		{to: api.Canceled, run: func(id string) error {
			_, err := f.Commands.Cancel(t.Context(), api.CancelCommandRequest{ID: id})
			return err
		}},
		{to: api.Abandoned, run: func(id string) error {
			_, err := f.Commands.Abandon(t.Context(), api.AbandonCommandRequest{ID: id, Reason: "test"})
			return err
		}},
		{
			to: api.Expired,
			run: func(string) error {
				f.Clock.Advance(api.DefaultCommandTTL)
				return f.Commands.Expire(t.Context())
			},
		},
	}
	for _, outcome := range []api.Outcome{
		api.OutcomeSucceeded, api.OutcomeFailed, api.OutcomeRejected, api.OutcomeSuperseded, api.OutcomeUnknown,
	} {
		actions = append(actions, action{to: outcome.State(), outcome: outcome, run: func(id string) error {
			_, err := a.Result(t, id, api.Result{Status: outcome})
			return err
		}})
	}
	return actions
}

// pathTo lists the transitions that lead from queued to each state.
var pathTo = map[api.State][]api.State{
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

// Every action in every state either makes a valid transition or is rejected
// and leaves the state unchanged.
func TestOnlyValidTransitionsOccur(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		a := f.Join(t, "web")
		actions := allActions(t, f, a)
		for _, from := range api.States {
			for _, act := range actions {
				id := a.SendStop(t).ID
				for _, to := range pathTo[from] {
					for _, setup := range actions {
						if setup.to == to && setup.run(id) != nil {
							t.Fatalf("cannot reach state %s", from)
						}
					}
				}
				if got := f.CommandStatus(t, id).State; got != from {
					t.Fatalf("path to %s ended in %s", from, got)
				}
				err := act.run(id)
				got := f.CommandStatus(t, id).State
				// An ack or a result may skip states, such as from queued to acked.
				implied := !from.Terminal() && (act.outcome != "" || act.to == api.Acked)
				// Fetch and expire skip commands without an error.
				silent := act.to == api.Delivered || act.to == api.Expired
				// A late result is stored without a state change.
				late := from == api.Abandoned && act.outcome != ""
				switch {
				case from.CanTransitionTo(act.to), implied:
					if got != act.to || err != nil {
						t.Errorf("valid transition %s to %s: state = %s, error = %v", from, act.to, got, err)
					}
				case got != from, (err == nil) != (from == act.to || silent || late):
					t.Errorf("invalid transition %s to %s: state = %s, error = %v", from, act.to, got, err)
				}
			}
		}
	})
}
