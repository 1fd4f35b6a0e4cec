package dispatch

import (
	"context"
	"errors"
	"sync"
)

// preemption notifies a running command that a newer one supersedes it.
type turn struct {
	of    string      // kind of the running command
	newer chan string // receives the ID of a superseding command
	by    string      // ID of the command that this one yielded to
	firm  bool        // the command can no longer be preempted
}

// preemptionKey is the context key for a handler's *preemption.
type turnKey struct{}

const (
	newerCommand = "newer_command"
	beforeAll    = " before making any changes"
)

func gaveWay(to string) string { return "superseded by command " + to }

// preempt asks the command to yield to a newer job, if both are of the same
// kind.
func (t *turn) overtake(by job) {
	if t == nil || t.of != by.kind.Name() {
		return
	}
	select {
	case t.newer <- by.id:
	default: // a request is already pending
	}
}

// Preemptible runs fn, a slow preparation step without side effects, such as an
// image pull. If a newer command supersedes the one that ctx belongs to,
// Preemptible cancels fn and returns an error, which the handler must return.
//
// Only a handler's first call can be preempted, because the handler may make
// changes after it. Later calls simply run fn.
func Preemptible(ctx context.Context, do func(context.Context) error) error {
	t, ok := ctx.Value(turnKey{}).(*turn)
	if !ok || t.firm {
		return do(ctx)
	}
	doing, cancel := context.WithCancel(ctx)
	defer cancel()
	var watch sync.WaitGroup
	watch.Go(func() {
		select {
		case t.by = <-t.newer:
			cancel()
		case <-doing.Done():
		}
	})
	err := do(doing)
	cancel()
	watch.Wait()
	t.firm = true
	if t.by != "" {
		return errors.New(gaveWay(t.by))
	}
	return err
}
