package command_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// model is an independent reference implementation of one node's queue.
type model struct {
	t           *testing.T
	f           *servertest.Fleet
	agents      []*servertest.Agent // see agentProcesses
	leaseHolder api.AgentSession    // holder of the node's session lease
	start       time.Time
	active      bool // the node is not revoked
	commands    []*modelCommand
}

// modelCommand is the expected state of one command.
type modelCommand struct {
	id        string
	state     api.State
	expires   time.Time
	ackedBy   api.AgentSession
	result    string // the first result
	late      string // a result received after the command was marked lost
	everAcked bool   // an ack has succeeded
	events    []string
}

func (c *modelCommand) transition(s api.State) {
	c.state = s
	c.events = append(c.events, "command_"+string(s))
}

// agentProcesses returns the callers to test, in this order: an agent process, the
// same agent after a restart, a clone with the same journal and start count, an
// earlier run of the agent, an agent with a different journal, a caller without a
// session ID, and an agent of another node.
func agentProcesses(a, other *servertest.Agent) []*servertest.Agent {
	noSession := a.WithSession("", 0, "")
	noSession.Session = api.AgentSession{}
	return []*servertest.Agent{
		a.WithSession("e1", 2, "r2"), a.WithSession("e1", 3, "r3"), a.WithSession("e1", 2, "clone"),
		a.WithSession("e1", 1, "r1"), a.WithSession("e2", 1, "r4"), noSession, other,
	}
}

func TestQueueMatchesModel(t *testing.T) {
	testenv.SkipIfShort(t)
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		other := f.Join(t, "other")
		rapid.Check(t, func(rt *rapid.T) {
			m := &model{t: t, f: f, active: true, start: f.Clock.Now()}
			m.agents = agentProcesses(f.JoinWith(t, api.CreateJoinTokenRequest{}, api.JoinRequest{}), other)
			// ack and result are listed twice to double their weight.
			rt.Repeat(map[string]func(*rapid.T){
				"enqueue": m.enqueue, "fetch": m.fetch,
				"ack": m.ack, "ack 2": m.ack, "result": m.result, "result 2": m.result,
				"cancel": m.cancel, "wait": m.wait, "expire": m.expire, "heartbeat": m.heartbeat, "revoke": m.revoke,
				"": m.check,
			})
			m.checkEvents(rt)
		})
	})
}

// sameNode reports whether a belongs to the modeled node.
func (m *model) sameNode(a *servertest.Agent) bool { return a.ID == m.agents[0].ID }

func (m *model) agent(t *rapid.T) *servertest.Agent {
	return rapid.SampledFrom(m.agents).Draw(t, "agent")
}

func (m *model) pick(t *rapid.T) *modelCommand {
	if len(m.commands) == 0 {
		t.Skip("no command yet")
	}
	return rapid.SampledFrom(m.commands).Draw(t, "command")
}

func (m *model) enqueue(t *rapid.T) {
	ttl := rapid.IntRange(1, 3).Draw(t, "ttl")
	res, err := m.f.Commands.Send(t.Context(), api.SendCommandRequest{
		Node:       m.agents[0].ID,
		Kind:       "stop",
		Payload:    json.RawMessage(`{"app_id": "app_1", "app": "web"}`),
		ExpiresInS: ttl,
	})
	if !m.active {
		wantCode(t, "enqueue", err, api.NodeInactive)
		return
	}
	wantCode(t, "enqueue", err, "")
	m.commands = append(m.commands, &modelCommand{
		id:      res.ID,
		state:   api.Queued,
		expires: m.f.Clock.Now().Add(time.Duration(ttl) * time.Second),
		events:  []string{"command_queued"},
	})
}

func (m *model) fetch(t *rapid.T) {
	limit := rapid.IntRange(0, 3).Draw(t, "limit")
	res, err := m.f.Commands.Fetch(m.agents[0].Context(t.Context()), api.CommandsRequest{Limit: limit})
	wantCode(t, "fetch", err, "")
	var ids, expected []string
	for _, raw := range res.Commands {
		var item api.CommandItem
		var c api.Command
		if json.Unmarshal(raw, &item) != nil || json.Unmarshal([]byte(item.Data), &c) != nil {
			t.Fatalf("cannot decode %s", raw)
		}
		ids = append(ids, c.ID)
	}
	for _, c := range m.commands {
		if (c.state == api.Queued || c.state == api.Delivered) &&
			m.f.Clock.Now().Before(c.expires) && (limit == 0 || len(expected) < limit) {
			expected = append(expected, c.id)
			if c.state == api.Queued {
				c.transition(api.Delivered)
			}
		}
	}
	if !slices.Equal(ids, expected) {
		t.Fatalf("fetched %v, want %v", ids, expected)
	}
}

func (m *model) ack(t *rapid.T) {
	a, c := m.agent(t), m.pick(t)
	_, err := m.f.Commands.Ack(a.Context(t.Context()), api.AckRequest{ID: c.id})
	if a.Session == (api.AgentSession{}) {
		wantCode(t, "ack without a session", err, api.Invalid)
		return
	}
	if !m.sameNode(a) {
		wantCode(t, "another node's ack", err, api.NotFound)
		return
	}
	switch c.state {
	case api.Queued, api.Delivered:
		if !m.f.Clock.Now().Before(c.expires) {
			wantCode(t, "ack after expiry", err, api.CommandExpired)
			c.transition(api.Expired)
			return
		}
		wantCode(t, "ack", err, "")
		m.advanceToAcked(c, a.Session)
		c.everAcked = true
	case api.Acked:
		canTakeOver := a.Session == c.ackedBy ||
			a.Session.Epoch == c.ackedBy.Epoch && a.Session.Starts > c.ackedBy.Starts
		if !canTakeOver {
			wantCode(t, fmt.Sprintf("ack by %v after %v", a.Session, c.ackedBy), err, api.AckedElsewhere)
			return
		}
		wantCode(t, "repeated ack", err, "")
		c.ackedBy = a.Session
	case api.Expired:
		wantCode(t, "ack of expired", err, api.CommandExpired)
	case api.Canceled:
		wantCode(t, "ack of canceled", err, api.CommandCanceled)
	case api.Lost:
		wantCode(t, "ack of lost", err, api.CommandLost)
	default:
		wantCode(t, "ack of finished", err, api.CommandFinished)
	}
}

// advanceToAcked moves c through delivered to acked.
func (m *model) advanceToAcked(c *modelCommand, ackedBy api.AgentSession) {
	if c.state == api.Queued {
		c.transition(api.Delivered)
	}
	if c.state == api.Delivered {
		c.transition(api.Acked)
		c.ackedBy = ackedBy
	}
}

func (m *model) result(t *rapid.T) {
	a, c := m.agent(t), m.pick(t)
	outcome := rapid.SampledFrom([]api.Outcome{
		api.OutcomeSucceeded, api.OutcomeFailed, api.OutcomeRejected, api.OutcomeSuperseded, api.OutcomeUnknown,
	}).Draw(t, "outcome")
	result := api.Result{Status: outcome, Error: rapid.SampledFrom([]string{"", "failure"}).Draw(t, "error")}
	res, err := m.f.Commands.Result(a.Context(t.Context()), api.ResultRequest{ID: c.id, Result: result})
	if a.Session == (api.AgentSession{}) {
		wantCode(t, "result without a session", err, api.Invalid)
		return
	}
	if !m.sameNode(a) {
		wantCode(t, "another node's result", err, "")
		if res.State != "" {
			t.Fatalf("state %s leaked to another node", res.State)
		}
		return
	}
	text := string(outcome) + " " + result.Error
	switch {
	case c.state == api.Queued || c.state == api.Delivered || c.state == api.Acked:
		if outcome == api.OutcomeRejected && c.state != api.Acked { // straight from delivered
			if c.state == api.Queued {
				c.transition(api.Delivered)
			}
		} else {
			m.advanceToAcked(c, a.Session)
		}
		c.transition(outcome.State())
		c.result = text
	case c.result == text || c.late == text: // a retry
	case c.state == api.Lost && c.result == "" && c.late == "":
		c.late = text
		c.events = append(c.events, "command_late_result")
	default:
		wantCode(t, "conflicting result", err, api.ResultConflict)
		return
	}
	wantCode(t, "result", err, "")
	if res.State != c.state {
		t.Fatalf("Result() state = %s, want %s", res.State, c.state)
	}
}

func (m *model) cancel(t *rapid.T) {
	c := m.pick(t)
	status, err := m.f.Commands.Cancel(t.Context(), api.CancelCommandRequest{ID: c.id})
	switch c.state {
	case api.Queued, api.Delivered:
		c.transition(api.Canceled)
	case api.Canceled:
	case api.Acked:
		wantCode(t, "cancel of acked", err, api.CommandAcked)
		return
	default:
		wantCode(t, "cancel of finished", err, api.CommandFinished)
		return
	}
	wantCode(t, "cancel", err, "")
	if status.State != api.Canceled || !status.NeverRan {
		t.Fatalf("Cancel() = %+v, want canceled and NeverRan", status)
	}
}

func (m *model) wait(t *rapid.T) {
	m.f.Clock.Advance(time.Duration(rapid.SampledFrom([]int{1, 500, 1000}).Draw(t, "ms")) * time.Millisecond)
}

func (m *model) expire(t *rapid.T) {
	wantCode(t, "expire", m.f.Commands.Expire(t.Context()), "")
	for _, c := range m.commands {
		if (c.state == api.Queued || c.state == api.Delivered) && !m.f.Clock.Now().Before(c.expires) {
			c.transition(api.Expired)
		}
	}
}

func (m *model) heartbeat(t *rapid.T) {
	a := m.agent(t)
	if !m.active || !m.sameNode(a) {
		t.Skip("caller is revoked or belongs to another node")
	}
	if m.f.Clock.Now().Sub(m.start) >= api.OfflineAfter(api.HeartbeatInterval) {
		t.Skip("takeover of an idle session is tested in package heartbeat")
	}
	_, err := a.TryHeartbeat(m.t, api.HeartbeatRequest{})
	if a.Session != (api.AgentSession{}) && m.leaseHolder != (api.AgentSession{}) &&
		!a.Session.CanTakeOverFrom(m.leaseHolder) {
		wantCode(t, "heartbeat from another session", err, api.Unavailable)
		return
	}
	wantCode(t, "heartbeat", err, "")
	if a.Session == (api.AgentSession{}) || a.Session == m.leaseHolder {
		return
	}
	m.leaseHolder = a.Session
	for _, c := range m.commands {
		if c.state == api.Acked && !m.leaseHolder.CanTakeOverFrom(c.ackedBy) {
			c.transition(api.Lost)
		}
	}
}

func (m *model) revoke(t *rapid.T) {
	if rapid.IntRange(0, 3).Draw(t, "skip") > 0 {
		t.Skip("revoke only occasionally")
	}
	_, err := m.f.Enroll.Revoke(t.Context(), api.RevokeNodeRequest{Node: m.agents[0].ID})
	wantCode(t, "revoke", err, "")
	m.active = false
	for _, c := range m.commands {
		switch c.state {
		case api.Queued, api.Delivered:
			c.transition(api.Canceled)
		case api.Acked:
			c.transition(api.Lost)
		}
	}
}

// check compares each command with the model and checks invariants.
func (m *model) check(t *rapid.T) {
	ids := make([]string, len(m.commands))
	for i, c := range m.commands {
		ids[i] = c.id
	}
	var list []api.CommandStatus
	err := m.f.Store.View(t.Context(), func(tx *store.Tx) (err error) {
		list, err = m.f.Commands.Statuses(tx, ids)
		return err
	})
	wantCode(t, "statuses", err, "")
	for i, c := range m.commands {
		s := list[i]
		if s.State != c.state {
			t.Fatalf("%s is %s, want %s", c.id, s.State, c.state)
		}
		if c.everAcked && (s.State == api.Expired || s.State == api.Canceled) {
			t.Fatalf("command became %s after a successful ack", s.State)
		}
		neverRan := s.State == api.Expired || s.State == api.Canceled ||
			s.State == api.Rejected || s.State == api.Superseded
		if s.NeverRan != neverRan {
			t.Fatalf("state %s: unexpected NeverRan = %v", s.State, s.NeverRan)
		}
		if (s.EndedAt != nil) != s.State.Terminal() || (s.WaitingOn == "") != s.State.Terminal() {
			t.Fatalf("state %s is inconsistent with EndedAt = %v, WaitingOn = %q", s.State, s.EndedAt, s.WaitingOn)
		}
		wantResult := c.result + c.late
		if (s.Result == nil) != (wantResult == "") ||
			s.Result != nil && string(s.Result.Status)+" "+s.Result.Error != wantResult {
			t.Fatalf("Result = %+v, want %q", s.Result, wantResult)
		}
	}
}

// checkEvents checks that every transition was valid and recorded one event.
func (m *model) checkEvents(t *rapid.T) {
	for _, c := range m.commands {
		if got := m.f.EventKinds(m.t, c.id); !slices.Equal(without(got, "result_for_unknown_command"), c.events) {
			t.Fatalf("events = %v, want %v", got, c.events)
		}
		before := api.Queued
		for _, kind := range without(c.events, "command_late_result")[1:] {
			next := api.State(kind[len("command_"):])
			if !before.CanTransitionTo(next) {
				t.Fatalf("invalid transition from %s to %s", before, next)
			}
			before = next
		}
	}
}

func without(list []string, item string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(s string) bool { return s == item })
}

// wantCode fails unless err has the given code. An empty code means no error.
func wantCode(t *rapid.T, desc string, err error, code api.Code) {
	var got api.Code
	if err != nil {
		got = api.AsError(err).Code
	}
	if got != code {
		t.Fatalf("%s: error = %v, want %q", desc, err, code)
	}
}
