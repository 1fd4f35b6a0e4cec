package dispatch_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// model holds the state that survives agent crashes: the server's records and
// the effects of commands on the node.
type model struct {
	*fixture // used to sign commands
	plan     plan
	tick     int

	lock        sync.Mutex
	commands    []*sentCommand
	requests    int            // number of requests received
	lastStarted map[string]int // per lane, the index of the last command started
	violations  error
}

// sentCommand tracks a planned command after it is sent.
type sentCommand struct {
	plannedCommand
	n        int // index in plan.commands
	id       string
	item     json.RawMessage
	state    api.State
	result   *api.Result
	attempts int
	effects  []time.Time // each time at which the command took effect on the node
}

func (m *model) errorf(format string, args ...any) {
	m.violations = errors.Join(m.violations, fmt.Errorf(format, args...))
}

// nextFault returns the fault to inject into the next request.
func (m *model) nextFault() (fault requestFault) {
	if m.requests < len(m.plan.faults) {
		fault = m.plan.faults[m.requests]
	}
	m.requests++
	return fault
}

// advance sends and cancels the commands planned for the current tick.
func (m *model) advance() {
	m.lock.Lock()
	defer m.lock.Unlock()
	for n, p := range m.plan.commands {
		if p.tick != m.tick {
			continue
		}
		id, payload := fmt.Sprintf("cmd_%d", n), appPayload(p.lane, fmt.Sprintf("app-%d", n))
		if p.kind.Name() == "deploy" {
			payload = deployPayload(p.lane, fmt.Sprintf("app-%d", n))
		}
		item := m.item(m.command(id, p.kind.Name(), payload))
		m.commands = append(m.commands, &sentCommand{plannedCommand: p, n: n, id: id, state: api.Queued, item: item})
	}
	if m.tick < len(m.plan.cancels) {
		for _, c := range m.commands {
			if c.n == m.plan.cancels[m.tick] && c.state == api.Queued {
				c.state = api.Canceled
			}
		}
	}
	m.tick++
}

// fetch returns the unacked commands. Every third tick it redelivers all
// commands.
func (m *model) fetch() (items []json.RawMessage) {
	m.lock.Lock()
	defer m.lock.Unlock()
	for _, c := range m.commands {
		if c.state == api.Queued || m.tick%3 == 0 {
			items = append(items, c.item)
		}
	}
	return items
}

func (m *model) byID(id string) *sentCommand {
	for _, c := range m.commands {
		if c.id == id {
			return c
		}
	}
	return nil
}

func (m *model) handleAck(id string) error {
	m.lock.Lock()
	defer m.lock.Unlock()
	fault := m.nextFault()
	switch fault {
	case requestLost:
		return errNetwork
	case serverError:
		return api.Errorf(api.Internal, "injected failure")
	}
	switch c := m.byID(id); c.state {
	case api.Queued, api.Acked:
		c.state = api.Acked
	case api.Canceled:
		return api.Errorf(api.CommandCanceled, "canceled")
	default:
		return api.Errorf(api.CommandFinished, "finished")
	}
	if fault == responseLost {
		return errNetwork
	}
	return nil
}

// postResult stores a result and reports whether the agent received the
// response.
func (m *model) postResult(id string, r api.Result) bool {
	m.lock.Lock()
	defer m.lock.Unlock()
	fault := m.nextFault()
	if fault == requestLost || fault == serverError {
		return false
	}
	c := m.byID(id)
	switch {
	case c.result == nil && c.state != api.Acked:
		m.errorf("%s reported result %s in state %s", id, r.Status, c.state)
	case c.result == nil:
		c.state, c.result = r.Status.State(), &r
	case c.result.Status != r.Status:
		m.errorf("%s changed its result from %s to %s", id, c.result.Status, r.Status)
	}
	return fault != responseLost
}

func (m *model) allFinished() bool {
	m.lock.Lock()
	defer m.lock.Unlock()
	for _, c := range m.commands {
		if !c.state.Terminal() {
			return false
		}
	}
	return len(m.commands) == len(m.plan.commands)
}
