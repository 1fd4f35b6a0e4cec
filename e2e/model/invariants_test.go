package model

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/simfleet"
)

// violation is an error that identifies a broken invariant.
type violation string

func (v violation) Error() string { return string(v) }

const (
	errRanTwice           violation = "a command took effect more than once"
	errUnexpectedEffect   violation = "a command reported as never run took effect"
	errNoEffect           violation = "a command succeeded without an effect"
	errRanLate            violation = "a command took effect after it finished"
	errResultLost         violation = "an accepted result is missing"
	errOutOfOrder         violation = "deploys took effect out of order"
	errFailedWithoutCause violation = "a command failed without cause"
	errInvalidTransition  violation = "a command made an invalid state transition"
	errLostWithoutCause   violation = "a command was reported lost without cause"
	errNeverFinished      violation = "a command never finished"
)

// trackedCommand is the test's own record of a command.
type trackedCommand struct {
	id, kind             string
	image                string // image of the container that it affects
	mayResumeAfterRevert bool   // the machine was reverted to a snapshot in which the command was acked
	machine              *machine
	undone               int // effects erased by reverting the machine
	lastState            api.State
	finalEffects         int // total effects when first seen in a terminal state
}

// effects returns how many times the command has been applied to the machine's
// current containers.
func (c *trackedCommand) effects() (n int) {
	for _, container := range c.machine.engine.Containers() {
		switch {
		case container.Config.Image != c.image:
		case c.kind == "deploy":
			n++
		case c.kind == "restart":
			n += len(container.Starts) - 1
		case c.kind == "stop":
			n += len(container.Stops)
		case container.Removed:
			n++
		}
	}
	return n
}

// recordAck records that the agent may run a command.
func (p *agentProcess) recordAck(endpoint string, r *http.Request, res *http.Response) {
	if endpoint == "ack" && res.StatusCode == http.StatusOK {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.acked[strings.Split(r.URL.Path, "/")[4]] = true
	}
}

// recordResult records a command result if the server accepted it.
func (p *agentProcess) recordResult(endpoint string, r *http.Request, res *http.Response) {
	if endpoint != "result" || res.StatusCode != http.StatusOK {
		return
	}
	var result api.Result
	if body, err := r.GetBody(); err != nil || json.NewDecoder(body).Decode(&result) != nil {
		panic("server accepted a malformed result")
	}
	id := strings.Split(r.URL.Path, "/")[4]
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.accepted[id] == "" {
		p.accepted[id] = result.Status
	}
}

// check compares the reported status of every command with its actual effects.
func (f *fleet) check() (violations error) {
	f.mu.Lock()
	accepted := maps.Clone(f.accepted) // copy before listing, because more may be accepted meanwhile
	f.mu.Unlock()
	list, err := f.listCommands()
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	violations = f.engineViolation
	for _, m := range f.machines {
		violations = errors.Join(violations, m.checkDeployOrder(), m.checkStack(list))
	}
	for _, c := range f.commands {
		i := slices.IndexFunc(list, func(s api.CommandStatus) bool { return s.ID == c.id })
		if i < 0 {
			if !f.restored {
				violations = errors.Join(violations,
					fmt.Errorf("%w: %s command %s not found", errResultLost, c.kind, c.id))
			}
			continue
		}
		if err := f.checkCommand(c, list[i], accepted); err != nil {
			var result api.Result
			if list[i].Result != nil {
				result = *list[i].Result
			}
			violations = errors.Join(violations,
				fmt.Errorf("%w: %s of %s is %s %s (effects: %d, undone: %d, result: %s %s %s)",
					err, c.kind, c.image, list[i].State, list[i].Reason, c.effects(),
					c.undone, result.Status, result.Reason, result.Error))
		}
	}
	return violations
}

// checkDeployOrder verifies that the deploy commands of the "send" action ran
// in the order they were sent.
func (m *machine) checkDeployOrder() error {
	var order []int
	for _, container := range m.engine.Containers() {
		created := func(c *trackedCommand) bool { return c.kind == "deploy" && c.image == container.Config.Image }
		if i := slices.IndexFunc(m.commands, created); i >= 0 {
			order = append(order, i)
		}
	}
	if !slices.IsSorted(order) {
		return fmt.Errorf("%w: %v", errOutOfOrder, order)
	}
	return nil
}

func (f *fleet) listCommands() ([]api.CommandStatus, error) {
	list, err := simfleet.Call(f.Fleet, api.ListCommands, api.ListCommandsRequest{
		PageRequest: api.PageRequest{Limit: 200},
	})
	return list.Items, err
}

func (f *fleet) checkCommand(c *trackedCommand, s api.CommandStatus, accepted map[string]api.Outcome) error {
	current := c.effects()
	total := current + c.undone
	before := c.lastState
	c.lastState = s.State
	if s.State.Terminal() && (before == "" || !before.Terminal()) {
		c.finalEffects = total
	}
	m := c.machine
	rolledBack := m.reverted || f.restored
	switch {
	case current > 1:
		return errRanTwice
	case (s.State == api.Expired || s.State == api.Canceled) && total > 0, s.State.NeverRan() && current > 0:
		return errUnexpectedEffect
	case s.State == api.Succeeded && total == 0:
		return errNoEffect
	case s.State.Terminal() && s.State != api.Lost && s.State != api.Abandoned &&
		total > c.finalEffects && !c.mayResumeAfterRevert:
		return errRanLate
	case before != "" && !reachable(before, s.State):
		return fmt.Errorf("%w from %s", errInvalidTransition, before)
	case missingResult(s, accepted):
		return fmt.Errorf("%w: %s", errResultLost, accepted[c.id])
	case s.State == api.Lost && !rolledBack && !m.revoked && m.kills < 3:
		return errLostWithoutCause
	case s.State == api.Failed && !rolledBack:
		return errFailedWithoutCause
	}
	return nil
}

// missingResult reports whether s lacks a result that the server accepted.
func missingResult(s api.CommandStatus, accepted map[string]api.Outcome) bool {
	want := accepted[s.ID]
	return want != "" && (s.Result == nil || s.Result.Status != want)
}

// reachable reports whether a sequence of valid transitions connects two
// states.
func reachable(from, to api.State) bool {
	return from == to || slices.ContainsFunc(api.States, func(next api.State) bool {
		return from.CanTransitionTo(next) && reachable(next, to)
	})
}

// settle starts any stopped agents, waits up to ten minutes for all commands to
// finish and for the app that [stackModel] deploys to converge, and runs the final
// checks.
func (f *fleet) settle() (violations error) {
	for _, m := range f.machines {
		if m.process == nil {
			if err := m.start(); err != nil {
				return err
			}
		}
	}
	if f.model.finish != nil {
		if err := f.model.finish(f); err != nil {
			return errors.Join(err, f.check())
		}
	}
	if len(f.machines[0].operations) > 0 {
		time.Sleep(2 * f.model.reconcileInterval) // give the agent time to make any incorrect repair
	}
	for range 40 {
		list, err := f.listCommands()
		if err != nil {
			return err
		}
		if violations = errors.Join(f.checkSettled(list), f.machines[0].checkConverged(list)); violations == nil {
			return errors.Join(f.check(), f.checkEvents())
		}
		time.Sleep(15 * time.Second)
	}
	return errors.Join(violations, f.check())
}

// checkSettled returns an error if a command is unfinished, or if a result
// erased by a restore has not been resent.
func (f *fleet) checkSettled(list []api.CommandStatus) error {
	for _, s := range list {
		if !s.State.Terminal() {
			return fmt.Errorf("%w: %s is %s, waiting on %s", errNeverFinished, s.Kind, s.State, s.WaitingOn)
		}
		i := slices.IndexFunc(f.machines, func(m *machine) bool { return m.node == s.NodeID })
		if i < 0 {
			continue // a setup command for a machine that this scenario does not use
		}
		if m := f.machines[i]; !m.reverted && !m.revoked && missingResult(s, f.acceptedBeforeRestore) {
			return fmt.Errorf("%w: %s was %s before the restore and is now %s",
				errResultLost, s.Kind, f.acceptedBeforeRestore[s.ID], s.State)
		}
	}
	return nil
}

// checkEvents verifies that the event log contains only valid state
// transitions.
func (f *fleet) checkEvents() (violations error) {
	events, err := simfleet.Call(f.Fleet, api.ListEvents, api.ListEventsRequest{
		PageRequest: api.PageRequest{Limit: 200}, NewestFirst: true,
	})
	if err != nil {
		return err
	}
	nextState := map[string]api.State{}
	for _, e := range events.Items {
		state := api.State(strings.TrimPrefix(e.Kind, "command_"))
		if !slices.Contains(api.States, state) {
			continue
		}
		if next := nextState[e.Subject]; next != "" && !state.CanTransitionTo(next) {
			violations = errors.Join(violations, fmt.Errorf("%w: %s followed %s", errInvalidTransition, next, state))
		}
		nextState[e.Subject] = state
	}
	return violations
}
