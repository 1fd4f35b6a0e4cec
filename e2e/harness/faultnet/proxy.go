package faultnet

import (
	"compress/gzip"
	"io"
	"net/http"
)

// The handlers in this file imitate TLS-intercepting proxies.

// BufferResponse forwards a response only once it is complete, like a virus
// scanner.
var BufferResponse = RewriteBody(func(body []byte) []byte { return body })

// DelayLastChunk forwards each chunk of a response only when the next arrives.
func DelayLastChunk(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
	out := &delayWriter{dst: flushWriter{w}}
	relay(r, next, func(resp *http.Response) { copyHeader(w, resp) }, out)
	out.dst.Write(out.pending) // fails only if the client disconnected
}

type delayWriter struct {
	dst     flushWriter
	pending []byte
}

func (w *delayWriter) Write(p []byte) (int, error) {
	_, err := w.dst.Write(w.pending)
	w.pending = append(w.pending[:0], p...)
	return len(p), err
}

// ForceGzip compresses every response regardless of Accept-Encoding.
func ForceGzip(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
	zw := gzip.NewWriter(flushWriter{w})
	relay(r, next, func(resp *http.Response) {
		resp.Header.Del("Content-Length")
		resp.Header.Set("Content-Encoding", "gzip")
		copyHeader(w, resp)
	}, gzipFlushWriter{zw})
	zw.Close() // fails only if the client disconnected
}

type gzipFlushWriter struct{ *gzip.Writer }

func (w gzipFlushWriter) Write(b []byte) (int, error) {
	n, err := w.Writer.Write(b)
	if err == nil {
		err = w.Flush()
	}
	return n, err
}

// StripAcceptEncoding removes the Accept-Encoding request header.
func StripAcceptEncoding(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
	r.Header.Del("Accept-Encoding")
	relay(r, next, func(resp *http.Response) { copyHeader(w, resp) }, flushWriter{w})
}

// MaskErrors replaces connection errors and 5xx responses with an HTML page
// that has status 200.
func MaskErrors(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
	resp, err := next.RoundTrip(r)
	if err != nil || resp.StatusCode >= 500 {
		if err == nil {
			resp.Body.Close()
		}
		Respond(http.StatusOK, "text/html", "<h1>Sorry, this site has a problem.</h1>")(w, r, next)
		return
	}
	defer resp.Body.Close()
	copyHeader(w, resp)
	if _, err := io.Copy(flushWriter{w}, resp.Body); err != nil {
		panic(http.ErrAbortHandler)
	}
}

// LimitRequestSize closes the connection if the request body exceeds maxBytes.
func LimitRequestSize(maxBytes int64) Handler {
	return func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
		if r.ContentLength > maxBytes {
			panic(http.ErrAbortHandler)
		}
		relay(r, next, func(resp *http.Response) { copyHeader(w, resp) }, flushWriter{w})
	}
}
