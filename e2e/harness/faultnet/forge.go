package faultnet

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"sync"

	"github.com/beckon-fleet/beckon/api"
)

// ForgeError is what the server would say with a code, said by somebody else.
func ForgeError(c api.Code) Handler {
	body := fmt.Sprintf(`{"type": "/problems/%s", "title": "forged", "status": %d, "detail": "forged", "code": %q, "action": %q}`, c, c.Status(), c, c.Action())
	return Respond(c.Status(), "application/problem+json", body, api.HeaderProtocolMin, "1", api.HeaderProtocolMax, "1", "Retry-After", "300")
}

// RewriteBody is the server's answer with another body.
func RewriteBody(rewrite func(body []byte) []byte) Handler {
	return func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
		resp := fetch(r, next)
		resp.writeTo(w, rewrite(resp.body))
	}
}

// ReplayFirst asks the server each time, and gives its first answer to all.
func ReplayFirst() Handler {
	var once sync.Once
	var first bufferedResponse
	return func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
		resp := fetch(r, next)
		once.Do(func() { first = resp })
		first.writeTo(w, first.body)
	}
}

// bufferedResponse is an answer that was read to its end.
type bufferedResponse struct {
	*http.Response
	body []byte
}

func fetch(r *http.Request, next http.RoundTripper) bufferedResponse {
	var resp bufferedResponse
	body := new(bytes.Buffer)
	relay(r, next, func(head *http.Response) { resp.Response = head }, body)
	resp.body = body.Bytes()
	return resp
}

func (a bufferedResponse) writeTo(w http.ResponseWriter, body []byte) {
	for name, values := range a.Header {
		w.Header()[name] = values
	}
	w.Header().Del("Content-Length")
	w.WriteHeader(a.StatusCode)
	io.Copy(w, bytes.NewReader(body)) // a client that has gone needs none
}
