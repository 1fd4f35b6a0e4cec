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

func (s *serverFixture) checkCommandSignature(ctx context.Context, n *node) error {
	if _, err := n.enqueue(ctx); err != nil {
		return err
	}
	items, err := n.fetch(ctx, api.CommandsRequest{}) // verifies the signatures
	if err != nil || len(items) != 1 {
		return expected("one command with a valid signature", fmt.Sprintf("%d, %s", len(items), summarize(err)))
	}
	if seal.Verify(items[0].Envelope, seal.TagCommand, n.id+"0", n.trust.Keys) == nil {
		return expected("a signature bound to the node", "one that is valid for another node")
	}
	return nil
}

func (s *serverFixture) checkCommandFields(ctx context.Context, n *node) error {
	sent, err := n.enqueue(ctx)
	if err != nil {
		return err
	}
	items, err := n.fetch(ctx, api.CommandsRequest{})
	if err != nil || len(items) != 1 {
		return expected("one command", fmt.Sprintf("%d, %s", len(items), summarize(err)))
	}
	var c api.Command
	if err := json.Unmarshal([]byte(items[0].Data), &c); err != nil {
		return expected("a command document", items[0].Data)
	}
	if c.ID != sent.ID || c.Kind != "stop" || c.CreatedAt.IsZero() ||
		!c.ExpiresAt.After(c.CreatedAt) || len(c.Payload) == 0 {
		return expected("the queued command's id, kind, created_at, expires_at and payload", items[0].Data)
	}
	return nil
}

func (s *serverFixture) checkFetch(ctx context.Context, n *node) error {
	for range 3 {
		if _, err := n.enqueue(ctx); err != nil {
			return err
		}
	}
	all, err := n.fetch(ctx, api.CommandsRequest{})
	if err != nil || len(all) != 3 ||
		!slices.IsSortedFunc(all, func(a, b api.CommandItem) int { return int(a.Seq - b.Seq) }) {
		return expected("three commands ordered by seq", fmt.Sprintf("%d, %s", len(all), summarize(err)))
	}
	redelivered, err := n.fetch(ctx, api.CommandsRequest{After: all[0].Seq})
	if err != nil || len(redelivered) != 2 || redelivered[0].Data != all[1].Data {
		return expected("the two unacked commands after the first to be redelivered",
			fmt.Sprintf("%d, %s", len(redelivered), summarize(err)))
	}
	page, err := client.Call(ctx, n.Client, api.FetchCommands, api.CommandsRequest{Limit: 1})
	if err != nil || len(page.Commands) != 1 || !page.More {
		return expected("one command and more: true for limit=1",
			fmt.Sprintf("%d, %t, %s", len(page.Commands), page.More, summarize(err)))
	}
	return nil
}

func (s *serverFixture) checkAckIdempotent(ctx context.Context, n *node) error {
	c, err := n.enqueueAndAck(ctx)
	if err != nil {
		return err
	}
	if err := n.ack(ctx, c.ID); err != nil {
		return expected("a repeated ack to succeed", summarize(err))
	}
	if _, err := client.Call(ctx, n.clientForSession("e1.2.r2"), api.Ack, api.AckRequest{ID: c.ID}); err != nil {
		return expected("an ack to succeed after a restart with the same journal", summarize(err))
	}
	_, err = operatorCall(ctx, s, api.CancelCommand, api.CancelCommandRequest{ID: c.ID})
	return expectCode("canceling an acked command", err, api.CommandAcked)
}

func (s *serverFixture) checkAckDenied(ctx context.Context, n *node) error {
	shortLived := noopCommand(n.id)
	shortLived.ExpiresInS = 1
	expired, err := operatorCall(ctx, s, api.SendCommand, shortLived)
	if err != nil {
		return err
	}
	canceled, err := n.enqueue(ctx)
	if err != nil {
		return err
	}
	if _, err := operatorCall(ctx, s, api.CancelCommand, api.CancelCommandRequest{ID: canceled.ID}); err != nil {
		return err
	}
	finished, err := n.enqueueAndAck(ctx)
	if err != nil {
		return err
	}
	if _, err := n.postResult(ctx, finished.ID, api.Result{Status: api.OutcomeSucceeded}); err != nil {
		return err
	}
	if err := sleep(ctx, 1500*time.Millisecond); err != nil {
		return err
	}
	for _, c := range []struct {
		id   string
		code api.Code
	}{{canceled.ID, api.CommandCanceled}, {finished.ID, api.CommandFinished}, {expired.ID, api.CommandExpired}} {
		if err := expectCode("the ack", n.ack(ctx, c.id), c.code); err != nil {
			return err
		}
	}
	return nil
}

func (s *serverFixture) checkCommandIsolation(ctx context.Context, n *node) error {
	other, err := s.join(ctx)
	if err != nil {
		return err
	}
	c, err := other.enqueue(ctx)
	if err != nil {
		return err
	}
	if err := expectCode("acking another node's command", n.ack(ctx, c.ID), api.NotFound); err != nil {
		return err
	}
	_, err = s.expectState(ctx, c.ID, api.Queued)
	return err
}

func (s *serverFixture) checkResultIsFinal(ctx context.Context, n *node) error {
	c, err := n.enqueueAndAck(ctx)
	if err != nil {
		return err
	}
	for _, what := range []string{"a result", "the same result again"} {
		state, err := n.postResult(ctx, c.ID, api.Result{Status: api.OutcomeFailed, Error: "conformance"})
		if err != nil || state != api.Failed {
			return expected(what+" to be accepted with state failed", fmt.Sprintf("%q, %s", state, summarize(err)))
		}
	}
	_, err = n.postResult(ctx, c.ID, api.Result{Status: api.OutcomeSucceeded})
	if err := expectCode("a conflicting result", err, api.ResultConflict); err != nil {
		return err
	}
	_, err = s.expectState(ctx, c.ID, api.Failed)
	return err
}

func (s *serverFixture) checkRejectionWithoutAck(ctx context.Context, n *node) error {
	sent, err := n.enqueue(ctx)
	if err != nil {
		return err
	}
	if _, err := n.fetch(ctx, api.CommandsRequest{}); err != nil {
		return err
	}
	if _, err := n.postResult(ctx, sent.ID, api.Result{Status: api.OutcomeRejected, Reason: "invalid"}); err != nil {
		return expected("a rejected result to be accepted without an ack", summarize(err))
	}
	c, err := s.expectState(ctx, sent.ID, api.Rejected)
	if err == nil && !c.NeverRan {
		err = expected("never_ran: true", "false")
	}
	return err
}

func (s *serverFixture) checkUnknownCommandResult(ctx context.Context, n *node) error {
	const unknownID = "cmd_01a22bba-908c-70b8-acad-0e2b9a5e60d3"
	state, err := n.postResult(ctx, unknownID, api.Result{Status: api.OutcomeSucceeded})
	if err != nil || state != "" {
		return expected("success with an empty state", fmt.Sprintf("%q, %s", state, summarize(err)))
	}
	return nil
}

func (s *serverFixture) checkLateResult(ctx context.Context, n *node) error {
	sent, err := n.enqueueAndAck(ctx)
	if err != nil {
		return err
	}
	req := api.AbandonCommandRequest{ID: sent.ID, Reason: "conformance"}
	if _, err := operatorCall(ctx, s, api.AbandonCommand, req); err != nil {
		return err
	}
	if _, err := n.postResult(ctx, sent.ID, api.Result{Status: api.OutcomeSucceeded}); err != nil {
		return expected("a late result to be accepted", summarize(err))
	}
	c, err := s.expectState(ctx, sent.ID, api.Abandoned)
	if err == nil && c.Result == nil {
		err = expected("the late result to be stored on the abandoned command", "none")
	}
	return err
}

func (s *serverFixture) checkCommandsAfterRevocation(ctx context.Context, n *node) error {
	acked, err := n.enqueueAndAck(ctx)
	if err != nil {
		return err
	}
	queued, err := n.enqueue(ctx)
	if err != nil {
		return err
	}
	if _, err := operatorCall(ctx, s, api.RevokeNode, api.RevokeNodeRequest{Node: n.id}); err != nil {
		return err
	}
	for id, want := range map[string]api.State{acked.ID: api.Lost, queued.ID: api.Canceled} {
		c, err := s.expectState(ctx, id, want)
		if err == nil && c.Reason != "node_revoked" {
			err = expected("the reason node_revoked", c.Reason)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
