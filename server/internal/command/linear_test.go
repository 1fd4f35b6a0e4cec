package command_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// call is what somebody does to one command.
type call struct {
	verb    string
	who     string      // the agent's process
	outcome api.Outcome // of a result
	due     bool        // the command's expiry has come
}

// answer is what they are told: a state, or why not.
type answer struct {
	state api.State
	code  api.Code
}

// life is a command as one register, which every call reads and changes at one
// moment: that is what the queue promises, however many call at once.
type life struct {
	state       api.State
	by          string
	first, late api.Outcome
}

// does is what a call answers, and what it leaves. Only the table in package api says
// where a command may go.
func (l life) does(c call) (answer, life) {
	switch c.verb {
	case "enqueue":
		l.state = api.Queued
		return answer{}, l
	case "get":
		return answer{state: l.state}, l
	case "fetch":
		if !l.waits() || c.due {
			return answer{}, l
		}
		l.state = api.Delivered
		return answer{state: l.state}, l
	case "expire":
		if l.waits() && c.due {
			l.state = api.Expired
		}
		return answer{}, l
	case "ack":
		return l.ack(c)
	case "result":
		return l.result(c)
	case "cancel":
		return l.end(api.Canceled, map[api.State]api.Code{api.Acked: api.CommandAcked})
	case "abandon":
		return l.end(api.Abandoned, map[api.State]api.Code{api.Queued: api.CommandNotAcked, api.Delivered: api.CommandNotAcked})
	}
	panic(c.verb)
}

// waits reports whether a command may still be called off.
func (l life) waits() bool { return l.state.CanTransitionTo(api.Canceled) }

func (l life) ack(c call) (answer, life) {
	switch {
	case l.waits() && c.due:
		l.state = api.Expired
	case l.waits():
		l.state, l.by = api.Acked, c.who
	}
	switch l.state {
	case api.Acked:
		if l.by != c.who {
			return answer{code: api.AckedElsewhere}, l
		}
		return answer{state: api.Acked}, l
	case api.Expired:
		return answer{code: api.CommandExpired}, l
	case api.Canceled:
		return answer{code: api.CommandCanceled}, l
	case api.Lost, api.Abandoned:
		return answer{code: api.CommandLost}, l
	}
	return answer{code: api.CommandFinished}, l
}

func (l life) result(c call) (answer, life) {
	switch to := c.outcome.State(); {
	case l.state.CanTransitionTo(to):
		l.state, l.first = to, c.outcome
	case c.outcome == l.first || c.outcome == l.late: // the same again
	case (l.state == api.Lost || l.state == api.Abandoned) && l.first+l.late == "":
		l.late = c.outcome
	default:
		return answer{code: api.ResultConflict}, l
	}
	return answer{state: l.state}, l
}

// end is an operator's. What is so already is no fault.
func (l life) end(to api.State, refused map[api.State]api.Code) (answer, life) {
	switch {
	case l.state.CanTransitionTo(to):
		l.state = to
	case l.state == to:
	case l.state.Terminal():
		return answer{code: api.CommandFinished}, l
	default:
		return answer{code: refused[l.state]}, l
	}
	return answer{state: l.state}, l
}

// linearizable reports whether what was told of one command could have been told had
// all calls come one after the other, none before it was made or after its answer.
func linearizable(told []porcupine.Operation) bool {
	return porcupine.CheckOperations(porcupine.Model{
		Init: func() any { return life{} },
		Step: func(before, did, got any) (bool, any) {
			want, after := before.(life).does(did.(call))
			return got == want, after
		},
	}, told)
}

func inWords(told []porcupine.Operation) (text string) {
	for _, o := range told {
		text += fmt.Sprintf("\n%d to %d: %+v got %+v", o.Call, o.Return, o.Input, o.Output)
	}
	return text
}

// The check itself is held to account: it must see what a broken queue would tell.
func TestLinearizabilityIsSeen(t *testing.T) {
	yes := answer{state: api.Acked}
	ack := func(who string) call { return call{verb: "ack", who: who} }
	get, cancel, late := call{verb: "get"}, call{verb: "cancel"}, call{verb: "ack", who: "a", due: true}
	type step struct {
		call
		answer
	}
	for name, c := range map[string]struct {
		steps    []step
		together bool // the last two were under way at once
		sound    bool
	}{
		"as it should be": {sound: true, steps: []step{
			{ack("a"), yes}, {get, yes}, {ack("b"), answer{code: api.AckedElsewhere}}, {cancel, answer{code: api.CommandAcked}},
		}},
		"a stale read":         {steps: []step{{ack("a"), yes}, {get, answer{state: api.Queued}}}},
		"a read beside an ack": {steps: []step{{ack("a"), yes}, {get, answer{state: api.Queued}}}, together: true, sound: true},
		"two acks":             {steps: []step{{ack("a"), yes}, {ack("b"), yes}}, together: true},
		"a cancel and an ack":  {steps: []step{{cancel, answer{state: api.Canceled}}, {ack("a"), yes}}, together: true},
		"an ack after the end": {steps: []step{{late, yes}}},
		"a cancel that is lost": {steps: []step{
			{cancel, answer{state: api.Canceled}}, {call{verb: "fetch"}, answer{state: api.Delivered}},
		}},
		"two results": {steps: []step{
			{ack("a"), yes},
			{call{verb: "result", outcome: api.OutcomeFailed}, answer{state: api.Failed}},
			{call{verb: "result", outcome: api.OutcomeSucceeded}, answer{state: api.Succeeded}},
		}},
	} {
		told := []porcupine.Operation{{Input: call{verb: "enqueue"}, Output: answer{}, Return: 1}}
		for i, s := range c.steps {
			told = append(told, porcupine.Operation{Input: s.call, Output: s.answer, Call: int64(2*i + 2), Return: int64(2*i + 3)})
		}
		if c.together {
			told[len(told)-1].Call = told[len(told)-2].Call
		}
		if got := linearizable(told); got != c.sound {
			t.Errorf("%s: taken for sound: %v", name, got)
		}
	}
}

// rush is who calls at once, and what they were told.
type rush struct {
	*servertest.Fleet
	node  *servertest.Agent
	ticks atomic.Int64 // orders calls and answers as no clock could

	mu       sync.Mutex
	commands []api.CommandStatus // as they were queued
	told     map[string][]porcupine.Operation
	lists    []list
}

// list is what was told of all commands at once: a fetch, or a sweep of what has expired.
type list struct {
	verb       string
	now        time.Time
	begin, end int64
	named      map[string]bool
}

// Eight operators and four processes of one node call at once, over several moments
// of the clock. As far as any of them can tell, each command is one register.
func TestQueueIsLinearizable(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		c := &rush{Fleet: f, node: f.Join(t, "web"), told: map[string][]porcupine.Operation{}}
		for range 6 { // 48 commands: one fetch has room for all
			var all sync.WaitGroup
			for range 8 {
				all.Go(func() { c.operate(t) })
			}
			for i := range 4 {
				all.Go(func() { c.carryOut(t, c.node.WithSession("e1", 1, fmt.Sprint("r", i))) })
			}
			all.Go(func() {
				c.list(t, "expire", func() (map[string]bool, error) { return nil, f.Commands.Expire(t.Context()) })
			})
			all.Wait()
			f.Clock.Advance(time.Second)
		}
		ends := map[api.State]int{}
		for _, cmd := range c.commands {
			ends[f.CommandStatus(t, cmd.ID).State]++
			if told := c.history(cmd); !linearizable(told) {
				t.Errorf("this cannot have been told of one command:%s", inWords(told))
			}
		}
		t.Log(ends)
	})
}

// operate queues a command, now and then for a second only, and then meddles with any.
func (c *rush) operate(t *testing.T) {
	begin := c.ticks.Add(1)
	queued := c.node.Send(t, api.SendCommandRequest{
		Kind: "stop", Payload: json.RawMessage(`{"app_id": "app_1", "app": "web"}`), ExpiresInS: rand.IntN(2),
	}).CommandStatus
	c.mu.Lock()
	c.commands = append(c.commands, queued)
	c.note(queued.ID, call{verb: "enqueue"}, answer{}, begin)
	c.note(queued.ID, call{verb: "get"}, answer{state: queued.State}, begin) // what it answers was read after the commit
	c.mu.Unlock()
	verbs := map[string]func(id string) (api.CommandStatus, error){
		"get": func(id string) (api.CommandStatus, error) {
			return c.Commands.Get(t.Context(), api.CommandRequest{ID: id})
		},
		"cancel": func(id string) (api.CommandStatus, error) {
			return c.Commands.Cancel(t.Context(), api.CancelCommandRequest{ID: id})
		},
		"abandon": func(id string) (api.CommandStatus, error) {
			return c.Commands.Abandon(t.Context(), api.AbandonCommandRequest{ID: id, Reason: "tired"})
		},
	}
	for _, verb := range []string{"abandon", "get", pick("cancel", "abandon", "get"), "get"} {
		c.mu.Lock()
		some := pick(c.commands...)
		c.mu.Unlock()
		c.ask(some, call{verb: verb}, func() (api.State, error) {
			status, err := verbs[verb](some.ID)
			return status.State, err
		})
	}
}

// carryOut is an agent that takes what it is given, as its twins do.
func (c *rush) carryOut(t *testing.T, a *servertest.Agent) {
	var given []api.Command
	c.list(t, "fetch", func() (map[string]bool, error) {
		named := map[string]bool{}
		_, given = read(t, a, a.Fetch(t))
		for _, one := range given {
			named[one.ID] = true
		}
		return named, nil
	})
	for _, i := range rand.Perm(len(given))[:len(given)/2] {
		cmd := api.CommandStatus{ID: given[i].ID, ExpiresAt: given[i].ExpiresAt}
		took := c.ask(cmd, call{verb: "ack", who: a.Session.Random}, func() (api.State, error) { return api.Acked, a.Ack(t, cmd.ID) })
		for range rand.IntN(3) {
			if took.code != "" {
				break
			}
			outcome := pick(api.OutcomeSucceeded, api.OutcomeFailed, api.OutcomeRejected, api.OutcomeUnknown)
			c.ask(cmd, call{verb: "result", outcome: outcome}, func() (api.State, error) { return a.Result(t, cmd.ID, api.Result{Status: outcome}) })
		}
	}
}

func pick[T any](from ...T) T { return from[rand.IntN(len(from))] }

// ask notes what a call about one command answers.
func (c *rush) ask(cmd api.CommandStatus, did call, do func() (api.State, error)) (got answer) {
	did.due = !c.Clock.Now().Before(cmd.ExpiresAt)
	begin := c.ticks.Add(1)
	state, err := do()
	if got.state = state; err != nil {
		got = answer{code: api.AsError(err).Code}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.note(cmd.ID, did, got, begin)
	return got
}

// note keeps what was told just now. The caller holds the lock.
func (c *rush) note(id string, did call, got answer, begin int64) {
	c.told[id] = append(c.told[id], porcupine.Operation{Input: did, Output: got, Call: begin, Return: c.ticks.Add(1)})
}

// list notes what a call about all commands answers.
func (c *rush) list(t *testing.T, verb string, do func() (map[string]bool, error)) {
	l := list{verb: verb, now: c.Clock.Now(), begin: c.ticks.Add(1)}
	var err error
	if l.named, err = do(); err != nil {
		t.Error(err)
	}
	l.end = c.ticks.Add(1)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lists = append(c.lists, l)
}

// history is all that was ever told of a command. A list that leaves it out says
// something of it too.
func (c *rush) history(cmd api.CommandStatus) []porcupine.Operation {
	told := c.told[cmd.ID]
	for _, l := range c.lists {
		var got answer
		if l.named[cmd.ID] {
			got.state = api.Delivered
		}
		told = append(told, porcupine.Operation{
			Input: call{verb: l.verb, due: !l.now.Before(cmd.ExpiresAt)}, Output: got, Call: l.begin, Return: l.end,
		})
	}
	return told
}
