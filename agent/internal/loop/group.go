package loop

import (
	"context"
	"sync"
)

// A Task is a background loop. Run returns nil when ctx is done; an error stops the
// whole agent.
type Task interface {
	Run(ctx context.Context) error
}

// A Group runs tasks and cancels its context as soon as one of them fails.
type Group struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	wg      sync.WaitGroup
	errOnce sync.Once
	err     error
}

// NewGroup returns an empty Group and the context in which its tasks run.
func NewGroup(ctx context.Context) (*Group, context.Context) {
	ctx, cancel := context.WithCancelCause(ctx)
	return &Group{ctx: ctx, cancel: cancel}, ctx
}

// Start runs each task in its own goroutine.
func (g *Group) Start(tasks ...Task) {
	for _, t := range tasks {
		g.wg.Go(func() {
			if err := t.Run(g.ctx); err != nil {
				g.errOnce.Do(func() { g.err = err })
				g.cancel(err)
			}
		})
	}
}

// Stop cancels the group's context.
func (g *Group) Stop() { g.cancel(nil) }

// Wait waits for all tasks to exit and returns the first error, if any.
func (g *Group) Wait() error {
	g.wg.Wait()
	return g.err
}
