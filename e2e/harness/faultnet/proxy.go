package faultnet

import (
	"compress/gzip"
	"io"
	"net/http"
)

// What proxies that open TLS do to every call.

// BufferResponse passes an answer on when all of it has come, as who looks for viruses does.
var BufferResponse = RewriteBody(func(body []byte) []byte { return body })

// DelayLastChunk passes each piece of an answer on when the next one has come.
func DelayLastChunk(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
	out := &delayWriter{dst: flushWriter{w}}
	relay(r, next, func(resp *http.Response) { copyHeader(w, resp) }, out)
	out.dst.Write(out.pending) // a client that has gone needs none
}

type delayWriter struct {
	dst     flushWriter
	pending []byte
}

func (l *delayWriter) Write(p []byte) (int, error) {
	_, err := l.dst.Write(l.pending)
	l.pending = append(l.pending[:0], p...)
	return len(p), err
}

// ForceGzip packs every answer, whether the client can read that or not.
func ForceGzip(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
	zw := gzip.NewWriter(flushWriter{w})
	relay(r, next, func(resp *http.Response) {
		resp.Header.Del("Content-Length")
		resp.Header.Set("Content-Encoding", "gzip")
		copyHeader(w, resp)
	}, gzipFlushWriter{zw})
	zw.Close() // as above
}

type gzipFlushWriter struct{ *gzip.Writer }

func (p gzipFlushWriter) Write(b []byte) (int, error) {
	n, err := p.Writer.Write(b)
	if err == nil {
		err = p.Flush()
	}
	return n, err
}

// StripAcceptEncoding has nobody ask for an answer that is packed.
func StripAcceptEncoding(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
	r.Header.Del("Accept-Encoding")
	relay(r, next, func(resp *http.Response) { copyHeader(w, resp) }, flushWriter{w})
}

// MaskErrors has a page of its own for whatever fails, and calls that a success.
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

// LimitRequestSize hangs up on requests with more than most bytes.
func LimitRequestSize(maxBytes int64) Handler {
	return func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
		if r.ContentLength > maxBytes {
			panic(http.ErrAbortHandler)
		}
		relay(r, next, func(resp *http.Response) { copyHeader(w, resp) }, flushWriter{w})
	}
}
