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

// rule is one that was broken.
type rule string

func (r rule) Error() string { return string(r) }

const (
	ranTwice       rule = "a command took effect more than once"
	ranAfterAll    rule = "a command that never ran took effect"
	hadNoEffect    rule = "a command succeeded without an effect"
	ranLate        rule = "a command took effect after its end"
	resultGone     rule = "a result that the server accepted is not there"
	outOfOrder     rule = "a command failed, as one does that comes after a newer one of its lane"
	offTable       rule = "a command changed its state against the table"
	lostForNothing rule = "a command was lost for no reason"
	endless        rule = "a command does not end"
)

// sent is a command, and what is known of it beside what the server says.
type sent struct {
	id, kind, app string
	machine       *machine
	undone        int // effects that went when the machine was set back
	seen          api.State
	final         int // effects when it was seen to have ended
}

// effects counts what the command did to the machine as it is now.
func (c *sent) effects() (n int) {
	for _, one := range c.machine.engine.Containers() {
		switch {
		case one.Config.Labels["beckon.deployment"] != "dep_"+c.app:
		case c.kind == "deploy":
			n++
		case c.kind == "restart":
			n += len(one.Starts)
		case c.kind == "stop":
			n += len(one.Stops)
		case one.Removed:
			n++
		}
	}
	return n
}

// heard notes what the server says of results.
func (l *agentLife) heard(call string, r *http.Request, res *http.Response) {
	if call != "result" || res.StatusCode != http.StatusOK {
		return
	}
	var result api.Result
	if body, err := r.GetBody(); err != nil || json.NewDecoder(body).Decode(&result) != nil {
		panic("a result that cannot be read was accepted")
	}
	id := strings.Split(r.URL.Path, "/")[4]
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.told[id] == "" {
		l.told[id] = result.Status
	}
}

// check holds all that the server says against what has happened.
func (f *fleet) check() (wrong error) {
	f.mu.Lock()
	told := maps.Clone(f.told) // before the server is asked: others follow at any moment
	f.mu.Unlock()
	list, err := f.list()
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.all {
		i := slices.IndexFunc(list, func(s api.CommandStatus) bool { return s.ID == c.id })
		if i < 0 {
			if !f.restored {
				wrong = errors.Join(wrong, fmt.Errorf("%w: there is no %s %s", resultGone, c.kind, c.id))
			}
			continue
		}
		if err := f.judge(c, list[i], told); err != nil {
			var said api.Result
			if list[i].Result != nil {
				said = *list[i].Result
			}
			wrong = errors.Join(wrong, fmt.Errorf("%w: %s of %s is %s %s, with %d effects and %d undone; its result: %s %s %s",
				err, c.kind, c.app, list[i].State, list[i].Reason, c.effects(), c.undone, said.Status, said.Reason, said.Error))
		}
	}
	return wrong
}

func (f *fleet) list() ([]api.CommandStatus, error) {
	list, err := simcluster.Call(f.Cluster, api.ListCommands, api.ListCommandsRequest{PageRequest: api.PageRequest{Limit: 200}})
	return list.Items, err
}

func (f *fleet) judge(c *sent, s api.CommandStatus, told map[string]api.Outcome) error {
	now := c.effects()
	ever := now + c.undone
	before := c.seen
	c.seen = s.State
	if s.State.Terminal() && (before == "" || !before.Terminal()) {
		c.final = ever
	}
	m := c.machine
	excused := m.setBack || f.restored
	switch {
	case now > 1:
		return ranTwice
	case (s.State == api.Expired || s.State == api.Canceled) && ever > 0, s.State.NeverRan() && now > 0:
		return ranAfterAll
	case s.State == api.Succeeded && ever == 0:
		return hadNoEffect
	case s.State.Terminal() && s.State != api.Lost && s.State != api.Abandoned && ever > c.final:
		return ranLate
	case before != "" && !leads(before, s.State):
		return fmt.Errorf("%w: it was %s", offTable, before)
	case lacks(s, told):
		return fmt.Errorf("%w: %s", resultGone, told[c.id])
	case s.State == api.Lost && !excused && !m.revoked && m.kills < 3:
		return lostForNothing
	case s.State == api.Failed && !excused && !m.moody:
		return outOfOrder
	}
	return nil
}

// lacks reports whether a command does not show a result that was accepted.
func lacks(s api.CommandStatus, accepted map[string]api.Outcome) bool {
	want := accepted[s.ID]
	return want != "" && (s.Result == nil || s.Result.Status != want)
}

// leads reports whether there is a way from a state to another.
func leads(from, to api.State) bool {
	return from == to || slices.ContainsFunc(api.States, func(next api.State) bool { return from.CanTransitionTo(next) && leads(next, to) })
}

// settle waits until all commands have ended, now that nothing goes wrong any more.
func (f *fleet) settle() (wrong error) {
	for _, m := range f.machines {
		if m.life == nil {
			if err := m.start(); err != nil {
				return err
			}
		}
	}
	for range 40 {
		list, err := f.list()
		if err != nil {
			return err
		}
		if wrong = f.open(list); wrong == nil {
			return errors.Join(f.check(), f.checkEvents())
		}
		later(15 * time.Second)
	}
	return wrong
}

// open says what has yet to come: the end of a command, or a result that a restored
// server had forgotten.
func (f *fleet) open(list []api.CommandStatus) error {
	for _, s := range list {
		if !s.State.Terminal() {
			return fmt.Errorf("%w: %s is %s, and waits on %s", endless, s.Kind, s.State, s.WaitingOn)
		}
		i := slices.IndexFunc(f.machines, func(m *machine) bool { return m.node == s.NodeID })
		if m := f.machines[i]; !m.setBack && !m.revoked && lacks(s, f.owed) {
			return fmt.Errorf("%w: %s was %s before the restore, and is %s", resultGone, s.Kind, f.owed[s.ID], s.State)
		}
	}
	return nil
}

// checkEvents holds each step that was recorded to the table.
func (f *fleet) checkEvents() (wrong error) {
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
			wrong = errors.Join(wrong, fmt.Errorf("%w: %s followed %s", offTable, next, state))
		}
		after[e.Subject] = state
	}
	return wrong
}
