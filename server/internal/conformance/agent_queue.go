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

// forge makes a command that our server knows nothing of; change may spoil it.
func (a *subject) forge(name string, change func(map[string]any)) (id string, data []byte) {
	id = "cmd_conformance-" + name
	now := a.clock().UTC()
	c := map[string]any{
		"id": id, "kind": "stop", "created_at": now, "expires_at": now.Add(api.DefaultCommandTTL), "payload": harmless("").Payload,
	}
	if change != nil {
		change(c)
	}
	data, _ = json.Marshal(c) // there is nothing in it that JSON does not know
	return id, data
}

// signed is a document for the node, as our server signs it.
func (a *subject) signed(data []byte) api.Envelope {
	return a.signer.Sign(seal.TagCommand, a.token.NodeID, a.clock().UnixMilli(), data)
}

// brings has each fetch of commands bring more of them, before those of the queue.
func (a *subject) brings(more func() []api.Envelope) {
	a.answers(api.FetchCommands, changed(func(body []byte) []byte {
		var res api.CommandsResponse
		if json.Unmarshal(body, &res) != nil {
			return body
		}
		var items []json.RawMessage
		for _, e := range more() {
			text, _ := json.Marshal(api.CommandItem{Envelope: e, State: api.Queued}) // likewise
			items = append(items, text)
		}
		res.Commands = append(items, res.Commands...)
		text, _ := json.Marshal(res)
		return text
	}))
}

func (a *subject) refusesForgeries(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	forger, err := newSigner()
	if err != nil {
		return err
	}
	seq := a.clock().UnixMilli()
	var all []api.Envelope
	add := func(what string, make func(data []byte) api.Envelope) {
		_, data := a.forge(what, nil)
		all = append(all, make(data))
	}
	add("signed-by-another-key", func(data []byte) api.Envelope { return forger.Sign(seal.TagCommand, a.token.NodeID, seq, data) })
	add("signed-by-another-key-of-the-same-name", func(data []byte) api.Envelope {
		e := forger.Sign(seal.TagCommand, a.token.NodeID, seq, data)
		e.Key = a.signer.ID
		return e
	})
	add("of-another-node", func(data []byte) api.Envelope { return a.signer.Sign(seal.TagCommand, a.token.NodeID+"0", seq, data) })
	add("with-another-tag", func(data []byte) api.Envelope { return a.signer.Sign(seal.TagConfig, a.token.NodeID, seq, data) })
	add("with-seq-0", func(data []byte) api.Envelope { return a.signer.Sign(seal.TagCommand, a.token.NodeID, 0, data) })
	add("with-another-seq", func(data []byte) api.Envelope {
		e := a.signed(data)
		e.Seq++
		return e
	})
	add("altered", func(data []byte) api.Envelope {
		e := a.signed(bytes.Replace(data, []byte("altered"), []byte("genuine"), 1))
		e.Data = string(data)
		return e
	})
	a.brings(func() []api.Envelope { return all })
	mark := a.now()
	if err := a.works(ctx); err != nil {
		return fmt.Errorf("of a good command behind forged ones: %w", err)
	}
	if taken := a.since(mark, func(c call) bool { return strings.Contains(c.path, "cmd_conformance-") }); len(taken) > 0 {
		return expected("neither ack nor result of what does not verify", taken[0].path)
	}
	return nil
}

// rejects wants a command that is signed and cannot be done to be rejected, without an ack.
func (a *subject) rejects(ctx context.Context, what string, change func(map[string]any)) error {
	id, data := a.forge(what, change)
	a.brings(func() []api.Envelope { return []api.Envelope{a.signed(data)} })
	if err := a.works(ctx); err != nil { // which has it fetch
		return err
	}
	r, err := a.resulted(ctx, id)
	if err == nil && r.Status != api.OutcomeRejected {
		err = expected("the result rejected", r.Status)
	}
	if acks := a.since(0, func(c call) bool { return c.about(api.Ack, id) }); err == nil && len(acks) > 0 {
		err = expected("no ack of what is rejected", len(acks))
	}
	return err
}

func (a *subject) rejectsTheUnknown(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	return a.rejects(ctx, "unknown", func(c map[string]any) { c["kind"] = "dance" })
}

func (a *subject) rejectsTheLate(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	if err := a.rejects(ctx, "endless", func(c map[string]any) { delete(c, "expires_at") }); err != nil {
		return err
	}
	late, past := harmless(a.token.NodeID), a.clock().Add(-time.Hour)
	late.StartBy = &past
	c, err := order(ctx, a, api.SendCommand, late)
	if err != nil {
		return err
	}
	r, err := a.resulted(ctx, c.ID)
	if err == nil && r.Status != api.OutcomeRejected {
		err = expected("a command to be rejected after its start_by", r.Status)
	}
	return err
}

func (a *subject) obeysItsTier(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	observe := 0
	if err := a.configures(ctx, api.Settings{Tier: &observe}); err != nil {
		return err
	}
	id, data := a.forge("above-the-tier", nil)
	a.brings(func() []api.Envelope { return []api.Envelope{a.signed(data)} })
	if err := a.again(ctx); err != nil { // it fetches at its start
		return err
	}
	r, err := a.resulted(ctx, id)
	if err != nil {
		return err
	}
	if r.Status != api.OutcomeRejected || r.Reason != string(api.TierTooLow) {
		return expected("rejected, tier_too_low", fmt.Sprintf("%s, %s", r.Status, r.Reason))
	}
	return a.configures(ctx, api.Settings{}) // so that the server queues commands again
}

func (a *subject) knowsItsCommands(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	c, err := a.send(ctx)
	if err != nil {
		return err
	}
	if _, err := a.resulted(ctx, c.ID); err != nil {
		return err
	}
	mark := a.now()
	_, same := a.forge("", func(m map[string]any) { m["id"], m["created_at"], m["expires_at"] = c.ID, c.CreatedAt, c.ExpiresAt })
	_, other := a.forge("", func(m map[string]any) { m["id"], m["kind"] = c.ID, "remove" })
	a.brings(func() []api.Envelope { return []api.Envelope{a.signed(same), a.signed(other)} })
	if err := a.works(ctx); err != nil {
		return err
	}
	if acks := a.since(mark, func(k call) bool { return k.about(api.Ack, c.ID) }); len(acks) > 0 {
		return expected("no ack of a command that has its result", len(acks))
	}
	return a.oneResult(c.ID)
}

// oneResult wants all results of a command to have been the same.
func (a *subject) oneResult(id string) error {
	var first []byte
	for _, c := range a.since(0, func(c call) bool { return c.about(api.PostResult, id) }) {
		if first == nil {
			first = c.body
		}
		if !bytes.Equal(bytes.TrimSpace(first), bytes.TrimSpace(c.body)) {
			return expected("the same result each time: "+string(first), string(c.body))
		}
	}
	return nil
}

func (a *subject) waitsForItsAck(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	a.answers(api.Ack, first(page(http.StatusOK, "text/html", `{"state": "acked"}`), page(http.StatusOK, "application/json", `{"state": "ack`)))
	c, err := a.send(ctx)
	if err != nil {
		return err
	}
	if _, err := a.resulted(ctx, c.ID); err != nil {
		return err
	}
	acks := a.since(0, func(k call) bool { return k.about(api.Ack, c.ID) })
	results := a.since(0, func(k call) bool { return k.about(api.PostResult, c.ID) })
	if len(acks) < 3 || results[0].at.Before(acks[2].done) {
		return expected("a result after the ack that was accepted, the third", fmt.Sprintf("one after %d", len(acks)))
	}
	return nil
}

func (a *subject) obeysRefusals(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	refusals := []lie{
		refuses(api.CommandCanceled), refuses(api.AckedElsewhere), refuses(api.NotFound), says(http.StatusGone, "of_a_newer_server", api.ActionGiveUp),
	}
	no := map[string]lie{} // by path
	a.answers(api.Ack, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		a.mu.Lock()
		if no[r.URL.Path] == nil && len(refusals) > 0 {
			no[r.URL.Path], refusals = refusals[0], refusals[1:]
		}
		answer := no[r.URL.Path]
		a.mu.Unlock()
		if answer == nil {
			answer = truth
		}
		answer(w, r, next)
	})
	var ids []string
	for range len(refusals) {
		c, err := a.send(ctx)
		if err != nil {
			return err
		}
		ids = append(ids, c.ID)
	}
	if err := a.works(ctx); err != nil { // by then they would have run
		return err
	}
	for _, id := range ids {
		for _, k := range a.since(0, func(k call) bool { return k.about(api.PostResult, id) }) {
			var r api.Result
			if err := json.Unmarshal(k.body, &r); err != nil || r.Status != api.OutcomeRejected {
				return expected("no result of a command whose ack was refused, or rejected", string(k.body))
			}
		}
	}
	return nil
}

func (a *subject) insistsOnResults(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	a.answers(api.PostResult, first(page(http.StatusOK, "text/html", `{"state": "succeeded"}`), lost))
	c, err := a.send(ctx)
	if err != nil {
		return err
	}
	if _, err := a.until(ctx, "a result until the server has answered", 0, func(k call) bool {
		return k.about(api.PostResult, c.ID) && k.kind != "text/html"
	}); err != nil {
		return err
	}
	return a.oneResult(c.ID)
}

func (a *subject) yieldsResults(ctx context.Context) error {
	if err := a.up(ctx); err != nil {
		return err
	}
	a.answers(api.PostResult, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		next.ServeHTTP(&draft{header: http.Header{}}, r)
		refuses(api.ResultConflict)(w, r, next)
	})
	a.answers(api.Heartbeat, a.beats(func(res *api.HeartbeatResponse) { res.ResultsRequested = nil })) // as between its ack and its result
	c, err := a.send(ctx)
	if err != nil {
		return err
	}
	results := func(k call) bool { return k.about(api.PostResult, c.ID) }
	if _, err := a.until(ctx, "a result", 0, results); err != nil {
		return err
	}
	a.answers(api.PostResult, only(c.ID, refuses(api.ResultConflict)))
	if err := a.works(ctx); err != nil {
		return err
	}
	if n := len(a.since(0, results)); n != 1 {
		return expected("one result, which result_conflict has confirmed", n)
	}
	return nil
}

// dies has the agent killed while it waits for the answer to a call about a new command,
// and started again.
func (a *subject) dies(ctx context.Context, while api.AnyEndpoint) (id string, err error) {
	if err := a.up(ctx); err != nil {
		return "", err
	}
	asked := make(chan struct{}, 100)
	a.answers(while, func(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
		asked <- struct{}{}
		<-r.Context().Done()
	})
	c, err := a.send(ctx)
	if err != nil {
		return "", err
	}
	select {
	case <-asked:
	case <-ctx.Done():
		return "", expected(pattern(while), "nothing of the kind in time")
	}
	a.kill()
	a.honest()
	return c.ID, a.up(ctx)
}

func (a *subject) diesBeforeItsAck(ctx context.Context) error {
	id, err := a.dies(ctx, api.Ack)
	if err != nil {
		return err
	}
	r, err := a.resulted(ctx, id)
	if err == nil && r.Status != api.OutcomeSucceeded {
		err = expected("the command to be asked for again, and to succeed", r.Status)
	}
	return err
}

func (a *subject) diesBeforeItsConfirmation(ctx context.Context) error {
	id, err := a.dies(ctx, api.PostResult)
	if err != nil {
		return err
	}
	if _, err := a.resulted(ctx, id); err != nil {
		return err
	}
	return a.oneResult(id)
}
