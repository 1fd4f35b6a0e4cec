package faultnet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"
)

// BadResponse is a response that an intermediary might send but a Beckon server
// never does.
type BadResponse struct {
	Name       string
	Handler    Handler
	WantLog    []string      // substrings that the agent must log
	RetryAfter time.Duration // value of the Retry-After header, if any
}

// BadResponses lists the responses that the agent must tolerate on every
// endpoint.
var BadResponses = []BadResponse{
	{
		Name:    "HTML page",
		Handler: Respond(200, "text/html", "<html><h1>It works!</h1></html>"),
		WantLog: []string{"status 200", "text/html", "It works!"},
	},
	{
		Name:    "login page",
		Handler: Respond(200, "text/html; charset=utf-8", "<!DOCTYPE html>\n<form action=/login>\n  Please sign in"),
		WantLog: []string{"status 200", "text/html", "<form action=/login> Please sign in"},
	},
	{
		Name: "redirect", Handler: Respond(302, "text/html", "moved", "Location", "https://portal.example/login"),
		WantLog: []string{"status 302", "text/html", "https://portal.example/login"},
	},
	{
		Name:    "truncated JSON",
		Handler: Respond(200, "application/json", `{"status": "ok", "commands": [`),
		WantLog: []string{"status 200", "application/json", `commands`},
	},
	{Name: "no content", Handler: Respond(204, "", ""), WantLog: []string{"status 204", "no content type"}},
	{
		Name: "proxy authentication",
		Handler: Respond(407, "text/html", "<title>Proxy Authentication Required</title>",
			"Proxy-Authenticate", `Basic realm="proxy"`),
		WantLog: []string{"status 407", "text/html", "Proxy Authentication Required"},
	},
	{
		Name:    "forbidden",
		Handler: Respond(403, "text/html", "<title>Blocked by policy</title>"),
		WantLog: []string{"status 403", "text/html", "Blocked by policy"},
	},
	{
		Name:    "bad gateway",
		Handler: Respond(502, "text/html", "<h1>502 Bad Gateway</h1>"),
		WantLog: []string{"status 502", "text/html", "502 Bad Gateway"},
	},
	{
		Name: "overloaded", Handler: Respond(503, "text/html", "<h1>Try later</h1>", "Retry-After", "120"),
		WantLog: []string{"status 503", "text/html", "Try later"}, RetryAfter: 2 * time.Minute,
	},
	{
		Name:    "wrong content type",
		Handler: Respond(200, "text/plain", `{"status": "active", "state": "acked"}`),
		WantLog: []string{"status 200", "text/plain", "acked"},
	},
	{Name: "infinite body", Handler: infiniteBody, WantLog: []string{"status 200", "application/json", "xxxxxxxxxx"}},
	{Name: "empty", Handler: Respond(200, "application/json", ""), WantLog: []string{"status 200", "application/json"}},
}

// Respond sends a fixed response. header holds alternating names and values.
func Respond(status int, contentType, body string, header ...string) Handler {
	return func(w http.ResponseWriter, _ *http.Request, _ http.RoundTripper) {
		for i := 0; i < len(header); i += 2 {
			w.Header().Set(header[i], header[i+1])
		}
		if contentType != "" {
			w.Header().Set("Content-Type", contentType)
		}
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

func infiniteBody(w http.ResponseWriter, r *http.Request, _ http.RoundTripper) {
	w.Header().Set("Content-Type", "application/json")
	io.WriteString(w, `{"status": "`)
	for chunk := strings.Repeat("x", 32<<10); r.Context().Err() == nil; {
		if _, err := io.WriteString(w, chunk); err != nil {
			return
		}
	}
}

// Abort closes the connection without responding.
func Abort(http.ResponseWriter, *http.Request, http.RoundTripper) { panic(http.ErrAbortHandler) }

// Hang never responds.
func Hang(_ http.ResponseWriter, r *http.Request, _ http.RoundTripper) { <-r.Context().Done() }

// WithholdResponse forwards the request and discards the response. This is how
// a buffering proxy appears to the client of an event stream.
func WithholdResponse(_ http.ResponseWriter, r *http.Request, next http.RoundTripper) {
	relay(r, next, func(*http.Response) {}, io.Discard)
}

// WithholdBody forwards the response headers and discards the body.
func WithholdBody(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
	relay(r, next, func(resp *http.Response) { copyHeader(w, resp) }, io.Discard)
}

// AbortAfter forwards the request and closes the connection if the response is
// not complete within timeout.
func AbortAfter(timeout time.Duration) Handler {
	return func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
		ctx, cancel := context.WithTimeout(r.Context(), timeout)
		defer cancel()
		relay(r.WithContext(ctx), next, func(resp *http.Response) { copyHeader(w, resp) }, flushWriter{w})
	}
}

// AbortAfterFirstWrite closes the connection after the first chunk of the
// response body.
func AbortAfterFirstWrite(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
	relay(r, next, func(resp *http.Response) { copyHeader(w, resp) }, singleWriteWriter{flushWriter{w}})
}

// copyHeader sends resp's status and headers to w.
func copyHeader(w http.ResponseWriter, resp *http.Response) {
	for name, values := range resp.Header {
		w.Header()[name] = values
	}
	w.WriteHeader(resp.StatusCode)
	http.NewResponseController(w).Flush()
}

// relay sends r to next, calls onHeader with the response and copies its body
// to out. It aborts the handler on any error.
func relay(r *http.Request, next http.RoundTripper, onHeader func(*http.Response), out io.Writer) {
	resp, err := next.RoundTrip(r)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	defer resp.Body.Close()
	onHeader(resp)
	if _, err := io.Copy(out, resp.Body); err != nil {
		panic(http.ErrAbortHandler)
	}
}

// flushWriter flushes after every write.
type flushWriter struct{ w http.ResponseWriter }

func (f flushWriter) Write(p []byte) (int, error) {
	n, err := f.w.Write(p)
	if err == nil {
		err = http.NewResponseController(f.w).Flush()
	}
	return n, err
}

var errAborted = errors.New("aborted")

// singleWriteWriter returns errAborted after a successful write.
type singleWriteWriter struct{ flushWriter }

func (w singleWriteWriter) Write(p []byte) (int, error) {
	// How many stream events share a write depends on scheduling, so forward only one.
	p = bytes.SplitAfterN(p, []byte("\n\n"), 2)[0]
	n, err := w.flushWriter.Write(p)
	if err == nil {
		err = errAborted
	}
	return n, err
}
