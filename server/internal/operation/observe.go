package operation

import (
	"cmp"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Observe wraps an observer so that a change to a command's state also updates the
// operation that the command belongs to.
//
// The wrapped observer runs first, so it may change the operation with [Save] or
// end it with [Service.Finish].
func (s *Service) Observe(o command.SecretObserver) command.SecretObserver { return observer{o, s} }

type observer struct {
	command.SecretObserver
	service *Service
}

// CommandChanged implements [command.Observer].
func (o observer) CommandChanged(tx *store.Tx, c command.Command, to api.State, result *api.Result) error {
	if err := o.SecretObserver.CommandChanged(tx, c, to, result); err != nil {
		return err
	}
	op, err := ForCommand(tx, c.ID)
	if err != nil || op.ID == "" {
		return err
	}
	// A late result can resolve an unknown outcome.
	resolves := op.State == api.OperationUnknown && result != nil && to != api.Lost
	switch {
	case op.State.Terminal() && !resolves:
		return nil
	case to == api.Acked:
		op.State = api.OperationRunning
		return Save(tx, op)
	case !to.Terminal():
		return nil
	}
	op.CommandID = c.ID
	if state, message := Outcome(c, to, result); state != api.OperationSucceeded {
		return o.service.Finish(tx, op, state, message)
	}
	if _, err := tx.Exec(`UPDATE operation_commands SET succeeded = TRUE WHERE command_id = $1`, c.ID); err != nil {
		return fmt.Errorf("update operation: %w", err)
	}
	next, err := nextCommand(tx, op.ID)
	if err != nil {
		return err
	}
	if next == "" && op.WaitingOn == "" {
		return o.service.Finish(tx, op, api.OperationSucceeded, "")
	}
	op.CommandID = cmp.Or(next, c.ID)
	return Save(tx, op)
}

// Outcome translates the terminal state of a command into that of an operation.
// Unless the command succeeded, it also returns an explanation.
func Outcome(c command.Command, to api.State, result *api.Result) (state api.OperationState, message string) {
	reason := c.Reason
	if result != nil {
		reason = cmp.Or(result.Error, result.Reason, reason)
	}
	switch {
	case to == api.Succeeded:
		return api.OperationSucceeded, ""
	case to == api.Lost || to == api.Abandoned:
		return api.OperationUnknown, fmt.Sprintf("the outcome of the %s command is unknown (%s)", c.Kind, reason)
	case result != nil:
		return api.OperationFailed, cmp.Or(reason, "the "+c.Kind+" command failed")
	case to == api.Expired:
		return api.OperationFailed, fmt.Sprintf("the %s command expired before node %s accepted it",
			c.Kind, c.Node)
	}
	return api.OperationFailed, fmt.Sprintf("the %s command was %s (%s)", c.Kind, to, reason)
}
