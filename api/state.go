package api

import "slices"

// State is the lifecycle state of a command. New states may be added, so
// clients and the database schema must tolerate unknown values.
type State string

// Command states. See PROTOCOL.md, "Command states".
const (
	Queued     State = "queued"     // waiting to be fetched
	Delivered  State = "delivered"  // fetched but not acked
	Acked      State = "acked"      // permitted to run
	Succeeded  State = "succeeded"  // ran successfully
	Failed     State = "failed"     // ran and failed
	Rejected   State = "rejected"   // refused by the agent; never ran
	Superseded State = "superseded" // replaced by a newer command; had no effect
	Expired    State = "expired"    // not acked in time; never ran
	Canceled   State = "canceled"   // canceled before the ack; never ran
	Lost       State = "lost"       // the outcome cannot be determined
	Abandoned  State = "abandoned"  // an operator stopped waiting for the result
)

// States lists all command states in lifecycle order.
var States = []State{
	Queued, Delivered, Acked, Succeeded, Failed, Rejected, Superseded, Expired, Canceled, Lost, Abandoned,
}

// transitions is the command state machine. The agent's acknowledgment (ack) is
// the commit point: a command cannot run before the ack and never times out after
// the ack. An unacked command restored from a backup may have been acked after the
// backup was taken, so it becomes Lost instead of Expired.
var transitions = map[State][]State{
	Queued:    {Delivered, Canceled, Expired, Lost},
	Delivered: {Acked, Rejected, Canceled, Expired, Lost},
	Acked:     {Succeeded, Failed, Rejected, Superseded, Lost, Abandoned},
}

// CanTransitionTo reports whether a command may move from s to the given state.
func (s State) CanTransitionTo(to State) bool { return slices.Contains(transitions[s], to) }

// Terminal reports whether s is a final state.
func (s State) Terminal() bool { return len(transitions[s]) == 0 }

// NeverRan reports whether s guarantees that the command did not run, because
// it was never acked or the agent declined to start it.
func (s State) NeverRan() bool {
	return s == Expired || s == Canceled || s == Rejected || s == Superseded
}

// Failure reports whether s is a terminal state other than succeeded,
// superseded or canceled. Unknown outcomes count as failures.
func (s State) Failure() bool {
	return s.Terminal() && s != Succeeded && s != Superseded && s != Canceled
}

// An Outcome is the status that an agent reports for a command.
type Outcome string

// Command outcomes.
const (
	OutcomeSucceeded  Outcome = "succeeded"
	OutcomeFailed     Outcome = "failed"
	OutcomeRejected   Outcome = "rejected"   // refused by the agent before starting
	OutcomeSuperseded Outcome = "superseded" // replaced by a newer command; had no effect
	OutcomeUnknown    Outcome = "unknown"    // started, but the effect cannot be determined
)

var outcomes = map[Outcome]State{
	OutcomeSucceeded:  Succeeded,
	OutcomeFailed:     Failed,
	OutcomeRejected:   Rejected,
	OutcomeSuperseded: Superseded,
	OutcomeUnknown:    Lost,
}

func (o Outcome) known() bool { return outcomes[o] != "" }

// State returns the terminal command state that corresponds to o.
func (o Outcome) State() State { return outcomes[o] }
