package serverclient

import (
	"context"
	"fmt"
	"io"
	"mime"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/r3labs/sse/v2"
	"gopkg.in/cenkalti/backoff.v1"

	"github.com/beckon-fleet/beckon/api/client"
)

const maxEventBytes = 16 << 10

// Listener reads server-sent events. It works around defects in r3labs/sse by
// using a new client, with reconnection disabled, for each stream.
type Listener struct {
	URL         string
	Transport   http.RoundTripper
	OpenTimeout time.Duration // until the first byte; some proxies buffer even the headers
	IdleTimeout time.Duration // maximum silence on an open stream
}

// Listen opens the stream once, calls onEvent for each event, and returns a
// non-nil error when the stream ends. opened reports whether the response was
// an event stream. The last event of an interrupted stream may be truncated.
// Retrying is up to the caller.
func (l *Listener) Listen(ctx context.Context, onEvent func(event string, data []byte)) (opened bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w := &watchdog{RoundTripper: l.Transport, openTimeout: l.OpenTimeout, idleTimeout: l.IdleTimeout}
	c := sse.NewClient(l.URL, sse.ClientMaxBufferSize(maxEventBytes))
	c.ReconnectStrategy = &backoff.StopBackOff{}
	c.Connection = &http.Client{
		Transport:     w,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	c.ResponseValidator = func(_ *sse.Client, resp *http.Response) error {
		if opened = isStream(resp); opened {
			return nil
		}
		return responseError(resp)
	}
	err = c.SubscribeRawWithContext(ctx, func(e *sse.Event) {
		if len(e.Data) > 0 {
			w.validated.Store(true)
			onEvent(string(e.Event), e.Data)
		}
	})
	if err == nil {
		err = io.EOF
	}
	return opened, err
}

// isStream reports whether resp is an event stream in an encoding that the
// transport could decode.
func isStream(resp *http.Response) bool {
	mediaType, _, err := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	return err == nil && resp.StatusCode == http.StatusOK &&
		mediaType == "text/event-stream" && resp.Header.Get("Content-Encoding") == ""
}

func responseError(resp *http.Response) error {
	defer resp.Body.Close()                                 // r3labs/sse does not close it
	body, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10)) // a partial body is enough for the error
	return client.ResponseError(resp, body)
}

// watchdog cancels a request that is silent for too long. Its timer starts
// before the response arrives, to catch a proxy that accepts the request and
// never responds. Incoming bytes reset the idle timer only after the caller has
// recognized the response and set validated, so that an endless invalid response
// still times out.
type watchdog struct {
	http.RoundTripper
	openTimeout, idleTimeout time.Duration
	validated                atomic.Bool
}

func (w *watchdog) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	timer := time.AfterFunc(w.openTimeout, func() {
		cancel(fmt.Errorf("no data received within %v: a proxy may be buffering the stream", w.openTimeout))
	})
	resp, err := w.RoundTripper.RoundTrip(r.Clone(ctx))
	if err != nil {
		timer.Stop()
		defer cancel(nil)
		return nil, causeOr(ctx, err)
	}
	resp.Body = &watchedBody{ReadCloser: resp.Body, watchdog: w, openTimer: timer, ctx: ctx, cancel: cancel}
	return resp, nil
}

// causeOr returns the cause of ctx's cancellation, or err if it was not
// canceled.
func causeOr(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

type watchedBody struct {
	io.ReadCloser
	watchdog  *watchdog
	openTimer *time.Timer
	idleTimer *time.Timer // nil before the first byte
	ctx       context.Context
	cancel    context.CancelCauseFunc
}

func (b *watchedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	switch {
	case n == 0:
	case b.idleTimer == nil:
		b.openTimer.Stop()
		b.idleTimer = time.AfterFunc(b.watchdog.idleTimeout, func() {
			b.cancel(fmt.Errorf("the stream was silent for %v", b.watchdog.idleTimeout))
		})
	case b.watchdog.validated.Load():
		b.idleTimer.Reset(b.watchdog.idleTimeout)
	}
	if err != nil && err != io.EOF {
		err = causeOr(b.ctx, err)
	}
	return n, err
}

func (b *watchedBody) Close() error {
	b.openTimer.Stop()
	if b.idleTimer != nil {
		b.idleTimer.Stop()
	}
	b.cancel(nil)
	return b.ReadCloser.Close()
}
