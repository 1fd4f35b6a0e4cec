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
type world struct {
	*rig // used to sign commands
	plan plan
	tick int

	lock     sync.Mutex
	commands []*sent
	asked    int            // number of requests received
	begun    map[string]int // per lane, the index of the last command started
	wrong    error
}

// sentCommand tracks a planned command after it is sent.
type sent struct {
	planned
	n        int
	id       string
	item     json.RawMessage
	state    api.State
	result   *api.Result
	attempts int
	effects  []time.Time
}

func (w *world) fault(format string, args ...any) {
	w.wrong = errors.Join(w.wrong, fmt.Errorf(format, args...))
}

// nextFault returns the fault to inject into the next request.
func (w *world) next() (l loss) {
	if w.asked < len(w.plan.losses) {
		l = w.plan.losses[w.asked]
	}
	w.asked++
	return l
}

// advance sends and cancels the commands planned for the current tick.
func (w *world) advance() {
	w.lock.Lock()
	defer w.lock.Unlock()
	for n, p := range w.plan.commands {
		if p.tick != w.tick {
			continue
		}
		id, payload := fmt.Sprintf("cmd_%d", n), names(p.lane, fmt.Sprintf("app-%d", n))
		if p.kind.Name() == "deploy" {
			payload = deployment(p.lane, fmt.Sprintf("app-%d", n))
		}
		item := w.item(w.command(id, p.kind.Name(), payload))
		w.commands = append(w.commands, &sent{planned: p, n: n, id: id, state: api.Queued, item: item})
	}
	if w.tick < len(w.plan.cancels) {
		for _, c := range w.commands {
			if c.n == w.plan.cancels[w.tick] && c.state == api.Queued {
				c.state = api.Canceled
			}
		}
	}
	w.tick++
}

// fetch returns the unacked commands. Every third tick it redelivers all
// commands.
func (w *world) list() (items []json.RawMessage) {
	w.lock.Lock()
	defer w.lock.Unlock()
	for _, c := range w.commands {
		if c.state == api.Queued || w.tick%3 == 0 {
			items = append(items, c.item)
		}
	}
	return items
}

func (w *world) named(id string) *sent {
	for _, c := range w.commands {
		if c.id == id {
			return c
		}
	}
	return nil
}

func (w *world) accept(id string) error {
	w.lock.Lock()
	defer w.lock.Unlock()
	l := w.next()
	switch l {
	case neverArrived:
		return errNoAnswer
	case serverFailed:
		return api.Errorf(api.Internal, "injected failure")
	}
	switch c := w.named(id); c.state {
	case api.Queued, api.Acked:
		c.state = api.Acked
	case api.Canceled:
		return api.Errorf(api.CommandCanceled, "canceled")
	default:
		return api.Errorf(api.CommandFinished, "finished")
	}
	if l == answerLost {
		return errNoAnswer
	}
	return nil
}

// postResult stores a result and reports whether the agent received the
// response.
func (w *world) takeResult(id string, r api.Result) bool {
	w.lock.Lock()
	defer w.lock.Unlock()
	l := w.next()
	if l == neverArrived || l == serverFailed {
		return false
	}
	c := w.named(id)
	switch {
	case c.result == nil && c.state != api.Acked:
		w.fault("%s reported result %s in state %s", id, r.Status, c.state)
	case c.result == nil:
		c.state, c.result = r.Status.State(), &r
	case c.result.Status != r.Status:
		w.fault("%s changed its result from %s to %s", id, c.result.Status, r.Status)
	}
	return l != answerLost
}

func (w *world) over() bool {
	w.lock.Lock()
	defer w.lock.Unlock()
	for _, c := range w.commands {
		if !c.state.Terminal() {
			return false
		}
	}
	return len(w.commands) == len(w.plan.commands)
}
