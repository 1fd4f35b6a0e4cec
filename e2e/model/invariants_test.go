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
	"github.com/beckon-fleet/beckon/e2e/harness/simcluster"
)

// violation is one that was broken.
type violation string

func (r violation) Error() string { return string(r) }

const (
	errRanTwice          violation = "a command took effect more than once"
	errUnexpectedEffect  violation = "a command that never ran took effect"
	errNoEffect          violation = "a command succeeded without an effect"
	errRanLate           violation = "a command took effect after its end"
	errResultLost        violation = "a result that the server accepted is not there"
	errOutOfOrder        violation = "a command failed, as one does that comes after a newer one of its lane"
	errInvalidTransition violation = "a command changed its state against the table"
	errLostWithoutCause  violation = "a command was lost for no reason"
	errNeverFinished     violation = "a command does not end"
)

// trackedCommand is a command, and what is known of it beside what the server says.
type trackedCommand struct {
	id, kind, app string
	machine       *machine
	undone        int // effects that went when the machine was set back
	lastState     api.State
	finalEffects  int // effects when it was seen to have ended
}

// effects counts what the command did to the machine as it is now.
func (c *trackedCommand) effects() (n int) {
	for _, container := range c.machine.engine.Containers() {
		switch {
		case container.Config.Labels["beckon.deployment"] != "dep_"+c.app:
		case c.kind == "deploy":
			n++
		case c.kind == "restart":
			n += len(container.Starts)
		case c.kind == "stop":
			n += len(container.Stops)
		case container.Removed:
			n++
		}
	}
	return n
}

// recordResult notes what the server says of results.
func (p *agentProcess) recordResult(endpoint string, r *http.Request, res *http.Response) {
	if endpoint != "result" || res.StatusCode != http.StatusOK {
		return
	}
	var result api.Result
	if body, err := r.GetBody(); err != nil || json.NewDecoder(body).Decode(&result) != nil {
		panic("a result that cannot be read was accepted")
	}
	id := strings.Split(r.URL.Path, "/")[4]
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.accepted[id] == "" {
		p.accepted[id] = result.Status
	}
}

// check holds all that the server says against what has happened.
func (f *fleet) check() (violations error) {
	f.mu.Lock()
	accepted := maps.Clone(f.accepted) // before the server is asked: others follow at any moment
	f.mu.Unlock()
	list, err := f.listCommands()
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.commands {
		i := slices.IndexFunc(list, func(s api.CommandStatus) bool { return s.ID == c.id })
		if i < 0 {
			if !f.restored {
				violations = errors.Join(violations, fmt.Errorf("%w: there is no %s %s", errResultLost, c.kind, c.id))
			}
			continue
		}
		if err := f.checkCommand(c, list[i], accepted); err != nil {
			var result api.Result
			if list[i].Result != nil {
				result = *list[i].Result
			}
			violations = errors.Join(violations, fmt.Errorf("%w: %s of %s is %s %s, with %d effects and %d undone; its result: %s %s %s",
				err, c.kind, c.app, list[i].State, list[i].Reason, c.effects(), c.undone, result.Status, result.Reason, result.Error))
		}
	}
	return violations
}

func (f *fleet) listCommands() ([]api.CommandStatus, error) {
	list, err := simcluster.Call(f.Cluster, api.ListCommands, api.ListCommandsRequest{PageRequest: api.PageRequest{Limit: 200}})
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
	case s.State.Terminal() && s.State != api.Lost && s.State != api.Abandoned && total > c.finalEffects:
		return errRanLate
	case before != "" && !reachable(before, s.State):
		return fmt.Errorf("%w: it was %s", errInvalidTransition, before)
	case missingResult(s, accepted):
		return fmt.Errorf("%w: %s", errResultLost, accepted[c.id])
	case s.State == api.Lost && !rolledBack && !m.revoked && m.kills < 3:
		return errLostWithoutCause
	case s.State == api.Failed && !rolledBack && !m.dockerFaulted:
		return errOutOfOrder
	}
	return nil
}

// missingResult reports whether a command does not show a result that was accepted.
func missingResult(s api.CommandStatus, accepted map[string]api.Outcome) bool {
	want := accepted[s.ID]
	return want != "" && (s.Result == nil || s.Result.Status != want)
}

// reachable reports whether there is a way from a state to another.
func reachable(from, to api.State) bool {
	return from == to || slices.ContainsFunc(api.States, func(next api.State) bool { return from.CanTransitionTo(next) && reachable(next, to) })
}

// settle waits until all commands have ended, now that nothing goes wrong any more.
func (f *fleet) settle() (violations error) {
	for _, m := range f.machines {
		if m.process == nil {
			if err := m.start(); err != nil {
				return err
			}
		}
	}
	for range 40 {
		list, err := f.listCommands()
		if err != nil {
			return err
		}
		if violations = f.checkSettled(list); violations == nil {
			return errors.Join(f.check(), f.checkEvents())
		}
		later(15 * time.Second)
	}
	return violations
}

// checkSettled says what has yet to come: the end of a command, or a result that a restored
// server had forgotten.
func (f *fleet) checkSettled(list []api.CommandStatus) error {
	for _, s := range list {
		if !s.State.Terminal() {
			return fmt.Errorf("%w: %s is %s, and waits on %s", errNeverFinished, s.Kind, s.State, s.WaitingOn)
		}
		i := slices.IndexFunc(f.machines, func(m *machine) bool { return m.node == s.NodeID })
		if m := f.machines[i]; !m.reverted && !m.revoked && missingResult(s, f.acceptedBeforeRestore) {
			return fmt.Errorf("%w: %s was %s before the restore, and is %s", errResultLost, s.Kind, f.acceptedBeforeRestore[s.ID], s.State)
		}
	}
	return nil
}

// checkEvents holds each step that was recorded to the table.
func (f *fleet) checkEvents() (violations error) {
	events, err := simcluster.Call(f.Cluster, api.ListEvents, api.ListEventsRequest{PageRequest: api.PageRequest{Limit: 200}, NewestFirst: true})
	if err != nil {
		return err
	}
	after := map[string]api.State{}
	for _, e := range events.Items {
		state := api.State(strings.TrimPrefix(e.Kind, "command_"))
		if !slices.Contains(api.States, state) {
			continue
		}
		if next := after[e.Subject]; next != "" && !state.CanTransitionTo(next) {
			violations = errors.Join(violations, fmt.Errorf("%w: %s followed %s", errInvalidTransition, next, state))
		}
		after[e.Subject] = state
	}
	return violations
}
