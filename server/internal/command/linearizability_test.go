package command_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// operation is a request that affects one command.
type operation struct {
	verb    string
	session string
	outcome api.Outcome // for "result"
	expired bool        // the command's expiry time has passed
}

// response is the state or the error code that an operation returned.
type response struct {
	state api.State
	code  api.Code
}

// sequentialModel is the expected state of one command. The queue guarantees that
// every operation reads and updates it atomically.
type sequentialModel struct {
	state                   api.State
	ackedBy                 string
	firstResult, lateResult api.Outcome
}

// apply returns the expected response and the next state. Valid transitions
// come from [api.State.CanTransitionTo].
func (m sequentialModel) apply(op operation) (response, sequentialModel) {
	switch op.verb {
	case "enqueue":
		m.state = api.Queued
		return response{}, m
	case "get":
		return response{state: m.state}, m
	case "fetch":
		if !m.cancelable() || op.expired {
			return response{}, m
		}
		m.state = api.Delivered
		return response{state: m.state}, m
	case "expire":
		if m.cancelable() && op.expired {
			m.state = api.Expired
		}
		return response{}, m
	case "ack":
		return m.ack(op)
	case "result":
		return m.result(op)
	case "cancel":
		return m.terminate(api.Canceled, map[api.State]api.Code{api.Acked: api.CommandAcked})
	case "abandon":
		return m.terminate(api.Abandoned, map[api.State]api.Code{
			api.Queued: api.CommandNotAcked, api.Delivered: api.CommandNotAcked,
		})
	}
	panic(op.verb)
}

// cancelable reports whether the command is still waiting for an ack.
func (m sequentialModel) cancelable() bool { return m.state.CanTransitionTo(api.Canceled) }

func (m sequentialModel) ack(op operation) (response, sequentialModel) {
	switch {
	case m.cancelable() && op.expired:
		m.state = api.Expired
	case m.cancelable():
		m.state, m.ackedBy = api.Acked, op.session
	}
	switch m.state {
	case api.Acked:
		if m.ackedBy != op.session {
			return response{code: api.AckedElsewhere}, m
		}
		return response{state: api.Acked}, m
	case api.Expired:
		return response{code: api.CommandExpired}, m
	case api.Canceled:
		return response{code: api.CommandCanceled}, m
	case api.Lost, api.Abandoned:
		return response{code: api.CommandLost}, m
	}
	return response{code: api.CommandFinished}, m
}

func (m sequentialModel) result(op operation) (response, sequentialModel) {
	switch to := op.outcome.State(); {
	case m.state.CanTransitionTo(to):
		m.state, m.firstResult = to, op.outcome
	case op.outcome == m.firstResult || op.outcome == m.lateResult: // a retry
	case (m.state == api.Lost || m.state == api.Abandoned) && m.firstResult+m.lateResult == "":
		m.lateResult = op.outcome
	default:
		return response{code: api.ResultConflict}, m
	}
	return response{state: m.state}, m
}

// terminate models cancel and abandon, which are idempotent.
func (m sequentialModel) terminate(to api.State, errorByState map[api.State]api.Code) (response, sequentialModel) {
	switch {
	case m.state.CanTransitionTo(to):
		m.state = to
	case m.state == to:
	case m.state.Terminal():
		return response{code: api.CommandFinished}, m
	default:
		return response{code: errorByState[m.state]}, m
	}
	return response{state: m.state}, m
}

// linearizable reports whether the history of one command matches some
// sequential order in which each operation takes effect between its request and
// its response.
func linearizable(ops []porcupine.Operation) bool {
	return porcupine.CheckOperations(porcupine.Model{
		Init: func() any { return sequentialModel{} },
		Step: func(before, op, got any) (bool, any) {
			want, after := before.(sequentialModel).apply(op.(operation))
			return got == want, after
		},
	}, ops)
}

func formatHistory(ops []porcupine.Operation) (text string) {
	for _, o := range ops {
		text += fmt.Sprintf("\n%d to %d: %+v got %+v", o.Call, o.Return, o.Input, o.Output)
	}
	return text
}

func TestLinearizabilityCheckerDetectsViolations(t *testing.T) {
	acked := response{state: api.Acked}
	ack := func(session string) operation { return operation{verb: "ack", session: session} }
	get, cancel := operation{verb: "get"}, operation{verb: "cancel"}
	lateAck := operation{verb: "ack", session: "a", expired: true}
	type step struct {
		operation
		response
	}
	for name, c := range map[string]struct {
		steps      []step
		concurrent bool // the last two steps overlap
		want       bool
	}{
		"valid history": {want: true, steps: []step{
			{ack("a"), acked},
			{get, acked},
			{ack("b"), response{code: api.AckedElsewhere}},
			{cancel, response{code: api.CommandAcked}},
		}},
		"stale read": {steps: []step{{ack("a"), acked}, {get, response{state: api.Queued}}}},
		"read concurrent with ack": {
			steps: []step{{ack("a"), acked}, {get, response{state: api.Queued}}}, concurrent: true, want: true,
		},
		"two acks": {steps: []step{{ack("a"), acked}, {ack("b"), acked}}, concurrent: true},
		"cancel and ack both succeed": {
			steps: []step{{cancel, response{state: api.Canceled}}, {ack("a"), acked}}, concurrent: true,
		},
		"ack after expiry": {steps: []step{{lateAck, acked}}},
		"fetch after cancel": {steps: []step{
			{cancel, response{state: api.Canceled}}, {operation{verb: "fetch"}, response{state: api.Delivered}},
		}},
		"two results": {steps: []step{
			{ack("a"), acked},
			{operation{verb: "result", outcome: api.OutcomeFailed}, response{state: api.Failed}},
			{operation{verb: "result", outcome: api.OutcomeSucceeded}, response{state: api.Succeeded}},
		}},
	} {
		ops := []porcupine.Operation{{Input: operation{verb: "enqueue"}, Output: response{}, Return: 1}}
		for i, s := range c.steps {
			ops = append(ops, porcupine.Operation{
				Input: s.operation, Output: s.response, Call: int64(2*i + 2), Return: int64(2*i + 3),
			})
		}
		if c.concurrent {
			ops[len(ops)-1].Call = ops[len(ops)-2].Call
		}
		if got := linearizable(ops); got != c.want {
			t.Errorf("%s: linearizable() = %v, want %v", name, got, c.want)
		}
	}
}

// recorder runs concurrent clients and records their operations.
type recorder struct {
	*servertest.Fleet
	node  *servertest.Agent
	ticks atomic.Int64 // logical clock that orders requests and responses

	mu       sync.Mutex
	commands []api.CommandStatus              // as returned by Send
	ops      map[string][]porcupine.Operation // by command ID
	bulkOps  []bulkOperation
}

// bulkOperation is a fetch or an expiry sweep, which affects all commands.
type bulkOperation struct {
	verb       string
	now        time.Time
	start, end int64
	returned   map[string]bool // IDs of the commands that a fetch returned
}

// Eight operators and four agent processes of one node send concurrent requests
// while the clock advances. The history of every command must be linearizable.
func TestQueueIsLinearizable(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		r := &recorder{Fleet: f, node: f.Join(t, "web"), ops: map[string][]porcupine.Operation{}}
		seed := uint64(1)
		if os.Getenv("BECKON_SOAK") != "" {
			seed = rand.Uint64()
		}
		t.Logf("seed: %d", seed)
		seeds := rand.NewPCG(seed, 0)
		for range 6 { // 48 commands in total, which fit in one fetch
			var wg sync.WaitGroup
			for range 8 {
				rng := rand.New(rand.NewPCG(seeds.Uint64(), 0))
				wg.Go(func() { r.runOperator(t, rng) })
			}
			for i := range 4 {
				rng := rand.New(rand.NewPCG(seeds.Uint64(), 0))
				wg.Go(func() { r.runAgent(t, rng, r.node.WithSession("e1", 1, fmt.Sprint("r", i))) })
			}
			wg.Go(func() {
				r.invokeBulk(t, "expire", func() (map[string]bool, error) {
					return nil, f.Commands.Expire(t.Context())
				})
			})
			wg.Wait()
			f.Clock.Advance(time.Second)
		}
		finalStates := map[api.State]int{}
		for _, cmd := range r.commands {
			finalStates[f.CommandStatus(t, cmd.ID).State]++
			if ops := r.history(cmd); !linearizable(ops) {
				t.Errorf("history is not linearizable:%s", formatHistory(ops))
			}
		}
		t.Log(finalStates)
	})
}

// runOperator queues a command, sometimes with a one-second TTL, and then
// reads, cancels or abandons random commands.
func (r *recorder) runOperator(t *testing.T, rng *rand.Rand) {
	start := r.ticks.Add(1)
	queued := r.node.Send(t, api.SendCommandRequest{
		Kind: "stop", Payload: json.RawMessage(`{"app_id": "app_1", "app": "web"}`), ExpiresInS: rng.IntN(2),
	}).CommandStatus
	r.mu.Lock()
	r.commands = append(r.commands, queued)
	r.record(queued.ID, operation{verb: "enqueue"}, response{}, start)
	// Send reads the status after it commits.
	r.record(queued.ID, operation{verb: "get"}, response{state: queued.State}, start)
	r.mu.Unlock()
	verbs := map[string]func(id string) (api.CommandStatus, error){
		"get": func(id string) (api.CommandStatus, error) {
			return r.Commands.Get(t.Context(), api.CommandRequest{ID: id})
		},
		"cancel": func(id string) (api.CommandStatus, error) {
			return r.Commands.Cancel(t.Context(), api.CancelCommandRequest{ID: id})
		},
		"abandon": func(id string) (api.CommandStatus, error) {
			return r.Commands.Abandon(t.Context(), api.AbandonCommandRequest{ID: id, Reason: "test"})
		},
	}
	for _, verb := range []string{"abandon", "get", pick(rng, "cancel", "abandon", "get"), "get"} {
		r.mu.Lock()
		target := pick(rng, r.commands...)
		r.mu.Unlock()
		r.invoke(target, operation{verb: verb}, func() (api.State, error) {
			status, err := verbs[verb](target.ID)
			return status.State, err
		})
	}
}

// runAgent fetches commands, acks a random half of them and reports results.
func (r *recorder) runAgent(t *testing.T, rng *rand.Rand, a *servertest.Agent) {
	var fetched []api.Command
	r.invokeBulk(t, "fetch", func() (map[string]bool, error) {
		returned := map[string]bool{}
		_, fetched = decodeCommands(t, a, a.Fetch(t))
		for _, cmd := range fetched {
			returned[cmd.ID] = true
		}
		return returned, nil
	})
	for _, i := range rng.Perm(len(fetched))[:len(fetched)/2] {
		cmd := api.CommandStatus{ID: fetched[i].ID, ExpiresAt: fetched[i].ExpiresAt}
		ack := r.invoke(cmd, operation{verb: "ack", session: a.Session.Random}, func() (api.State, error) {
			return api.Acked, a.Ack(t, cmd.ID)
		})
		for range rng.IntN(3) {
			if ack.code != "" {
				break
			}
			outcome := pick(rng, api.OutcomeSucceeded, api.OutcomeFailed, api.OutcomeRejected, api.OutcomeUnknown)
			r.invoke(cmd, operation{verb: "result", outcome: outcome}, func() (api.State, error) {
				return a.Result(t, cmd.ID, api.Result{Status: outcome})
			})
		}
	}
}

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

// invoke runs and records an operation on one command.
func (r *recorder) invoke(cmd api.CommandStatus, op operation, fn func() (api.State, error)) (got response) {
	op.expired = !r.Clock.Now().Before(cmd.ExpiresAt)
	start := r.ticks.Add(1)
	state, err := fn()
	if got.state = state; err != nil {
		got = response{code: api.AsError(err).Code}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.record(cmd.ID, op, got, start)
	return got
}

// record adds an operation that has just returned. The caller must hold the
// lock.
func (r *recorder) record(id string, op operation, got response, start int64) {
	r.ops[id] = append(r.ops[id], porcupine.Operation{Input: op, Output: got, Call: start, Return: r.ticks.Add(1)})
}

// invokeBulk runs and records an operation on all commands.
func (r *recorder) invokeBulk(t *testing.T, verb string, fn func() (map[string]bool, error)) {
	bulk := bulkOperation{verb: verb, now: r.Clock.Now(), start: r.ticks.Add(1)}
	var err error
	if bulk.returned, err = fn(); err != nil {
		t.Error(err)
	}
	bulk.end = r.ticks.Add(1)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bulkOps = append(r.bulkOps, bulk)
}

// history returns all operations on a command. It includes every bulk
// operation, since a fetch that omits the command also constrains its state.
func (r *recorder) history(cmd api.CommandStatus) []porcupine.Operation {
	ops := r.ops[cmd.ID]
	for _, bulk := range r.bulkOps {
		var got response
		if bulk.returned[cmd.ID] {
			got.state = api.Delivered
		}
		ops = append(ops, porcupine.Operation{
			Input:  operation{verb: bulk.verb, expired: !bulk.now.Before(cmd.ExpiresAt)},
			Output: got,
			Call:   bulk.start,
			Return: bulk.end,
		})
	}
	return ops
}
