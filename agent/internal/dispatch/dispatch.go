// Package dispatch executes commands on a node. Each command is verified,
// journaled, acked and run, and then its result is journaled. A lane is a queue
// of the commands for one resource, such as an app. Commands in a lane run in
// order and lanes run concurrently, so a slow deploy of one app does not delay
// another app. See PROTOCOL.md, "Commands".
package dispatch

import (
	"cmp"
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
	maxLanes = 8  // maximum number of commands running at once, other than builds
	maxIDLen = 64 // maximum length of a command ID in bytes
)

// ErrOutcomeUnknown is wrapped by a handler that cannot tell whether its command
// took effect. The result is then unknown instead of failed.
var ErrOutcomeUnknown = errors.New("the outcome is unknown")

// KeySource supplies the server's command signing keys, which can rotate.
type KeySource interface {
	SigningKeys() seal.Keys
}

// TierSource supplies the node's current tier, which is the privilege level that
// it grants to the server.
type TierSource interface {
	// Tier returns the highest command tier allowed, or nil if there is no limit.
	Tier() *int
}

// Acker acknowledges commands to the server.
type Acker interface {
	// Ack requests permission to run a command and returns the command's
	// secrets, which are never journaled.
	Ack(ctx context.Context, id string) (api.CommandSecrets, error)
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

	mu       sync.Mutex
	lanes    map[string]*lane
	draining bool
	slots    chan struct{} // semaphore that limits the number of running commands
	wg       sync.WaitGroup
}

// handler is a registered command kind.
type handler struct {
	api.AnyKind
	// prepare validates a payload and returns its lane and task.
	prepare func(payload json.RawMessage) (lane string, fn task, err error)
}

// task is a handler and optional probe bound to a payload.
type task struct {
	kind     api.AnyKind
	tier     api.Tier           // required for this payload
	preempts bool               // see [api.Kind.Preempts]
	waitsFor string             // see [api.Kind.WaitsFor]
	resumed  bool               // accepted or started by a previous agent process
	secrets  api.CommandSecrets // from the most recent ack
	run      func(context.Context, api.CommandSecrets) (any, error)
	probe    func(context.Context) (output any, fingerprint string, err error) // nil for most kinds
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

// A Probe inspects the state that a command modifies, to determine after a
// crash whether the command took effect, without relying on clocks. The
// fingerprint must change once the command takes effect. An empty fingerprint
// means that it has not.
type Probe[P api.Payload, R any] func(ctx context.Context, p P) (res R, fingerprint string, err error)

// Handle registers fn as the handler for commands of kind k. A kind with the
// policy [api.RecoveryProbe] is registered only if a probe is given.
func Handle[P api.Payload, R any](
	d *Dispatcher, k api.Kind[P, R], fn func(context.Context, P) (R, error), probe ...Probe[P, R],
) {
	ignoreSecrets := func(ctx context.Context, p P, _ api.CommandSecrets) (R, error) { return fn(ctx, p) }
	HandleWithSecrets(d, k, ignoreSecrets, probe...)
}

// HandleWithSecrets is like [Handle], but also passes fn the secrets returned
// by the command's most recent ack.
func HandleWithSecrets[P api.Payload, R any](
	d *Dispatcher, k api.Kind[P, R],
	fn func(context.Context, P, api.CommandSecrets) (R, error), probe ...Probe[P, R],
) {
	if k.RecoveryPolicy() == api.RecoveryProbe && len(probe) == 0 {
		return // reported by UnhandledKinds
	}
	d.kinds[k.Name()] = handler{k, func(payload json.RawMessage) (string, task, error) {
		p, err := k.Parse(payload) // do not rely on the server's validation
		if err != nil {
			return "", task{}, err
		}
		t := task{preempts: k.Preempts(p), run: func(ctx context.Context, secrets api.CommandSecrets) (any, error) {
			return fn(ctx, p, secrets)
		}}
		t.waitsFor = k.WaitsFor(p)
		if len(probe) > 0 {
			t.probe = func(ctx context.Context) (any, string, error) { return probe[0](ctx, p) }
		}
		return k.Lane(p), t, nil
	}}
}

// WithOutput returns an error that makes a command fail with err and still report
// output, such as a backup that it took before failing. It returns nil if err is nil.
func WithOutput(err error, output any) error {
	if err == nil {
		return nil
	}
	return outputError{err, output}
}

type outputError struct {
	error
	output any
}

func (e outputError) Unwrap() error { return e.error }

// commandIDKey is the context key for the ID of the running command.
type commandIDKey struct{}

// CommandID returns the ID of the command whose handler or probe received ctx,
// or "" for any other context.
func CommandID(ctx context.Context) string {
	id, _ := ctx.Value(commandIDKey{}).(string)
	return id
}

// WithCommandID returns the context in which the given command's handler runs.
func WithCommandID(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, commandIDKey{}, id)
}

// attemptKey is the context key for the attempt number of the running command.
type attemptKey struct{}

// IsRerun reports whether an earlier attempt at the command whose handler received
// ctx was interrupted, and so may have taken effect.
func IsRerun(ctx context.Context) bool {
	attempt, _ := ctx.Value(attemptKey{}).(int)
	return attempt > 1
}

// WithAttempt returns the context of an attempt at a command, counting from 1.
func WithAttempt(ctx context.Context, attempt int) context.Context {
	return context.WithValue(ctx, attemptKey{}, attempt)
}

// UnhandledKinds returns the names of the command kinds that have no handler.
func (d *Dispatcher) UnhandledKinds() (names []string) {
	for _, k := range api.Kinds {
		if d.kinds[k.Name()].prepare == nil {
			names = append(names, k.Name())
		}
	}
	return names
}

// Receive verifies and journals fetched items, each a JSON [api.CommandItem],
// and then acks and queues all pending commands. An invalid item does not block
// the others. It returns an error if an ack or the journal fails; the next call
// retries the remaining acks.
func (d *Dispatcher) Receive(ctx context.Context, items []json.RawMessage) error {
	for _, raw := range items {
		id, item, err := d.verify(raw)
		if err != nil {
			// The ID cannot be trusted, so no result is sent. If a real command
			// exists, it expires on the server.
			d.cfg.Log.Error("command verification failed", "seq", item.Seq, "err", err)
			d.cfg.Events.Record("command_not_verified", err.Error())
			continue
		}
		existing, err := d.cfg.Journal.Receive(id, item.Seq, item.Data)
		if err != nil {
			return fmt.Errorf("journal command: %w", err)
		}
		if existing == nil {
			fault.CrashPoint("journaled")
			continue
		}
		if err := d.handleDuplicate(existing, item); err != nil {
			return err
		}
	}
	return d.ackAndEnqueue(ctx)
}

// handleDuplicate handles a command that is already journaled. The server
// redelivers only commands it considers unfinished, so any result is resent.
func (d *Dispatcher) handleDuplicate(existing *journal.Entry, item api.CommandItem) error {
	if existing.Data != item.Data {
		d.cfg.Log.Error("command redelivered with different content", "command", existing.ID)
		d.cfg.Events.Record("command_conflict",
			fmt.Sprintf("command %s was refused: redelivered with different content", existing.ID))
		return nil
	}
	requeued, err := d.cfg.Journal.RequeueResults([]string{existing.ID})
	if err != nil {
		return fmt.Errorf("journal command: %w", err)
	}
	if requeued {
		d.cfg.Results.Notify()
	}
	return nil
}

// verify checks an item's signature and extracts the command ID. The remaining
// fields are validated later, so that errors can be reported under that ID.
func (d *Dispatcher) verify(raw json.RawMessage) (id string, item api.CommandItem, err error) {
	if err := api.Unmarshal(raw, &item); err != nil {
		return "", item, fmt.Errorf("decode command item: %w", err)
	}
	if err := seal.Verify(item.Envelope, seal.TagCommand, d.cfg.Node, d.cfg.Keys.SigningKeys()); err != nil {
		return "", item, err
	}
	var c struct {
		ID string `json:"id"`
	}
	if err := api.Unmarshal([]byte(item.Data), &c); err != nil {
		return "", item, fmt.Errorf("decode command: %w", err)
	}
	if c.ID == "" || len(c.ID) > maxIDLen {
		return "", item, fmt.Errorf("command ID has length %d, must be 1 to %d", len(c.ID), maxIDLen)
	}
	return c.ID, item, nil
}

func parse(data string) (c api.Command, err error) {
	if err := api.Unmarshal([]byte(data), &c); err != nil {
		return c, api.Errorf(api.Invalid, "malformed command: %v", err)
	}
	return c, nil
}

// ackAndEnqueue acks received commands and queues those that may run. An internal
// server error for one command blocks only that command's lane.
func (d *Dispatcher) ackAndEnqueue(ctx context.Context) error {
	waiting, err := d.cfg.Journal.List(journal.Received)
	if err != nil {
		return fmt.Errorf("read journal: %w", err)
	}
	blocked := map[string]error{} // lane name to the ack error that blocks the lane
	for _, e := range waiting {
		name, t, err := d.validate(e)
		if err != nil {
			if err := d.reject(e, err); err != nil {
				return err
			}
			continue
		}
		if err := cmp.Or(blocked[name], blocked[t.waitsFor]); err != nil {
			blocked[name] = err
			continue
		}
		var allowed bool
		t.secrets, allowed, err = d.ack(ctx, e.ID)
		switch {
		case errors.Is(err, api.Internal):
			blocked[name] = err
		case err != nil:
			return err
		case allowed:
			d.enqueue(ctx, name, job{id: e.ID, task: t})
		}
	}
	return errors.Join(slices.Collect(maps.Values(blocked))...)
}

// validate checks that the agent can run a command and returns its lane and
// task.
func (d *Dispatcher) validate(e journal.Entry) (lane string, t task, err error) {
	c, err := parse(e.Data)
	if err != nil {
		return "", t, err
	}
	if missing := api.MissingCapabilities(c.Requires, api.Capabilities()); len(missing) > 0 {
		return "", t, api.Errorf(api.CapabilityMissing, "this agent does not support %s; upgrade it",
			strings.Join(missing, ", "))
	}
	h, ok := d.kinds[c.Kind]
	switch {
	case !ok:
		return "", t, api.Errorf(api.Invalid, "unsupported command kind %q", c.Kind)
	case c.ExpiresAt.IsZero():
		return "", t, api.Errorf(api.Invalid, "command has no expires_at")
	case len(c.Payload) > api.MaxDocument:
		return "", t, api.Errorf(api.TooLarge, "payload is %d bytes; the limit is %d", len(c.Payload), api.MaxDocument)
	}
	tier := h.Requirements(c.Payload).Tier
	if err := d.checkTier(h, tier); err != nil {
		return "", t, err
	}
	lane, t, err = h.prepare(c.Payload)
	t.kind, t.tier = h.AnyKind, tier
	return lane, t, err
}

// checkTier returns [api.TierTooLow] if the node's tier is below required. The
// tier can change at any time, so it is checked again before a command starts.
func (d *Dispatcher) checkTier(k api.AnyKind, required api.Tier) error {
	if tier := d.cfg.Tier.Tier(); tier != nil && *tier < int(required) {
		return api.Errorf(api.TierTooLow, "%s requires tier %d, but this node allows tier %d",
			k.Name(), required, *tier)
	}
	return nil
}

// ack acknowledges a command and journals the server's decision. The command may
// run only after the server has accepted the ack. A refusal is final; an error means
// the ack should be retried.
func (d *Dispatcher) ack(ctx context.Context, id string) (secrets api.CommandSecrets, allowed bool, err error) {
	secrets, err = d.cfg.Acker.Ack(ctx, id)
	if err == nil {
		if err := d.cfg.Journal.Accept(id); err != nil {
			return api.CommandSecrets{}, false, fmt.Errorf("journal ack: %w", err)
		}
		fault.CrashPoint("acked")
		return secrets, true, nil
	}
	apiErr, ok := errors.AsType[*api.Error](err)
	if !ok || apiErr.NextAction() != api.ActionGiveUp {
		return api.CommandSecrets{}, false, err
	}
	d.cfg.Log.Info("server refused command ack", "command", id, "code", apiErr.Code)
	return api.CommandSecrets{}, false, d.cfg.Journal.Refuse(id, string(apiErr.Code))
}

// reject finishes a command that the agent may not run. If the command had
// already started, its outcome is reported as unknown rather than rejected.
func (d *Dispatcher) reject(e journal.Entry, cause error) error {
	apiErr := api.AsError(cause)
	if e.Step == journal.Started {
		return d.finish(e.ID,
			d.interruptedResult(&e, "agent exited during the command and cannot resume it: "+apiErr.Detail))
	}
	return d.finish(e.ID, api.Result{Status: api.OutcomeRejected, Reason: string(apiErr.Code), Error: apiErr.Detail})
}

// finish journals a result, truncated to the server's limits. Invalid UTF-8 is
// replaced first, because JSON encoding would otherwise lengthen it afterward.
func (d *Dispatcher) finish(id string, r api.Result) error {
	r.Error = api.Truncate(strings.ToValidUTF8(r.Error, "\uFFFD"), api.MaxMessage)
	if len(r.Output) > api.MaxOutput {
		r.Output = nil
	}
	if err := d.cfg.Journal.Finish(id, r); err != nil {
		return fmt.Errorf("journal result: %w", err)
	}
	fault.CrashPoint("finished")
	d.cfg.Results.Notify()
	return nil
}

// Resume queues the commands that a previous agent process accepted or started.
func (d *Dispatcher) Resume(ctx context.Context) error {
	unfinished, err := d.cfg.Journal.List(journal.Accepted, journal.Started)
	if err != nil {
		return fmt.Errorf("read journal: %w", err)
	}
	for _, e := range unfinished {
		name, t, err := d.validate(e)
		if err != nil {
			if err := d.reject(e, err); err != nil {
				return err
			}
			continue
		}
		t.resumed = true
		d.enqueue(ctx, name, job{id: e.ID, task: t})
	}
	return nil
}

// Wait blocks until all lanes have finished or been canceled.
func (d *Dispatcher) Wait() { d.wg.Wait() }

// Busy reports whether the lane has a running or queued command.
func (d *Dispatcher) Busy(lane string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lanes[lane] != nil
}

// Idle reports whether no commands are running or queued.
func (d *Dispatcher) Idle() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.lanes) == 0
}

// Drain stops the dispatcher from queuing commands. Those that it accepts from now on
// stay in the journal, and the next agent process resumes them.
func (d *Dispatcher) Drain() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.draining = true
}
