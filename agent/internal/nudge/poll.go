package nudge

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// minPollGap limits the request rate if a proxy forges immediate responses.
const minPollGap = 50 * time.Millisecond

// poll long-polls until it is time to retry the stream or a poll fails. reason
// explains why the stream is not in use. See PROTOCOL.md, "Long polling".
func (w *Watcher) poll(ctx context.Context, reason string) error {
	etag := ""
	for ctx.Err() == nil && (w.cfg.Transport == LongPoll || time.Now().Before(w.nextStreamAt)) {
		start := time.Now()
		// Vary the wait so that polls that start together drift apart.
		wait := w.cfg.PollWait - w.cfg.Jitter.UpTo(w.cfg.PollWait/4)
		req := api.CursorsRequest{WaitS: int(wait.Seconds()), IfNoneMatch: etag}
		res, err := serverclient.Call(ctx, w.cfg.Client, api.GetCursors, req, w.cfg.PollWait)
		delay := minPollGap
		switch {
		case errors.Is(err, client.ErrNotModified):
			if time.Since(start) < time.Duration(req.WaitS-1)*time.Second {
				delay = w.reconnectDelay() // a stopping server releases all polls at once
			}
		case err != nil:
			if etag != "" {
				retry.Sleep(ctx, w.reconnectDelay()) // spread out reconnects after a fleet-wide disconnect
			}
			w.retryStreamSoon()
			w.pollFailing = true
			w.setTransport(Interval, fmt.Sprintf("%s; long poll failed: %v", api.Truncate(reason, 150), err))
			return err
		default:
			etag = res.ETag()
			w.cfg.Router.Route(res.Cursors)
		}
		if w.pollFailing && req.IfNoneMatch == "" {
			continue // an immediate response does not prove that long polls work
		}
		w.setTransport(LongPoll, reason)
		w.streamWorked = false // the server is up, so do not blame the next stream failure on a restart
		if w.pollFailing {
			w.pollFailing = false
			w.retryStreamSoon()
			return nil // let the calling loop record the recovery
		}
		retry.Sleep(ctx, delay)
	}
	return nil
}

// retryStreamSoon schedules the next stream attempt within outageRetryDelay.
func (w *Watcher) retryStreamSoon() {
	if soon := time.Now().Add(outageRetryDelay); w.nextStreamAt.After(soon) {
		w.nextStreamAt = soon
	}
}
