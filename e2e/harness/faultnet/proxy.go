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
	out := &lagging{to: flushing{w}}
	relay(r, next, func(answer *http.Response) { head(w, answer) }, out)
	out.to.Write(out.held) // a client that has gone needs none
}

type lagging struct {
	to   flushing
	held []byte
}

func (l *lagging) Write(p []byte) (int, error) {
	_, err := l.to.Write(l.held)
	l.held = append(l.held[:0], p...)
	return len(p), err
}

// ForceGzip packs every answer, whether the client can read that or not.
func ForceGzip(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
	packed := gzip.NewWriter(flushing{w})
	relay(r, next, func(answer *http.Response) {
		answer.Header.Del("Content-Length")
		answer.Header.Set("Content-Encoding", "gzip")
		head(w, answer)
	}, packing{packed})
	packed.Close() // as above
}

type packing struct{ *gzip.Writer }

func (p packing) Write(b []byte) (int, error) {
	n, err := p.Writer.Write(b)
	if err == nil {
		err = p.Flush()
	}
	return n, err
}

// StripAcceptEncoding has nobody ask for an answer that is packed.
func StripAcceptEncoding(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
	r.Header.Del("Accept-Encoding")
	relay(r, next, func(answer *http.Response) { head(w, answer) }, flushing{w})
}

// MaskErrors has a page of its own for whatever fails, and calls that a success.
func MaskErrors(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
	answer, err := next.RoundTrip(r)
	if err != nil || answer.StatusCode >= 500 {
		if err == nil {
			answer.Body.Close()
		}
		Respond(http.StatusOK, "text/html", "<h1>Sorry, this site has a problem.</h1>")(w, r, next)
		return
	}
	defer answer.Body.Close()
	head(w, answer)
	if _, err := io.Copy(flushing{w}, answer.Body); err != nil {
		panic(http.ErrAbortHandler)
	}
}

// LimitRequestSize hangs up on requests with more than most bytes.
func LimitRequestSize(most int64) Handler {
	return func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
		if r.ContentLength > most {
			panic(http.ErrAbortHandler)
		}
		relay(r, next, func(answer *http.Response) { head(w, answer) }, flushing{w})
	}
}
