package serverclient

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
)

// errResend means that net/http tried to send a request a second time.
var errResend = fmt.Errorf("%w before a response arrived", errConnectionCut)

// noResendTransport sends each request at most once.
//
// When a reused connection fails, http.Transport silently sends the request again
// on another one. The server would reject a repeated signature as a replay, so
// this transport returns errResend instead and lets the caller sign again.
type noResendTransport struct {
	transport *http.Transport
}

// sentKey is the context key of an *atomic.Bool that is set once the request's
// headers have been written.
type sentKey struct{}

// newNoResendTransport takes ownership of t, whose Proxy field must be set.
func newNoResendTransport(t *http.Transport) noResendTransport {
	// net/http has no option to disable retries, but it calls Proxy before every
	// HTTP/1.1 attempt.
	proxy := t.Proxy
	t.Proxy = func(r *http.Request) (*url.URL, error) {
		if r.Context().Value(sentKey{}).(*atomic.Bool).Load() {
			return nil, errResend
		}
		return proxy(r)
	}
	return noResendTransport{t}
}

// RoundTrip sends r. The caller must eventually cancel r's context.
func (t noResendTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	var sent atomic.Bool
	ctx, cancel := context.WithCancelCause(context.WithValue(r.Context(), sentKey{}, &sent))
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		WroteHeaders: func() { sent.Store(true) },
		// HTTP/2 retries bypass Proxy, but check the context before writing headers.
		GotConn: func(httptrace.GotConnInfo) {
			if sent.Load() {
				cancel(errResend)
			}
		},
	})
	resp, err := t.transport.RoundTrip(r.WithContext(ctx))
	if err != nil && errors.Is(context.Cause(ctx), errResend) {
		err = errResend
	}
	return resp, err
}
