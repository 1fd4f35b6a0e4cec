package faultnet

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"sync"

	"github.com/beckon-fleet/beckon/api"
)

// ForgeError responds with a well-formed but unsigned API error.
func ForgeError(c api.Code) Handler {
	body := fmt.Sprintf(
		`{"type": "/problems/%s", "title": "forged", "status": %d, "detail": "forged", "code": %q, "action": %q}`,
		c, c.Status(), c, c.Action())
	return Respond(c.Status(), "application/problem+json", body,
		api.HeaderProtocolMin, "1", api.HeaderProtocolMax, "1", "Retry-After", "300")
}

// RewriteBody forwards the request and rewrites the response body.
func RewriteBody(rewrite func(body []byte) []byte) Handler {
	return func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
		resp := forwardAndBuffer(r, next)
		resp.writeTo(w, rewrite(resp.body))
	}
}

// ReplayFirst forwards every request but always returns the first response.
func ReplayFirst() Handler {
	var once sync.Once
	var first bufferedResponse
	return func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
		resp := forwardAndBuffer(r, next)
		once.Do(func() { first = resp })
		first.writeTo(w, first.body)
	}
}

// bufferedResponse is a response whose body has been read.
type bufferedResponse struct {
	*http.Response
	body []byte
}

func forwardAndBuffer(r *http.Request, next http.RoundTripper) bufferedResponse {
	var resp bufferedResponse
	body := new(bytes.Buffer)
	relay(r, next, func(head *http.Response) { resp.Response = head }, body)
	resp.body = body.Bytes()
	return resp
}

func (b bufferedResponse) writeTo(w http.ResponseWriter, body []byte) {
	for name, values := range b.Header {
		w.Header()[name] = values
	}
	w.Header().Del("Content-Length")
	w.WriteHeader(b.StatusCode)
	io.Copy(w, bytes.NewReader(body)) // fails only if the client disconnected
}
