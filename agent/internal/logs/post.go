package logs

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

const (
	// gather is how long the next lines are waited for after a post that had
	// room for more: who writes now and then is read at once, who writes all the
	// time in few posts.
	gather = 100 * time.Millisecond
	// enough is the size of a post to which a line of any content can be added. There
	// are proxies that let no body of more than 100 KB through, and say nothing.
	enough = 80 << 10
)

// pump posts what read gives to put, and returns the time of the last line that
// was taken. read waits for the server, so that little is held here.
func (l *lease) pump(ctx context.Context, deployment string, last time.Time, read func(put func(api.LogLine) error) error) (time.Time, error) {
	lines, over := make(chan api.LogLine, api.MaxLines), make(chan struct{})
	ended := make(chan error, 1)
	go func() {
		defer close(lines)
		ended <- read(func(line api.LogLine) error {
			select {
			case lines <- line:
				return nil
			case <-over:
				return context.Canceled
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	}()
	for {
		some, full := take(lines)
		if len(some) == 0 {
			return last, <-ended
		}
		if err := l.post(ctx, api.PostLogRequest{DeploymentID: deployment, Lines: some}); err != nil {
			close(over)
			<-ended
			return last, err
		}
		last = some[len(some)-1].At
		if !full {
			rest(ctx, gather)
		}
	}
}

// take waits for a line, and takes with it those that are there already. None
// is the end.
func take(lines <-chan api.LogLine) (some []api.LogLine, full bool) {
	size := 0
	for line := range lines {
		some = append(some, line)
		text, _ := json.Marshal(line) // there is nothing in it that JSON cannot say
		size += len(text) + 1
		if len(some) == api.MaxLines || size > enough {
			return some, true
		}
		if len(lines) == 0 {
			break
		}
	}
	return some, false
}

// post sends one post, again and again until the server has it.
func (l *lease) post(ctx context.Context, p api.PostLogRequest) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.n++
	p.ID, p.Seq = l.ID, l.n
	for failures := 1; ; failures++ {
		err := l.cfg.Post(ctx, p)
		if errors.Is(err, api.NotFound) {
			l.stop() // nobody reads any more
		}
		problem, ours := errors.AsType[*api.Error](err)
		if err == nil || ctx.Err() != nil || ours && problem.NextAction() == api.ActionGiveUp {
			return err
		}
		if failures == 1 {
			l.cfg.Log.Warn("lines not taken; sending them again and again", "lease", l.ID, "err", err)
		}
		rest(ctx, l.cfg.Backoff(err, failures))
	}
}

// rest waits, at most until ctx ends.
func rest(ctx context.Context, pause time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(pause):
	}
}
