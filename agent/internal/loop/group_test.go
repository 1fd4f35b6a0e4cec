package loop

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
	g, _ := NewGroup(t.Context())
	g.Start(fakeTask{}, fakeTask{want})
	if err := g.Wait(); !errors.Is(err, want) {
		t.Errorf("Wait() = %v, want %v", err, want)
	}
}

func TestShutdownIsNotTaskFailure(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	g, _ := NewGroup(ctx)
	g.Start(fakeTask{})
	cancel(errors.New("signal received"))
	if err := g.Wait(); err != nil {
		t.Errorf("Wait() = %v, want nil", err)
	}
}
