package build

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/redact"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// logInterval is the time between requests. It is shorter than
	// [api.BuildLogInterval] so that output and cancellations arrive promptly.
	logInterval = time.Second
	// maxQueueBytes limits the output that is queued for the server. Beyond it, the
	// oldest lines are dropped, because the last ones explain a failure.
	maxQueueBytes = 4 << 20
	// maxBatchBytes keeps a request under 1 MB even if JSON escapes every byte.
	maxBatchBytes = 96 << 10
	// maxRawLineBytes is how much of a line is buffered and searched for secrets. The
	// line is truncated to its final length only after the secrets are masked.
	maxRawLineBytes = 64 << 10
	// lineOverhead is the size attributed to a queued line beyond its text.
	lineOverhead = 16
)

// taskLog sends the output of a build to the server. Writes never block or fail,
// and may be concurrent.
type taskLog struct {
	server   Server
	taskID   string
	masker   *redact.Masker
	onCancel func() // called if the server has ended the task

	closing chan struct{}
	done    chan struct{}
	abort   context.CancelFunc

	mu         sync.Mutex
	partial    []byte // unfinished line
	queue      []string
	queueBytes int
	dropped    int // lines removed from the front of the queue
	strategy   api.BuildStrategy
}

// startLog starts sending a task's log. It continues after ctx is done, until the
// log is closed.
func startLog(ctx context.Context, server Server, taskID string, masker *redact.Masker, onCancel func()) *taskLog {
	ctx, abort := context.WithCancel(context.WithoutCancel(ctx))
	l := &taskLog{
		server: server, taskID: taskID, masker: masker, onCancel: onCancel,
		closing: make(chan struct{}), done: make(chan struct{}), abort: abort,
	}
	go l.run(ctx)
	return l
}

// Write queues each complete line.
func (l *taskLog) Write(data []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for chunk := range bytes.Lines(data) {
		l.partial = append(l.partial, chunk[:min(len(chunk), maxRawLineBytes-len(l.partial))]...)
		if bytes.HasSuffix(chunk, []byte("\n")) {
			l.endLine()
		}
	}
	return len(data), nil
}

func (l *taskLog) printf(format string, args ...any) { fmt.Fprintf(l, format+"\n", args...) }

func (l *taskLog) setStrategy(strategy api.BuildStrategy) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.strategy = strategy
}

// maskLine hides secrets and removes control characters. It masks again afterward,
// because a color code may have split a secret.
func maskLine(masker *redact.Masker, text string) string {
	return masker.Mask(api.Printable(masker.Mask(text)))
}

// endLine queues the unfinished line. l.mu must be held.
func (l *taskLog) endLine() {
	line := api.SanitizeLogLine([]byte(maskLine(l.masker, string(l.partial))))
	l.partial = l.partial[:0]
	l.queue = append(l.queue, line)
	for l.queueBytes += len(line) + lineOverhead; l.queueBytes > maxQueueBytes; l.dropped++ {
		l.dequeue()
	}
}

func (l *taskLog) dequeue() string {
	line := l.queue[0]
	l.queue, l.queueBytes = l.queue[1:], l.queueBytes-len(line)-lineOverhead
	return line
}

// fill moves the next batch into req, unless req still holds an unconfirmed batch.
// That batch must be sent again unchanged, because the server may have stored it.
func (l *taskLog) fill(req *api.PostBuildLogRequest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	req.Strategy = l.strategy
	if len(req.Lines) > 0 {
		return
	}
	if l.dropped > 0 {
		req.Lines = []string{fmt.Sprintf("(%d lines were dropped because they could not be sent in time)", l.dropped)}
		l.dropped = 0
	}
	for size := 0; len(l.queue) > 0 && len(req.Lines) < api.MaxLogLines && size < maxBatchBytes; {
		size += len(l.queue[0])
		req.Lines = append(req.Lines, l.dequeue())
	}
}

func (l *taskLog) empty() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.queue) == 0
}

// run sends batches until the log is closed and empty, the server ends the task,
// or ctx is done.
func (l *taskLog) run(ctx context.Context) {
	defer close(l.done)
	req := api.PostBuildLogRequest{Task: l.taskID}
	for closing := l.closing; ctx.Err() == nil; {
		l.fill(&req)
		res, err := l.server.PostLog(ctx, req)
		switch {
		case res.Cancel || errors.Is(err, api.NotFound):
			l.onCancel()
			return
		case err == nil:
			req.Offset, req.Lines = req.Offset+int64(len(req.Lines)), nil
			if !l.empty() {
				continue
			}
			if closing == nil {
				return
			}
		case retry.IsRejected(err) && len(req.Lines) > 1: // do not let one batch block the rest
			req.Lines = []string{fmt.Sprintf("(%d lines were dropped because they were rejected)", len(req.Lines))}
		}
		select {
		case <-closing:
			closing = nil
		case <-time.After(logInterval):
		case <-ctx.Done():
		}
	}
}

// close sends the remaining output. It gives up after timeout.
func (l *taskLog) close(timeout time.Duration) {
	l.mu.Lock()
	if len(l.partial) > 0 {
		l.endLine()
	}
	l.mu.Unlock()
	close(l.closing)
	defer l.abort()
	defer time.AfterFunc(timeout, l.abort).Stop()
	<-l.done
}
