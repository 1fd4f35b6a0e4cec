package nudge

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// HandshakeTimeout is the time allowed between a stream's "opening" and "open"
// events. After "open", the server sends nothing for [api.StreamQuietPeriod], which
// is longer than this timeout. The handshake therefore times out behind a proxy that
// holds back each event until more data arrives. See PROTOCOL.md, "Event stream".
const HandshakeTimeout = 8 * time.Second

var (
	errBuffered = fmt.Errorf(
		"handshake not completed within %v: a proxy may be buffering the stream", HandshakeTimeout)
	errReconnect = errors.New("received a reconnect event")
)

// listen reads one stream until it ends, and reports whether its handshake completed.
func (w *Watcher) listen(ctx context.Context) (worked bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	http1 := w.http1Reason != ""
	var handshake *time.Timer // stays nil if the server sends no handshake
	established := func() {
		worked, w.pollReason = true, ""
		w.cfg.Client.ForceHTTP1(http1)
		w.setTransport(Stream, w.http1Reason)
	}
	_, err = w.cfg.Client.Listen(ctx, http1, func(event string, data []byte) {
		switch event {
		case api.StreamOpening:
			handshake = time.AfterFunc(HandshakeTimeout, func() { cancel(errBuffered) })
		case api.StreamOpen:
			if handshake != nil && handshake.Stop() {
				established()
			}
		case api.StreamCursors:
			var cursors api.Cursors
			if json.Unmarshal(data, &cursors) != nil {
				return // truncated or corrupted in transit
			}
			if handshake == nil {
				established()
			}
			w.cfg.Router.Route(cursors)
		case api.StreamReconnect:
			cancel(errReconnect)
		case api.StreamReplaced:
			w.nextStreamAt = time.Now().Add(takeoverRetryDelay)
			w.pollReason = "another agent process took over the stream"
		case api.StreamRevoked:
			w.cfg.Heartbeat.Wakeup.Notify() // events can be forged, so confirm with a heartbeat
		}
	})
	if handshake != nil {
		handshake.Stop()
	}
	if cause := context.Cause(ctx); errors.Is(cause, errReconnect) || errors.Is(cause, errBuffered) {
		err = cause
	}
	return worked, err
}
