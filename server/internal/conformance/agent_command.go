package conformance

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// forge builds a command that is not in the server's queue. If modify is not
// nil, it edits the command's fields first.
func (a *agentFixture) forge(name string, modify func(map[string]any)) (id string, data []byte) {
	id = "cmd_conformance-" + name
	now := a.clock().UTC()
	c := map[string]any{
		"id":         id,
		"kind":       "stop",
		"created_at": now,
		"expires_at": now.Add(api.DefaultCommandTTL),
		"payload":    noopCommand("").Payload,
	}
	if modify != nil {
		modify(c)
	}
	data, _ = json.Marshal(c) // cannot fail
	return id, data
}

// sign signs a command for the node with the server's key.
func (a *agentFixture) sign(data []byte) api.Envelope {
	return a.signer.Sign(seal.TagCommand, a.token.NodeID, a.clock().UnixMilli(), data)
}

// injectCommands prepends commands to every fetch response.
func (a *agentFixture) injectCommands(commands func() []api.Envelope) {
	a.setStub(api.FetchCommands, rewriteBody(func(body []byte) []byte {
		var res api.CommandsResponse
		if json.Unmarshal(body, &res) != nil {
			return body
		}
		var items []json.RawMessage
		for _, e := range commands() {
			data, _ := json.Marshal(api.CommandItem{Envelope: e, State: api.Queued}) // cannot fail
			items = append(items, data)
		}
		res.Commands = append(items, res.Commands...)
		data, _ := json.Marshal(res)
		return data
	}))
}

func (a *agentFixture) checkForgedCommands(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	forger, err := newSigner()
	if err != nil {
		return err
	}
	seq := a.clock().UnixMilli()
	var forgeries []api.Envelope
	add := func(what string, wrap func(data []byte) api.Envelope) {
		_, data := a.forge(what, nil)
		forgeries = append(forgeries, wrap(data))
	}
	add("signed-by-another-key", func(data []byte) api.Envelope {
		return forger.Sign(seal.TagCommand, a.token.NodeID, seq, data)
	})
	add("signed-by-another-key-with-the-same-id", func(data []byte) api.Envelope {
		e := forger.Sign(seal.TagCommand, a.token.NodeID, seq, data)
		e.Key = a.signer.ID
		return e
	})
	add("for-another-node", func(data []byte) api.Envelope {
		return a.signer.Sign(seal.TagCommand, a.token.NodeID+"0", seq, data)
	})
	add("with-another-tag", func(data []byte) api.Envelope {
		return a.signer.Sign(seal.TagConfig, a.token.NodeID, seq, data)
	})
	add("with-seq-0", func(data []byte) api.Envelope { return a.signer.Sign(seal.TagCommand, a.token.NodeID, 0, data) })
	add("with-another-seq", func(data []byte) api.Envelope {
		e := a.sign(data)
		e.Seq++
		return e
	})
	add("altered", func(data []byte) api.Envelope {
		e := a.sign(bytes.Replace(data, []byte("altered"), []byte("genuine"), 1))
		e.Data = string(data)
		return e
	})
	a.injectCommands(func() []api.Envelope { return forgeries })
	mark := a.mark()
	if err := a.expectCommandSucceeds(ctx); err != nil {
		return fmt.Errorf("valid command after forged ones: %w", err)
	}
	requests := a.requestsSince(mark, func(x exchange) bool { return strings.Contains(x.path, "cmd_conformance-") })
	if len(requests) > 0 {
		return expected("no ack or result for a command with an invalid signature", requests[0].path)
	}
	return nil
}

// expectRejected checks that the agent rejects a correctly signed but invalid
// command without acking it.
func (a *agentFixture) expectRejected(ctx context.Context, what string, modify func(map[string]any)) error {
	id, data := a.forge(what, modify)
	a.injectCommands(func() []api.Envelope { return []api.Envelope{a.sign(data)} })
	if err := a.expectCommandSucceeds(ctx); err != nil { // triggers a fetch
		return err
	}
	r, err := a.waitForResult(ctx, id)
	if err == nil && r.Status != api.OutcomeRejected {
		err = expected("result status rejected", r.Status)
	}
	if acks := a.requestsSince(0, func(x exchange) bool { return x.is(api.Ack, id) }); err == nil && len(acks) > 0 {
		err = expected("no ack for a rejected command", len(acks))
	}
	return err
}

func (a *agentFixture) checkUnknownKind(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	return a.expectRejected(ctx, "unknown", func(c map[string]any) { c["kind"] = "no_such_kind" })
}

func (a *agentFixture) checkUnknownCapability(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	return a.expectRejected(ctx, "requires", func(c map[string]any) { c["requires"] = []string{"no-such-capability"} })
}

func (a *agentFixture) checkCommandDeadlines(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	if err := a.expectRejected(ctx, "no-expiry", func(c map[string]any) { delete(c, "expires_at") }); err != nil {
		return err
	}
	late, past := noopCommand(a.token.NodeID), a.clock().Add(-time.Hour)
	late.StartBy = &past
	c, err := asOperator(ctx, a, api.SendCommand, late)
	if err != nil {
		return err
	}
	r, err := a.waitForResult(ctx, c.ID)
	if err == nil && r.Status != api.OutcomeRejected {
		err = expected("a command to be rejected after its start_by", r.Status)
	}
	return err
}

func (a *agentFixture) checkTierEnforced(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	observeTier := 0
	if err := a.applySettings(ctx, api.Settings{Tier: &observeTier}); err != nil {
		return err
	}
	id, data := a.forge("above-the-tier", nil)
	a.injectCommands(func() []api.Envelope { return []api.Envelope{a.sign(data)} })
	if err := a.restart(ctx); err != nil { // the agent fetches commands at startup
		return err
	}
	r, err := a.waitForResult(ctx, id)
	if err != nil {
		return err
	}
	if r.Status != api.OutcomeRejected || r.Reason != string(api.TierTooLow) {
		return expected("rejected, tier_too_low", fmt.Sprintf("%s, %s", r.Status, r.Reason))
	}
	return a.applySettings(ctx, api.Settings{}) // restore the tier for later rules
}

func (a *agentFixture) checkRedelivery(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	c, err := a.enqueue(ctx)
	if err != nil {
		return err
	}
	if _, err := a.waitForResult(ctx, c.ID); err != nil {
		return err
	}
	mark := a.mark()
	_, same := a.forge("", func(m map[string]any) {
		m["id"], m["created_at"], m["expires_at"] = c.ID, c.CreatedAt, c.ExpiresAt
	})
	_, other := a.forge("", func(m map[string]any) { m["id"], m["kind"] = c.ID, "remove" })
	a.injectCommands(func() []api.Envelope { return []api.Envelope{a.sign(same), a.sign(other)} })
	if err := a.expectCommandSucceeds(ctx); err != nil {
		return err
	}
	if acks := a.requestsSince(mark, func(x exchange) bool { return x.is(api.Ack, c.ID) }); len(acks) > 0 {
		return expected("no ack for a finished command", len(acks))
	}
	return a.expectIdenticalResults(c.ID)
}

// expectIdenticalResults checks that every result posted for a command was the
// same.
func (a *agentFixture) expectIdenticalResults(id string) error {
	var first []byte
	for _, x := range a.requestsSince(0, func(x exchange) bool { return x.is(api.PostResult, id) }) {
		if first == nil {
			first = x.body
		}
		if !bytes.Equal(bytes.TrimSpace(first), bytes.TrimSpace(x.body)) {
			return expected("the same result each time: "+string(first), string(x.body))
		}
	}
	return nil
}

func (a *agentFixture) checkAckBeforeRun(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	a.setStub(api.Ack, sequence(fixedResponse(http.StatusOK, "text/html", `{"state": "acked"}`),
		fixedResponse(http.StatusOK, "application/json", `{"state": "ack`)))
	c, err := a.enqueue(ctx)
	if err != nil {
		return err
	}
	if _, err := a.waitForResult(ctx, c.ID); err != nil {
		return err
	}
	acks := a.requestsSince(0, func(x exchange) bool { return x.is(api.Ack, c.ID) })
	results := a.requestsSince(0, func(x exchange) bool { return x.is(api.PostResult, c.ID) })
	if len(acks) < 3 || results[0].receivedAt.Before(acks[2].respondedAt) {
		return expected("a result only after the third ack, the first to succeed",
			fmt.Sprintf("a result with %d acks", len(acks)))
	}
	return nil
}

func (a *agentFixture) checkAckDenied(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	denials := []stub{
		errorResponse(api.CommandCanceled), errorResponse(api.AckedElsewhere),
		errorResponse(api.NotFound), problemResponse(http.StatusGone, "future_error_code", api.ActionGiveUp),
	}
	assigned := map[string]stub{} // by path
	a.setStub(api.Ack, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		a.mu.Lock()
		if assigned[r.URL.Path] == nil && len(denials) > 0 {
			assigned[r.URL.Path], denials = denials[0], denials[1:]
		}
		handle := assigned[r.URL.Path]
		a.mu.Unlock()
		if handle == nil {
			handle = passThrough
		}
		handle(w, r, next)
	})
	var ids []string
	for range len(denials) {
		c, err := a.enqueue(ctx)
		if err != nil {
			return err
		}
		ids = append(ids, c.ID)
	}
	// Commands run in order, so once this one succeeds, the agent has handled
	// the earlier ones.
	if err := a.expectCommandSucceeds(ctx); err != nil {
		return err
	}
	for _, id := range ids {
		for _, x := range a.requestsSince(0, func(x exchange) bool { return x.is(api.PostResult, id) }) {
			var r api.Result
			if err := json.Unmarshal(x.body, &r); err != nil || r.Status != api.OutcomeRejected {
				return expected("no result, or status rejected, after a denied ack", string(x.body))
			}
		}
	}
	return nil
}

func (a *agentFixture) checkResultRetry(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	a.setStub(api.PostResult,
		sequence(fixedResponse(http.StatusOK, "text/html", `{"state": "succeeded"}`), dropResponse))
	c, err := a.enqueue(ctx)
	if err != nil {
		return err
	}
	_, err = a.waitFor(ctx, "the result to be retried until the server responds", 0, func(x exchange) bool {
		return x.is(api.PostResult, c.ID) && x.contentType != "text/html"
	})
	if err != nil {
		return err
	}
	return a.expectIdenticalResults(c.ID)
}

func (a *agentFixture) checkResultConflict(ctx context.Context) error {
	if err := a.ensureRunning(ctx); err != nil {
		return err
	}
	a.setStub(api.PostResult, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		next.ServeHTTP(&bufferedResponse{header: http.Header{}}, r)
		errorResponse(api.ResultConflict)(w, r, next)
	})
	// If a heartbeat arrives between the ack and the result, the server requests
	// the result. Suppress that request, which would cause a legitimate resend.
	a.setStub(api.Heartbeat, a.rewriteHeartbeat(func(res *api.HeartbeatResponse) { res.ResultsRequested = nil }))
	c, err := a.enqueue(ctx)
	if err != nil {
		return err
	}
	isResult := func(x exchange) bool { return x.is(api.PostResult, c.ID) }
	if _, err := a.waitFor(ctx, "a result", 0, isResult); err != nil {
		return err
	}
	a.setStub(api.PostResult, onlyFor(c.ID, errorResponse(api.ResultConflict)))
	if err := a.expectCommandSucceeds(ctx); err != nil {
		return err
	}
	if n := len(a.requestsSince(0, isResult)); n != 1 {
		return expected("exactly one result, because result_conflict is final", n)
	}
	return nil
}

// crashDuring queues a command, kills the agent while its request to endpoint
// is in flight, and restarts it. It returns the command ID.
func (a *agentFixture) crashDuring(ctx context.Context, endpoint api.AnyEndpoint) (id string, err error) {
	if err := a.ensureRunning(ctx); err != nil {
		return "", err
	}
	received := make(chan struct{}, 100)
	a.setStub(endpoint, func(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
		received <- struct{}{}
		<-r.Context().Done()
	})
	c, err := a.enqueue(ctx)
	if err != nil {
		return "", err
	}
	select {
	case <-received:
	case <-ctx.Done():
		return "", expected(routeOf(endpoint), "a timeout")
	}
	a.kill()
	a.clearStubs()
	return c.ID, a.ensureRunning(ctx)
}

func (a *agentFixture) checkCrashDuringAck(ctx context.Context) error {
	id, err := a.crashDuring(ctx, api.Ack)
	if err != nil {
		return err
	}
	r, err := a.waitForResult(ctx, id)
	if err == nil && r.Status != api.OutcomeSucceeded {
		err = expected("the command to be acked again and succeed", r.Status)
	}
	return err
}

func (a *agentFixture) checkCrashDuringResult(ctx context.Context) error {
	id, err := a.crashDuring(ctx, api.PostResult)
	if err != nil {
		return err
	}
	if _, err := a.waitForResult(ctx, id); err != nil {
		return err
	}
	return a.expectIdenticalResults(id)
}
