package dispatch

import (
	"context"
	"errors"
	"sync"
)

// turn is how a command that runs learns of a newer one that is to take its place.
type turn struct {
	of    string      // the kind of that which runs
	newer chan string // holds the id of one
	by    string      // to which it gave way
	firm  bool        // it gives way no more
}

// turnKey is under what a handler's context has the turn.
type turnKey struct{}

const (
	newerCommand = "newer_command"
	beforeAll    = " before it changed anything"
)

func gaveWay(to string) string { return "it gave way to command " + to }

// overtake tells a command of a newer one, which counts where that is of its kind.
func (t *turn) overtake(by job) {
	if t == nil || t.of != by.kind.Name() {
		return
	}
	select {
	case t.newer <- by.id:
	default: // it knows of another
	}
}

// Preemptible is for what a command does before it changes anything, as to fetch an image,
// which may take minutes. It gives that up when a newer command is to take the place of
// the one that ctx is of. An error must end the command. Once this was done, changes may
// follow, so that a second call only does what it is told.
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
