// Package nudge waits for nudges from the server and wakes the loops that have
// work to do. A nudge is a change notification. It carries a cursor (version)
// for each kind of data that the agent fetches. See PROTOCOL.md, "Transport
// fallback".
package nudge

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/loop"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/serverclient"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/status"
	"github.com/beckon-fleet/beckon/api"
)

// The transports, in order of preference. They differ only in latency.
const (
	Stream   = "stream"
	LongPoll = "long_poll"
	Interval = "interval" // cursors arrive only in heartbeat responses
)

// Auto selects the best transport that works.
const Auto = "auto"

// ValidateTransport returns [api.Invalid] unless name is a transport, [Auto] or empty.
func ValidateTransport(name string) error {
	switch name {
	case "", Auto, Stream, LongPoll, Interval:
		return nil
	}
	return api.Errorf(api.Invalid, "--transport must be auto, stream, long_poll or interval, not %q", name)
}

const (
	// streamRetryDelay is how long to poll before trying a failed stream again.
	streamRetryDelay = 10 * time.Minute
	// outageRetryDelay replaces streamRetryDelay if polling fails too, because an outage is
	// no evidence that streams are blocked.
	outageRetryDelay = time.Minute
	// takeoverRetryDelay applies after another agent process takes over the stream.
	takeoverRetryDelay = time.Minute

	// The watcher falls back to polling after maxShortStreams consecutive streams
	// end within minStreamAge.
	maxShortStreams = 3
	minStreamAge    = api.Keepalive
)

// Config holds the dependencies of a Watcher.
type Config struct {
	Transport string        // Auto, or a transport to force
	PollWait  time.Duration // how long the server should hold a long poll
	Node      *state.Node
	Router    Router
	Status    *status.TransportTracker
	Heartbeat *status.HeartbeatTrigger
	Client    *serverclient.Client
	Runner    *loop.Runner
	Jitter    *retry.Jitter
	Log       *slog.Logger
}

// Watcher receives cursors over the best available transport. A single loop
// handles all transports, so at most one request is waiting at the server.
type Watcher struct {
	cfg Config

	nextStreamAt time.Time // poll until this time
	pollReason   string    // why the stream is not in use
	http1Reason  string    // if set, why streams use HTTP/1.1
	shortStreams int       // consecutive streams that ended within minStreamAge
	streamWorked bool      // a stream has completed its handshake since the last successful poll
	pollFailing  bool
}

// NewWatcher returns a Watcher that starts with the transport and HTTP version
// that last worked.
func NewWatcher(cfg Config) *Watcher {
	last := cfg.Node.Cached().TransportFallback
	w := &Watcher{cfg: cfg, pollReason: last.PollReason, http1Reason: last.HTTP1Reason}
	if w.pollReason != "" && cfg.Transport == Auto {
		w.nextStreamAt = time.Now().Add(outageRetryDelay) // the network may have changed
	}
	cfg.Client.ForceHTTP1(w.http1Reason != "")
	cfg.Status.SetTransport(Interval, "just started")
	return w
}

// Run watches for nudges until ctx is done or the node is revoked.
func (w *Watcher) Run(ctx context.Context) error {
	return w.cfg.Runner.Run(ctx, "nudge", nil, w.step)
}

func (w *Watcher) step(ctx context.Context) (time.Duration, error) {
	switch {
	case w.cfg.Transport == Interval:
		w.setTransport(Interval, "streaming and polling are disabled by --transport interval")
		return time.Hour, nil
	case w.cfg.Transport == LongPoll:
		return 0, w.poll(ctx, "streaming is disabled by --transport long_poll")
	case time.Now().Before(w.nextStreamAt):
		return 0, w.poll(ctx, w.pollReason)
	}
	return w.stream(ctx)
}

// stream runs one stream and then decides whether to reconnect, switch to HTTP/1.1
// or fall back to polling.
func (w *Watcher) stream(ctx context.Context) (time.Duration, error) {
	start := time.Now()
	worked, err := w.listen(ctx)
	short := time.Since(start) < minStreamAge
	w.streamWorked = w.streamWorked || worked
	if worked && short {
		w.shortStreams++
	} else {
		w.shortStreams = 0
	}
	suspectHTTP2 := w.shortStreams == maxShortStreams-1 || !w.streamWorked && serverclient.IsNoResponse(err)

	switch {
	case ctx.Err() != nil:
		return 0, nil
	case errors.Is(err, serverclient.ErrReconfigured):
		w.http1Reason = "" // an opportunity to try HTTP/2 again
		return 0, nil
	case errors.Is(err, errReconnect) && !short: // an early reconnect event may be forged or replayed
		if w.cfg.Client.ViaProxy() {
			w.cfg.Client.Reconnect() // proxies may also limit the age of a connection
		}
		return 0, nil
	case w.http1Reason == "" && suspectHTTP2:
		w.http1Reason = api.Truncate("using HTTP/1.1 because HTTP/2 failed: "+err.Error(), 255)
		return w.reconnectDelay(), nil
	case worked && w.shortStreams < maxShortStreams:
		w.cfg.Log.Debug("stream closed; reconnecting", "err", err)
		return w.reconnectDelay(), nil
	case worked:
		err = fmt.Errorf("connection cut within %v, %d times in a row: %w", minStreamAge, maxShortStreams, err)
	case affectsAllTransports(err):
		w.setTransport(Interval, err.Error())
		return 0, err
	}
	return 0, w.fallBack(ctx, worked, err)
}

// affectsAllTransports reports whether the server returned an error that is not
// specific to the stream, so that polling would not help.
func affectsAllTransports(err error) bool {
	_, fromServer := errors.AsType[*api.Error](err)
	return fromServer && !retry.IsRejected(err)
}

// fallBack polls for a while after a stream has failed with err.
func (w *Watcher) fallBack(ctx context.Context, worked bool, err error) error {
	w.shortStreams, w.http1Reason = 0, ""
	reason := "stream failed: " + err.Error()
	if w.cfg.Transport == Stream {
		w.setTransport(Interval, "polling is disabled; "+reason)
		return err
	}
	delay := streamRetryDelay
	if w.streamWorked && !worked { // the network supports streams; the server may be restarting
		delay = outageRetryDelay / 2
	}
	if w.pollReason != reason {
		w.pollReason = reason
		w.cfg.Log.Warn("event stream failed; polling instead", "retry_stream_in", delay.String(), "err", err)
	}
	w.nextStreamAt = time.Now().Add(delay)
	return w.poll(ctx, reason)
}

func (w *Watcher) reconnectDelay() time.Duration { return w.cfg.Jitter.UpTo(retry.ReconnectSpread) }

// setTransport publishes the current transport. If it was chosen automatically and
// works, it is also saved for the next start.
func (w *Watcher) setTransport(transport, reason string) {
	w.cfg.Status.SetTransport(transport, reason)
	if transport == Interval || w.cfg.Transport != Auto {
		return
	}
	fallback := state.TransportFallback{HTTP1Reason: w.http1Reason}
	if transport == LongPoll {
		fallback = state.TransportFallback{PollReason: w.pollReason}
	}
	if w.cfg.Node.Cached().TransportFallback != fallback {
		w.cfg.Node.UpdateCached(func(c *state.CachedState) { c.TransportFallback = fallback })
	}
}
