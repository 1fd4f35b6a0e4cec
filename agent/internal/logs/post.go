package logs

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// batchDelay is the pause after sending a partial batch. Occasional lines are
	// sent immediately, while continuous output is combined into few requests.
	batchDelay = 100 * time.Millisecond
	// maxBatchBytes is the encoded size at which a batch is full. The last line may
	// exceed it, but the body stays under 100 KB, above which some proxies silently
	// drop requests.
	maxBatchBytes = 80 << 10
	// minBatchBytes keeps a spurious HTTP 413 from disabling batching altogether.
	minBatchBytes = 4 << 10
)

// Notes sent to the user who is viewing the logs after an HTTP 413.
const (
	noteBatchTooLarge = "a proxy rejected log lines with HTTP 413, so they are sent in smaller batches; " +
		"raise its request body limit to 1 MB"
	noteLineTooLarge = "skipped a line that a proxy rejected with HTTP 413"
)

// RemoteServer implements [Server] with the agent's server client.
type RemoteServer struct{ *serverclient.Client }

// PostLog calls [api.PostLog].
func (s RemoteServer) PostLog(ctx context.Context, req api.PostLogRequest) error {
	_, err := serverclient.Call(ctx, s.Client, api.PostLog, req, 0)
	return err
}

// forwardLines calls read and sends each line that read passes to emit. It returns the
// time of the last line sent, or the argument last if no line was sent. emit blocks
// when the server falls behind, which bounds memory use.
func (l *lease) forwardLines(
	ctx context.Context, inst workload.Instance, last time.Time, read func(emit func(api.LogLine) error) error,
) (time.Time, error) {
	// A masker hides an app's secret values in its logs. While lines are queued, secrets
	// can be rotated or deleted along with the app, so each line goes through both the
	// initial masker and the current one.
	initial := l.cfg.Apps.Masker(l.App)
	lines, abort := make(chan api.LogLine, api.MaxLogLines), make(chan struct{})
	readErr := make(chan error, 1)
	go func() {
		defer close(lines)
		readErr <- read(func(line api.LogLine) error {
			select {
			case lines <- line:
				return nil
			case <-abort:
				return context.Canceled
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	}()
	for {
		batch, full := nextBatch(lines, l.batchLimit.Load())
		if len(batch) == 0 {
			return last, <-readErr
		}
		current := l.cfg.Apps.Masker(l.App)
		for i, line := range batch {
			if masked := initial.Mask(current.Mask(line.Line)); masked != line.Line {
				batch[i].Line = api.SanitizeLogLine([]byte(masked)) // masking may have lengthened it
			}
		}
		if err := l.sendLines(ctx, inst, batch); err != nil {
			close(abort)
			<-readErr
			return last, err
		}
		last = batch[len(batch)-1].At
		if !full {
			retry.Sleep(ctx, batchDelay)
		}
	}
}

// nextBatch waits for one line and adds any others that are already queued. The
// batch is empty once lines is closed and drained.
func nextBatch(lines <-chan api.LogLine, limit int64) (batch []api.LogLine, full bool) {
	var size int64
	for line := range lines {
		batch = append(batch, line)
		size += encodedSize(line)
		if len(batch) == api.MaxLogLines || size > limit {
			return batch, true
		}
		if len(lines) == 0 {
			break
		}
	}
	return batch, false
}

func encodedSize(lines ...api.LogLine) int64 {
	data, _ := json.Marshal(lines) // log lines are always encodable
	return int64(len(data))
}

// sendLines sends a batch. On HTTP 413 it notifies the user, halves this and
// future batches, and skips any line that is too large on its own.
func (l *lease) sendLines(ctx context.Context, inst workload.Instance, lines []api.LogLine) error {
	return retry.SendBatch(lines, func(batch []api.LogLine) error {
		err := l.post(ctx, api.PostLogRequest{
			InstanceID: inst.ID, Service: inst.Service, Replica: inst.Replica, Lines: batch,
		})
		if !retry.IsTooLarge(err) {
			return err
		}
		if len(batch) == 1 {
			return l.post(ctx, api.PostLogRequest{Note: noteLineTooLarge})
		}
		previous := l.batchLimit.Swap(max(encodedSize(batch...)/2, minBatchBytes))
		if previous == maxBatchBytes { // first 413 of this lease
			l.cfg.Log.Warn(noteBatchTooLarge, "lease", l.ID, "err", err)
			if err := l.post(ctx, api.PostLogRequest{Note: noteBatchTooLarge}); err != nil {
				return err
			}
		}
		return err
	})
}

// post sends req with the next sequence number. It retries until the server
// accepts or rejects it, its lines cause an HTTP 413, or ctx is done.
func (l *lease) post(ctx context.Context, req api.PostLogRequest) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	req.ID, req.Seq = l.ID, l.seq+1
	for failures := 1; ; failures++ {
		err := l.cfg.Server.PostLog(ctx, req)
		if retry.IsTooLarge(err) && len(req.Lines) > 0 {
			return err // not delivered, so the sequence number is still free
		}
		if errors.Is(err, api.NotFound) {
			l.stop() // the lease has no readers left
		}
		if err == nil || ctx.Err() != nil || retry.IsRejected(err) {
			l.seq++
			return err
		}
		if failures == 1 {
			l.cfg.Log.Warn("failed to send log lines; retrying", "lease", l.ID, "err", err)
		}
		retry.Sleep(ctx, l.cfg.Retry.Backoff(err, failures))
	}
}
