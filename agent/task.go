package agent

import (
	"context"
	"sync"
)

// A task is a background loop. Run returns nil when ctx is done; an error stops the
// whole agent.
type task interface {
	Run(ctx context.Context) error
}

// A taskGroup runs tasks and cancels ctx as soon as one of them fails.
type taskGroup struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	wg      sync.WaitGroup
	errOnce sync.Once
	err     error
}

func newTaskGroup(ctx context.Context) *taskGroup {
	ctx, cancel := context.WithCancelCause(ctx)
	return &taskGroup{ctx: ctx, cancel: cancel}
}

func (g *taskGroup) start(tasks ...task) {
	for _, t := range tasks {
		g.wg.Go(func() {
			if err := t.Run(g.ctx); err != nil {
				g.errOnce.Do(func() { g.err = err })
				g.cancel(err)
			}
		})
	}
}

// wait waits for all tasks to exit and returns the first error, if any.
func (g *taskGroup) wait() error {
	g.wg.Wait()
	return g.err
}
