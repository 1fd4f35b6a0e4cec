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
func RewriteBody(change func(body []byte) []byte) Handler {
	return func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
		said := listen(r, next)
		said.give(w, change(said.body))
	}
}

// ReplayFirst asks the server each time, and gives its first answer to all.
func ReplayFirst() Handler {
	var once sync.Once
	var first heard
	return func(w http.ResponseWriter, r *http.Request, next http.RoundTripper) {
		said := listen(r, next)
		once.Do(func() { first = said })
		first.give(w, first.body)
	}
}

// heard is an answer that was read to its end.
type heard struct {
	*http.Response
	body []byte
}

func listen(r *http.Request, next http.RoundTripper) heard {
	var answer heard
	body := new(bytes.Buffer)
	relay(r, next, func(head *http.Response) { answer.Response = head }, body)
	answer.body = body.Bytes()
	return answer
}

func (a heard) give(w http.ResponseWriter, body []byte) {
	for name, values := range a.Header {
		w.Header()[name] = values
	}
	w.Header().Del("Content-Length")
	w.WriteHeader(a.StatusCode)
	io.Copy(w, bytes.NewReader(body)) // a client that has gone needs none
}
