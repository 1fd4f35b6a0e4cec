package agent

import (
	"context"
	"encoding/json"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/fault"
)

// commands fetches what is to be done and lets the dispatcher take it; before it,
// what the node is told about itself, which is all that there is before its approval.
// A cursor that promised something where there is nothing costs one fetch a second.
func (a *Agent) commands(ctx context.Context) (time.Duration, error) {
	if err := a.refresh(ctx, &a.config); err != nil {
		return 0, err
	}
	select {
	case <-a.approved:
	case <-ctx.Done():
		return 0, ctx.Err()
	case <-time.After(time.Second): // forged cursors cost no more than that here either
		return a.cfg.Intervals.Refetch, nil
	}
	found := false
	for after := int64(0); ; {
		res, err := link.Call(ctx, a.link, api.FetchCommands, api.CommandsRequest{After: after}, 0)
		if err != nil {
			return 0, err
		}
		if len(res.Commands) > 0 {
			fault.At("received")
		}
		found = found || len(res.Commands) > 0
		if err := a.dispatcher.Receive(ctx, res.Commands); err != nil {
			return 0, err
		}
		last := lastSeq(res.Commands)
		if !res.More || last <= after {
			a.fetched(res.Cursor)
			break
		}
		after = last
	}
	if err := a.journal.Prune(); err != nil {
		return 0, err
	}
	if !found {
		onceASecond(ctx, &a.vainAt)
	}
	return a.cfg.Intervals.Refetch, nil
}

// onceASecond bounds what others can have the agent do, by forged cursors or by asking
// it: it rests, so that there is one a second, but for the first two. These are free
// since at an agent's start a true cursor can come before the fetch that it tells of has
// noted its own, and a command that follows must not wait for that. next is kept by the
// caller: from then on the next one is free.
func onceASecond(ctx context.Context, next *time.Time) {
	now := time.Now()
	if free := now.Add(-2 * time.Second); next.Before(free) {
		*next = free
	}
	*next = next.Add(time.Second)
	rest(ctx, next.Sub(now))
}

func (a *Agent) fetched(cursor int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.noticed.fetched = cursor
}

// lastSeq is where the next page begins. It is not verified: a wrong one costs
// a page, which the next fetch brings.
func lastSeq(items []json.RawMessage) int64 {
	for i := len(items) - 1; i >= 0; i-- {
		var item struct {
			Seq int64 `json:"seq"`
		}
		if json.Unmarshal(items[i], &item) == nil {
			return item.Seq
		}
	}
	return 0
}

// ack waits for the approval: what an earlier node of this machine left in the
// journal may come before it.
func (a *Agent) ack(ctx context.Context, id string) ([]api.SecretSet, error) {
	if err := a.mayWork(ctx); err != nil {
		return nil, err
	}
	res, err := link.Call(ctx, a.link, api.Ack, api.AckRequest{ID: id}, 0)
	if err != nil {
		return nil, err
	}
	return a.given(id, res.Sealed)
}

// sendResults sends what has no answer yet. A result that differs from what
// the server has is confirmed too: the first stays.
func (a *Agent) sendResults(ctx context.Context) (time.Duration, error) {
	unsent, err := a.journal.List(journal.Finished)
	if err != nil {
		return 0, err
	}
	for _, e := range unsent {
		_, err := link.Call(ctx, a.link, api.PostResult, api.ResultRequest{ID: e.ID, Result: *e.Result}, 0)
		switch {
		case err == nil:
			fault.At("result sent")
		case refused(err):
			a.cfg.Log.Error("the server did not take a result", "command", e.ID, "status", e.Result.Status, "err", err)
		default:
			return 0, err
		}
		if err := a.journal.Confirm(e.ID); err != nil {
			return 0, err
		}
		fault.At("result confirmed")
	}
	if len(unsent) > 0 {
		a.askWhatIsActive()
	}
	return a.cfg.Intervals.Refetch, nil
}

// askWhatIsActive has the next heartbeat say hello, to whose answer the server
// adds what it believes to be here: results have changed that.
func (a *Agent) askWhatIsActive() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.noticed.helloDue = true
}
