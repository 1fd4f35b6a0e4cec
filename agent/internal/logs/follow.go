package logs

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// pollInterval is how often a lease (the server's request for an app's logs) checks
// for new or restarted instances while it follows the logs.
const pollInterval = 2 * time.Second

// tailer tracks a lease's position in the log of one instance.
type tailer struct {
	after    time.Time
	started  time.Time // start time of the instance when its log was last opened
	done     chan struct{}
	err      error  // result of the last read; valid once done is closed
	lastNote string // last note sent for this instance
}

// follow streams the logs of an app's instances, including ones that are
// created or restarted later.
func (l *lease) follow(ctx context.Context) error {
	tailers, lastNote := map[string]*tailer{}, ""
	var wg sync.WaitGroup
	defer wg.Wait()
	for ctx.Err() == nil {
		instances, err := l.instances(ctx)
		l.reportError(ctx, &lastNote, err)
		for _, inst := range instances {
			t := tailers[inst.ID]
			if t == nil {
				t = &tailer{after: l.startTime(inst.ID)}
				tailers[inst.ID] = t
			}
			if !t.shouldOpen(inst) {
				continue
			}
			t.done = make(chan struct{})
			wg.Go(func() {
				defer close(t.done)
				t.after, t.err = l.forwardLines(ctx, inst, t.after, func(emit func(api.LogLine) error) error {
					return l.source(inst).Follow(ctx, inst.ID, t.after, emit)
				})
				l.reportError(ctx, &t.lastNote, t.err)
			})
		}
		retry.Sleep(ctx, pollInterval)
	}
	return ctx.Err()
}

// shouldOpen reports whether the instance's log needs to be opened. It is
// reopened if the instance is still running or has restarted since the last
// read.
func (t *tailer) shouldOpen(inst workload.Instance) bool {
	if t.done != nil {
		select {
		case <-t.done:
		default:
			return false
		}
		idle := inst.State != workload.Running && inst.StartedAt.Equal(t.started)
		if idle || errors.Is(t.err, docker.LogsUnavailable) {
			return false
		}
	}
	t.started = inst.StartedAt
	return true
}

// reportError sends err as a note to the user who is viewing the logs, unless it
// repeats the last one.
func (l *lease) reportError(ctx context.Context, lastNote *string, err error) {
	text := ""
	if err != nil && !errors.Is(err, workload.ErrNotFound) { // replacing an instance is routine
		text = l.errorNote(err)
	}
	changed := text != "" && text != *lastNote
	*lastNote = text
	if changed && ctx.Err() == nil {
		_ = l.post(ctx, api.PostLogRequest{Note: text}) // post cancels ctx if the lease has ended
	}
}
