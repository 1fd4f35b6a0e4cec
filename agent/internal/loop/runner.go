// Package loop schedules the agent's background loops and retries them when they
// fail.
package loop

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/api"
)

// A Step is one iteration of a loop. It returns the delay before the next one,
// which is ignored if there is an error.
type Step func(context.Context) (time.Duration, error)

// FailureRecorder stores the most recent failure for display.
type FailureRecorder interface {
	RecordFailure(error)
}

// Runner runs the loops of one agent and coordinates their retries. During an
// outage the primary loop (the heartbeat) probes the server while the others
// back off further, and they all resume soon after any of them succeeds.
type Runner struct {
	jitter   *retry.Jitter
	failures FailureRecorder
	log      *slog.Logger

	primaryFailing atomic.Bool

	mu        sync.Mutex
	recovered chan struct{} // closed and replaced by RetrySoon
}

// NewRunner returns a Runner. failures may be nil.
func NewRunner(jitter *retry.Jitter, failures FailureRecorder, log *slog.Logger) *Runner {
	return &Runner{jitter: jitter, failures: failures, log: log, recovered: make(chan struct{})}
}

// Run calls step repeatedly. After a success it waits for the returned delay or
// for wakeup, which may be nil. After a failure it backs off and ignores wakeup.
//
// Run returns nil when ctx is done, or the step's error if the server ordered
// the agent to stop.
func (r *Runner) Run(ctx context.Context, name string, wakeup Signal, step Step) error {
	return r.run(ctx, name, wakeup, step, false)
}

// RunPrimary is like Run for the one loop that probes the server during an outage.
func (r *Runner) RunPrimary(ctx context.Context, name string, wakeup Signal, step Step) error {
	return r.run(ctx, name, wakeup, step, true)
}

// RetrySoon makes loops that are backing off retry within [retry.ReconnectSpread].
func (r *Runner) RetrySoon() {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.recovered)
	r.recovered = make(chan struct{})
}

func (r *Runner) nextRecovery() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.recovered
}

func (r *Runner) run(ctx context.Context, name string, wakeup Signal, step Step, primary bool) error {
	jitter, log := r.jitter.Fork(name), r.log.With("loop", name)
	for failures := 0; ctx.Err() == nil; {
		recovered := r.nextRecovery() // subscribe first to catch a recovery during the step
		delay, err := step(ctx)
		if ctx.Err() != nil {
			break
		}
		if primary {
			r.primaryFailing.Store(err != nil)
		}
		if err == nil {
			if failures > 0 {
				log.Info("recovered", "after_failures", failures)
				r.RetrySoon()
			}
			failures = 0
			wakeup.Wait(ctx, delay)
			continue
		}

		failures++
		delay = jitter.Backoff(err, failures)
		switch {
		case !primary && affectsAllRequests(err):
			delay = time.Hour // the primary loop's recovery ends this wait early
		case !primary && r.primaryFailing.Load():
			delay += retry.MaxBackoff
		case r.failures != nil:
			r.failures.RecordFailure(err)
		}
		switch apiErr, ok := errors.AsType[*api.Error](err); {
		case ok && apiErr.NextAction() == api.ActionStop:
			log.Error("the server revoked this node", "err", err)
			return err
		case ok && apiErr.NextAction() == api.ActionRetrySlowly:
			log.Error("request rejected; slowing down", "retry_in", delay.String(), "err", err)
		case failures == 1 || failures%10 == 0:
			log.Warn("operation failed; retrying",
				"failures", failures, "retry_in", delay.Round(time.Second).String(), "err", err)
		}
		backOff(ctx, delay, recovered, jitter)
	}
	return nil
}

// backOff waits for delay. Closing recovered can shorten the wait but never
// extends it.
func backOff(ctx context.Context, delay time.Duration, recovered <-chan struct{}, jitter *retry.Jitter) {
	deadline := time.Now().Add(delay)
	select {
	case <-ctx.Done():
	case <-time.After(delay):
	case <-recovered:
		retry.Sleep(ctx, min(jitter.UpTo(retry.ReconnectSpread), time.Until(deadline)))
	}
}

// affectsAllRequests reports whether every request would fail with err.
func affectsAllRequests(err error) bool {
	return retry.NeedsRenewal(err) ||
		errors.Is(err, api.UpgradeRequired) || errors.Is(err, api.DuplicateIdentity)
}
