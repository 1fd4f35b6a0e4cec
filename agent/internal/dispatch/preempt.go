package dispatch

import (
	"context"
	"errors"
	"sync"
)

// preemption notifies a running command that a newer one supersedes it.
type preemption struct {
	newer        chan string   // receives the ID of a superseding command
	supersededBy string        // ID of the command that this one yielded to
	interrupted  chan struct{} // closed when a stop or remove is queued
	committed    bool          // the command can no longer be preempted
}

// preemptionKey is the context key for a handler's *preemption.
type preemptionKey struct{}

const (
	reasonNewerCommand = "newer_command"
	noChangesSuffix    = " before making any changes"
)

func supersededMessage(id string) string { return "superseded by command " + id }

// preempt asks the command to yield to a newer job. It has no effect unless the
// handler calls [Preemptible] or [Interruptible]. The caller holds Dispatcher.mu.
func (p *preemption) preempt(newer job) {
	if p == nil {
		return
	}
	select {
	case p.newer <- newer.id:
	default: // a request is already pending
	}
	select {
	case <-p.interrupted:
	default:
		if !newer.kind.Supersedes() {
			close(p.interrupted)
		}
	}
}

// Interruptible returns a context that a handler uses for a long wait after it
// has made its changes, such as waiting for readiness. The context is canceled
// once a stop or remove command that preempts the running command is queued, and
// [context.Cause] gives the error to report. A newer deploy does not cancel it.
func Interruptible(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	if p, ok := ctx.Value(preemptionKey{}).(*preemption); ok {
		wg.Go(func() {
			select {
			case <-p.interrupted:
				cancel(errors.New("interrupted by a stop or remove command"))
			case <-ctx.Done():
			}
		})
	}
	return ctx, func() {
		cancel(nil)
		wg.Wait()
	}
}

// Preemptible runs fn, a slow preparation step without side effects, such as an
// image pull. If a newer command in the lane preempts it ([api.Kind.Preempts]),
// Preemptible cancels fn and returns an error, which the handler must return.
//
// Only a handler's first call can be preempted, because the handler may make
// changes after it. Later calls simply run fn.
func Preemptible(ctx context.Context, fn func(context.Context) error) error {
	p, ok := ctx.Value(preemptionKey{}).(*preemption)
	if !ok || p.committed {
		return fn(ctx)
	}
	fnCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() {
		select {
		case p.supersededBy = <-p.newer:
			cancel()
		case <-fnCtx.Done():
		}
	})
	err := fn(fnCtx)
	cancel()
	wg.Wait()
	p.committed = true
	if p.supersededBy != "" {
		return errors.New(supersededMessage(p.supersededBy))
	}
	return err
}
