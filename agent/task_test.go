package agent

import (
	"context"
	"errors"
	"testing"
)

// fakeTask fails with err, or runs until canceled if err is nil.
type fakeTask struct{ err error }

func (f fakeTask) Run(ctx context.Context) error {
	if f.err == nil {
		<-ctx.Done()
	}
	return f.err
}

func TestTaskFailureStopsGroup(t *testing.T) {
	want := errors.New("task failed")
	g := newTaskGroup(t.Context())
	g.start(fakeTask{}, fakeTask{want})
	if err := g.wait(); !errors.Is(err, want) {
		t.Errorf("wait() = %v, want %v", err, want)
	}
}

func TestShutdownIsNotTaskFailure(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	g := newTaskGroup(ctx)
	g.start(fakeTask{})
	cancel(errors.New("signal received"))
	if err := g.wait(); err != nil {
		t.Errorf("wait() = %v, want nil", err)
	}
}
