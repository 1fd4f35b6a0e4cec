package conformance

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
	"github.com/beckon-fleet/beckon/api/seal"
)

func (s *site) signsCommands(ctx context.Context, n *node) error {
	if _, err := n.send(ctx); err != nil {
		return err
	}
	items, err := n.fetch(ctx, api.CommandsRequest{}) // which verifies them
	if err != nil || len(items) != 1 {
		return expected("one command that verifies", fmt.Sprintf("%d, %s", len(items), told(err)))
	}
	if seal.Verify(items[0].Envelope, seal.TagCommand, n.id+"0", n.trust.Keys) == nil {
		return expected("a signature that is good for one node", "one that is good for others")
	}
	return nil
}

func (s *site) describesCommands(ctx context.Context, n *node) error {
	sent, err := n.send(ctx)
	if err != nil {
		return err
	}
	items, err := n.fetch(ctx, api.CommandsRequest{})
	if err != nil || len(items) != 1 {
		return expected("one command", fmt.Sprintf("%d, %s", len(items), told(err)))
	}
	var c api.Command
	if err := json.Unmarshal([]byte(items[0].Data), &c); err != nil {
		return expected("a command document", items[0].Data)
	}
	if c.ID != sent.ID || c.Kind != "stop" || c.CreatedAt.IsZero() || !c.ExpiresAt.After(c.CreatedAt) || len(c.Payload) == 0 {
		return expected("id, kind, created_at, expires_at and payload of what was sent", items[0].Data)
	}
	return nil
}

func (s *site) delivers(ctx context.Context, n *node) error {
	for range 3 {
		if _, err := n.send(ctx); err != nil {
			return err
		}
	}
	all, err := n.fetch(ctx, api.CommandsRequest{})
	if err != nil || len(all) != 3 || !slices.IsSortedFunc(all, func(a, b api.CommandItem) int { return int(a.Seq - b.Seq) }) {
		return expected("three commands in the order of seq", fmt.Sprintf("%d, %s", len(all), told(err)))
	}
	again, err := n.fetch(ctx, api.CommandsRequest{After: all[0].Seq})
	if err != nil || len(again) != 2 || again[0].Data != all[1].Data {
		return expected("the two behind the first once more, as long as they are not acked", fmt.Sprintf("%d, %s", len(again), told(err)))
	}
	page, err := client.Call(ctx, n.Client, api.FetchCommands, api.CommandsRequest{Limit: 1})
	if err != nil || len(page.Commands) != 1 || !page.More {
		return expected("one command and more: true for limit=1", fmt.Sprintf("%d, %t, %s", len(page.Commands), page.More, told(err)))
	}
	return nil
}

func (s *site) acks(ctx context.Context, n *node) error {
	c, err := n.acked(ctx)
	if err != nil {
		return err
	}
	if err := n.ack(ctx, c.ID); err != nil {
		return expected("the repeat of an ack to be a yes", told(err))
	}
	if _, err := client.Call(ctx, n.as("e1.2.r2"), api.Ack, api.AckRequest{ID: c.ID}); err != nil {
		return expected("a yes for a later start on the same journal", told(err))
	}
	_, err = operate(ctx, s, api.CancelCommand, api.CancelCommandRequest{ID: c.ID})
	return refused("the cancel of an acked command", err, api.CommandAcked)
}

func (s *site) refusesAcks(ctx context.Context, n *node) error {
	short := harmless(n.id)
	short.ExpiresInS = 1
	expired, err := operate(ctx, s, api.SendCommand, short)
	if err != nil {
		return err
	}
	canceled, err := n.send(ctx)
	if err != nil {
		return err
	}
	if _, err := operate(ctx, s, api.CancelCommand, api.CancelCommandRequest{ID: canceled.ID}); err != nil {
		return err
	}
	ended, err := n.acked(ctx)
	if err != nil {
		return err
	}
	if _, err := n.result(ctx, ended.ID, api.Result{Status: api.OutcomeSucceeded}); err != nil {
		return err
	}
	if err := pause(ctx, 1500*time.Millisecond); err != nil {
		return err
	}
	for _, c := range []struct {
		id   string
		code api.Code
	}{{canceled.ID, api.CommandCanceled}, {ended.ID, api.CommandFinished}, {expired.ID, api.CommandExpired}} {
		if err := refused("its ack", n.ack(ctx, c.id), c.code); err != nil {
			return err
		}
	}
	return nil
}

func (s *site) hidesCommands(ctx context.Context, n *node) error {
	other, err := s.join(ctx)
	if err != nil {
		return err
	}
	c, err := other.send(ctx)
	if err != nil {
		return err
	}
	if err := refused("the ack of another node's command", n.ack(ctx, c.ID), api.NotFound); err != nil {
		return err
	}
	_, err = s.state(ctx, c.ID, api.Queued)
	return err
}

func (s *site) keepsResults(ctx context.Context, n *node) error {
	c, err := n.acked(ctx)
	if err != nil {
		return err
	}
	for _, what := range []string{"a result", "the same result again"} {
		if state, err := n.result(ctx, c.ID, api.Result{Status: api.OutcomeFailed, Error: "conformance"}); err != nil || state != api.Failed {
			return expected(what+" to be a yes, and the command failed", fmt.Sprintf("%q, %s", state, told(err)))
		}
	}
	_, err = n.result(ctx, c.ID, api.Result{Status: api.OutcomeSucceeded})
	if err := refused("another result", err, api.ResultConflict); err != nil {
		return err
	}
	_, err = s.state(ctx, c.ID, api.Failed)
	return err
}

func (s *site) takesRejections(ctx context.Context, n *node) error {
	sent, err := n.send(ctx)
	if err != nil {
		return err
	}
	if _, err := n.fetch(ctx, api.CommandsRequest{}); err != nil {
		return err
	}
	if _, err := n.result(ctx, sent.ID, api.Result{Status: api.OutcomeRejected, Reason: "invalid"}); err != nil {
		return expected("a rejection without an ack to be taken", told(err))
	}
	c, err := s.state(ctx, sent.ID, api.Rejected)
	if err == nil && !c.NeverRan {
		err = expected("never_ran: true", "false")
	}
	return err
}

func (s *site) takesUnknownResults(ctx context.Context, n *node) error {
	state, err := n.result(ctx, "cmd_01a22bba-908c-70b8-acad-0e2b9a5e60d3", api.Result{Status: api.OutcomeSucceeded})
	if err != nil || state != "" {
		return expected("a yes with no state", fmt.Sprintf("%q, %s", state, told(err)))
	}
	return nil
}

func (s *site) takesLateResults(ctx context.Context, n *node) error {
	sent, err := n.acked(ctx)
	if err != nil {
		return err
	}
	if _, err := operate(ctx, s, api.AbandonCommand, api.AbandonCommandRequest{ID: sent.ID, Reason: "conformance"}); err != nil {
		return err
	}
	if _, err := n.result(ctx, sent.ID, api.Result{Status: api.OutcomeSucceeded}); err != nil {
		return expected("a late result to be taken", told(err))
	}
	c, err := s.state(ctx, sent.ID, api.Abandoned)
	if err == nil && c.Result == nil {
		err = expected("the late result beside the state", "none")
	}
	return err
}

func (s *site) endsCommands(ctx context.Context, n *node) error {
	acked, err := n.acked(ctx)
	if err != nil {
		return err
	}
	waits, err := n.send(ctx)
	if err != nil {
		return err
	}
	if _, err := operate(ctx, s, api.RevokeNode, api.RevokeNodeRequest{Node: n.id}); err != nil {
		return err
	}
	for id, want := range map[string]api.State{acked.ID: api.Lost, waits.ID: api.Canceled} {
		c, err := s.state(ctx, id, want)
		if err == nil && c.Reason != "node_revoked" {
			err = expected("the reason node_revoked", c.Reason)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
