// Package dispatch takes commands through their life on the node (PROTOCOL.md
// section 6): verified, journalled, acked, run, their result kept. Those of one
// lane run in order, lanes side by side, so that a slow deploy of one app never
// holds up another's stop.
package dispatch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/internal/fault"
)

const (
	maxLanes = 8  // how many commands run side by side; the others wait
	maxID    = 64 // characters of a command's id
)

// KeySource supplies the server's command signing keys, which can rotate.
type KeySource interface {
	SigningKeys() seal.Keys
}

// TierSource supplies the node's current tier.
type TierSource interface {
	// Tier returns the highest command tier allowed, or nil if there is no limit.
	Tier() *int
}

// Acker acknowledges commands to the server.
type Acker interface {
	// Ack requests permission to run a command and returns the command's
	// secrets, which are never journaled.
	Ack(ctx context.Context, id string) ([]api.SecretSet, error)
}

// EventRecorder queues node events for the next report.
type EventRecorder interface {
	Record(kind, message string)
}

// Notifier wakes another goroutine. Notify must not block.
type Notifier interface {
	Notify()
}

// Config holds the dependencies of a [Dispatcher].
type Config struct {
	Node    string // node ID
	Keys    KeySource
	Tier    TierSource
	Acker   Acker
	Events  EventRecorder
	Results Notifier // notified when the journal has a result to deliver
	Journal *journal.Journal
	Clock   func() time.Time // best estimate of the server's time
	Log     *slog.Logger

	// Backoff returns the retry delay after the given number of failures.
	Backoff func(err error, failures int) time.Duration
}

// Dispatcher runs commands.
type Dispatcher struct {
	cfg   Config
	kinds map[string]handler

	mu    sync.Mutex
	lanes map[string]*lane
	slots chan struct{}
	wg    sync.WaitGroup
}

// handler is a kind with what carries it out.
type handler struct {
	api.AnyKind
	// prepare checks a payload and says in which lane it runs, and how.
	prepare func(payload json.RawMessage) (lane string, do work, err error)
}

// work is a handler and a probe that have their payload.
type work struct {
	kind    api.AnyKind
	resumed bool            // accepted or begun by an earlier process
	given   []api.SecretSet // by the last ack
	run     func(context.Context, []api.SecretSet) (any, error)
	probe   func(context.Context) (output any, sign string, err error) // nil for most kinds
}

// New returns a dispatcher without handlers.
func New(c Config) *Dispatcher {
	return &Dispatcher{
		cfg:   c,
		kinds: map[string]handler{},
		lanes: map[string]*lane{},
		slots: make(chan struct{}, maxLanes),
	}
}

// A Probe looks at what a command changes. The sign is another one once that has
// happened, and "" where it cannot have. So no clock has to be right.
type Probe[P api.Payload, R any] func(ctx context.Context, p P) (res R, sign string, err error)

// Handle carries out commands of kind k with do. A kind that is probed after a
// crash needs the probe.
func Handle[P api.Payload, R any](d *Dispatcher, k api.Kind[P, R], do func(context.Context, P) (R, error), probe ...Probe[P, R]) {
	HandleWithSecrets(d, k, func(ctx context.Context, p P, _ ...api.SecretSet) (R, error) { return do(ctx, p) }, probe...)
}

// HandleWithSecrets is On for a kind whose commands are given secrets: those of the last ack.
func HandleWithSecrets[P api.Payload, R any](d *Dispatcher, k api.Kind[P, R], do func(context.Context, P, ...api.SecretSet) (R, error), probe ...Probe[P, R]) {
	if k.RecoveryPolicy() == api.RecoveryProbe && len(probe) == 0 {
		return // Missing names it
	}
	d.kinds[k.Name()] = handler{k, func(payload json.RawMessage) (string, work, error) {
		p, err := k.Parse(payload) // again: the server is not trusted
		if err != nil {
			return "", work{}, err
		}
		w := work{run: func(ctx context.Context, given []api.SecretSet) (any, error) { return do(ctx, p, given...) }}
		if len(probe) > 0 {
			w.probe = func(ctx context.Context) (any, string, error) { return probe[0](ctx, p) }
		}
		return k.Lane(p), w, nil
	}}
}

// UnhandledKinds names the kinds that nothing carries out.
func (d *Dispatcher) UnhandledKinds() (names []string) {
	for _, k := range api.Kinds {
		if d.kinds[k.Name()].prepare == nil {
			names = append(names, k.Name())
		}
	}
	return names
}

// Receive journals items one by one, so that a bad one never blocks the next, and
// then lets in what the server allows. An error means that the server could
// not be asked; the rest is asked for with the next Take.
func (d *Dispatcher) Receive(ctx context.Context, items []json.RawMessage) error {
	for _, raw := range items {
		id, item, err := d.open(raw)
		if err != nil {
			// It has no id that could be believed, so nothing is said of one: the
			// real command, if there is one, ends by itself.
			d.cfg.Log.Error("command not verified", "seq", item.Seq, "err", err)
			d.cfg.Events.Record("command_not_verified", err.Error())
			continue
		}
		known, err := d.cfg.Journal.Receive(id, item.Seq, item.Data)
		if err != nil {
			return fmt.Errorf("journal command: %w", err)
		}
		if known == nil {
			fault.At("journaled")
			continue
		}
		if err := d.again(known, item); err != nil {
			return err
		}
	}
	return d.admit(ctx)
}

// again is for a command that the journal has already. The server would not
// send one that it knows to have ended, so it gets that one's result again.
func (d *Dispatcher) again(known *journal.Entry, item api.CommandItem) error {
	if known.Data != item.Data {
		d.cfg.Log.Error("command came again with other content", "command", known.ID)
		d.cfg.Events.Record("command_conflict", fmt.Sprintf("command %s came again with other content and was refused", known.ID))
		return nil
	}
	wanted, err := d.cfg.Journal.RequeueResults([]string{known.ID})
	if err != nil {
		return fmt.Errorf("journal command: %w", err)
	}
	if wanted {
		d.cfg.Results.Notify()
	}
	return nil
}

// open verifies before it reads. Of what is verified the id is enough: whether
// the rest makes sense is judged, and told, under that.
func (d *Dispatcher) open(raw json.RawMessage) (id string, item api.CommandItem, err error) {
	if err := api.Unmarshal(raw, &item); err != nil {
		return "", item, fmt.Errorf("read item: %w", err)
	}
	if err := seal.Verify(item.Envelope, seal.TagCommand, d.cfg.Node, d.cfg.Keys.SigningKeys()); err != nil {
		return "", item, err
	}
	var c struct {
		ID string `json:"id"`
	}
	if err := api.Unmarshal([]byte(item.Data), &c); err != nil {
		return "", item, fmt.Errorf("read command: %w", err)
	}
	if c.ID == "" || len(c.ID) > maxID {
		return "", item, fmt.Errorf("read command: its id has %d characters, not 1 to %d", len(c.ID), maxID)
	}
	return c.ID, item, nil
}

func parse(data string) (c api.Command, err error) {
	if err := api.Unmarshal([]byte(data), &c); err != nil {
		return c, api.Errorf(api.Invalid, "the command cannot be read: %v", err)
	}
	return c, nil
}

// admit asks for what was received and lets it into its lane. A server that
// fails at one command holds up that one's lane, and no other.
func (d *Dispatcher) admit(ctx context.Context) error {
	waiting, err := d.cfg.Journal.List(journal.Received)
	if err != nil {
		return fmt.Errorf("read journal: %w", err)
	}
	held := map[string]error{}
	for _, e := range waiting {
		name, w, err := d.judge(e)
		if err != nil {
			if err := d.reject(e, err); err != nil {
				return err
			}
			continue
		}
		if held[name] != nil {
			continue
		}
		var allowed bool
		w.given, allowed, err = d.ask(ctx, e.ID)
		switch {
		case errors.Is(err, api.Internal):
			held[name] = err
		case err != nil:
			return err
		case allowed:
			d.enter(ctx, name, job{id: e.ID, work: w})
		}
	}
	return errors.Join(slices.Collect(maps.Values(held))...)
}

// judge says whether the agent may run a command at all.
func (d *Dispatcher) judge(e journal.Entry) (lane string, w work, err error) {
	c, err := parse(e.Data)
	if err != nil {
		return "", w, err
	}
	h, ok := d.kinds[c.Kind]
	switch {
	case !ok:
		return "", w, api.Errorf(api.Invalid, "this agent has no kind %q", c.Kind)
	case c.ExpiresAt.IsZero():
		return "", w, api.Errorf(api.Invalid, "the command says no expires_at")
	case len(c.Payload) > api.MaxDocument:
		return "", w, api.Errorf(api.TooLarge, "the payload has %d bytes; %d is the most", len(c.Payload), api.MaxDocument)
	}
	if err := d.mayDo(h); err != nil {
		return "", w, err
	}
	lane, w, err = h.prepare(c.Payload)
	w.kind = h.AnyKind
	return lane, w, err
}

// mayDo holds a kind to the tier. It may be lowered at any time, so it is asked
// again before a command starts.
func (d *Dispatcher) mayDo(k api.AnyKind) error {
	if tier := d.cfg.Tier.Tier(); tier != nil && *tier < int(k.Tier()) {
		return api.Errorf(api.TierTooLow, "this node allows tier %d, and %s needs %d", *tier, k.Name(), k.Tier())
	}
	return nil
}

// ask acks a command: the commit point. Refused is for good; an error means
// that there was no answer of the server's.
func (d *Dispatcher) ask(ctx context.Context, id string) (given []api.SecretSet, allowed bool, err error) {
	given, err = d.cfg.Acker.Ack(ctx, id)
	if err == nil {
		if err := d.cfg.Journal.Accept(id); err != nil {
			return nil, false, fmt.Errorf("journal ack: %w", err)
		}
		fault.At("acked")
		return given, true, nil
	}
	problem, ok := errors.AsType[*api.Error](err)
	if !ok || problem.NextAction() != api.ActionGiveUp {
		return nil, false, err
	}
	d.cfg.Log.Info("command must not run", "command", id, "code", problem.Code)
	return nil, false, d.cfg.Journal.Refuse(id, string(problem.Code))
}

// reject ends what the agent may not run. What an earlier process had begun is
// not said to have never run.
func (d *Dispatcher) reject(e journal.Entry, cause error) error {
	problem := api.AsError(cause)
	if e.Step == journal.Started {
		return d.finish(e.ID, d.interrupted(&e, "the agent ended while it ran, and may not go on with it: "+problem.Detail))
	}
	return d.finish(e.ID, api.Result{Status: api.OutcomeRejected, Reason: string(problem.Code), Error: problem.Detail})
}

// finish keeps a result, cut to what the server takes. What is no UTF-8 is
// mended before: JSON would do so later, and make it longer.
func (d *Dispatcher) finish(id string, r api.Result) error {
	r.Error = api.Truncate(strings.ToValidUTF8(r.Error, "\uFFFD"), api.MaxMessage)
	if len(r.Output) > api.MaxOutput {
		r.Output = nil
	}
	if err := d.cfg.Journal.Finish(id, r); err != nil {
		return fmt.Errorf("journal result: %w", err)
	}
	fault.At("finished")
	d.cfg.Results.Notify()
	return nil
}

// Resume takes up what an earlier process had accepted or begun.
func (d *Dispatcher) Resume(ctx context.Context) error {
	open, err := d.cfg.Journal.List(journal.Accepted, journal.Started)
	if err != nil {
		return fmt.Errorf("read journal: %w", err)
	}
	for _, e := range open {
		name, w, err := d.judge(e)
		if err != nil {
			if err := d.reject(e, err); err != nil {
				return err
			}
			continue
		}
		w.resumed = true
		d.enter(ctx, name, job{id: e.ID, work: w})
	}
	return nil
}

// Wait returns when all that was let in has ended.
func (d *Dispatcher) Wait() { d.wg.Wait() }

// Busy reports whether something of a lane is running or waiting to run.
func (d *Dispatcher) Busy(lane string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lanes[lane] != nil
}

// Idle reports whether nothing is running or waiting to run.
func (d *Dispatcher) Idle() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.lanes) == 0
}
