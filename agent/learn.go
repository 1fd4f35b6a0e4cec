package agent

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/link"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// A document is what the server tells a node as a whole, signed anew for
// each answer: it is fetched when its cursor moves, and every 10 minutes. One loop
// learns it.
type document struct {
	name string // of its cursor
	call api.Endpoint[api.DocumentRequest, api.Envelope]
	tag  seal.Tag
	// take keeps and obeys what is the server's, for this node, and newer than
	// the last one. It returns the cursor that the document is of.
	take func(e api.Envelope) (cursor string, err error)
	wake signal    // of the loop
	seq  int64     // of the newest that was taken; of the loop alone, as the next
	at   time.Time // when it was last fetched

	cursor string // of the last that was fetched; the agent's mu guards it and the next
	moved  string // another one that has come since
}

// notice has the document learned where its cursor is another one. The caller
// holds the agent's mu.
func (d *document) notice(cursor string) {
	if cursor != "" && cursor != d.cursor {
		d.moved = cursor
		d.wake.raise()
	}
}

// refresh fetches a document that has changed or was not looked at for a while.
func (a *Agent) refresh(ctx context.Context, d *document) error {
	a.mu.Lock()
	moved := d.moved
	a.mu.Unlock()
	if moved == "" && time.Since(d.at) < a.cfg.Intervals.Refetch {
		return nil
	}
	cursor := moved
	e, err := link.Call(ctx, a.link, d.call, api.DocumentRequest{After: d.seq}, 0)
	switch {
	case refused(err): // as of a server that is older than this
		a.cfg.Log.Debug("the server does not tell this node all", "document", d.name, "err", err)
	case err != nil:
		return err
	default:
		read, err := a.take(d, e)
		if _, verdict := errors.AsType[*api.Error](err); err != nil && !verdict {
			return err // it is good and could not be kept
		}
		if err != nil {
			a.cfg.Log.Error(d.name+" refused", "seq", e.Seq, "err", err)
			a.event(d.name+"_refused", err.Error())
		}
		cursor = cmp.Or(read, cursor)
	}
	d.at = time.Now()
	a.mu.Lock()
	defer a.mu.Unlock()
	d.cursor = cmp.Or(cursor, d.cursor)
	if d.moved == moved || d.moved == d.cursor { // else it has moved on meanwhile
		d.moved = ""
	}
	return nil
}

// take refuses a document that somebody made, moved or sent again.
func (a *Agent) take(d *document, e api.Envelope) (cursor string, err error) {
	if err := seal.Verify(e, d.tag, a.current().NodeID, a.signingKeys()); err != nil {
		return "", err
	}
	if e.Seq <= d.seq {
		return "", api.Errorf(api.SignatureInvalid, "%s %d is not newer than %d, which the node has: somebody sent an old one", d.name, e.Seq, d.seq)
	}
	if cursor, err = d.take(e); err == nil {
		d.seq = e.Seq
	}
	return cursor, err
}

// learning is the loop of a document that no other waits for. A forged cursor costs
// one fetch a second.
func (a *Agent) learning(d *document) loop {
	var last time.Time
	return loop{name: d.name, wake: d.wake, work: true, step: func(ctx context.Context) (time.Duration, error) {
		err := a.refresh(ctx, d)
		if err == nil {
			onceASecond(ctx, &last)
		}
		return a.cfg.Intervals.Refetch, err
	}}
}

// configDocument is how the agent is to work. It is learned before the commands,
// some of which it may forbid.
func (a *Agent) configDocument() document {
	return document{
		name: "config", call: api.GetConfig, tag: seal.TagConfig, take: a.takeConfig, wake: a.fetch, seq: a.memo.ConfigSeq, cursor: a.memo.Config.Digest,
	}
}

func (a *Agent) takeConfig(e api.Envelope) (cursor string, err error) {
	var c api.Config
	if err := api.Unmarshal([]byte(e.Data), &c); err != nil {
		return "", api.Errorf(api.Invalid, "the config cannot be read: %v", err)
	}
	if len(c.Dropped) > 0 {
		a.cfg.Log.Warn("parts of the config do not fit this agent and are left out", "members", c.Dropped)
	}
	a.mu.Lock()
	before := a.memo.Config
	a.mu.Unlock()
	a.remember(func(m *state.CachedState) { m.ConfigSeq, m.Config = e.Seq, c })
	if c.Digest != before.Digest {
		a.cfg.Log.Info("the server has told this node how to work", "config", e.Data)
		a.setLevel(c.LogLevel)
		a.beatNow.raise() // the server learns that it is in force
	}
	if c.MetricsIntervalS != before.MetricsIntervalS {
		a.metrics.raise()
	}
	return c.Digest, nil
}

// remember changes what the node remembers, here and on the disk. One that cannot
// be written holds until the agent ends.
func (a *Agent) remember(change func(*state.CachedState)) {
	a.keeping.Lock()
	defer a.keeping.Unlock()
	a.mu.Lock()
	change(&a.memo)
	next := a.memo
	a.mu.Unlock()
	if err := a.folder.SaveCachedState(next); err != nil {
		a.cfg.Log.Warn("what the server says of this node was not kept", "err", err)
	}
}

// setLevel has the log say more or less.
func (a *Agent) setLevel(to api.LogLevel) {
	if a.cfg.Level != nil {
		a.cfg.Level.Set(map[api.LogLevel]slog.Level{
			api.LogDebug: slog.LevelDebug, api.LogWarn: slog.LevelWarn, api.LogError: slog.LevelError,
		}[to]) // else 0, which is info
	}
}

// ceiling is the tier that counts here: the server may lower what the
// install allows, and never raise it.
func (a *Agent) ceiling() *int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.memo.Config.EffectiveTier(a.identity.Tier)
}
