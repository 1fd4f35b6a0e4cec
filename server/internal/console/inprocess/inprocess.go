// Package inprocess sends HTTP requests to a handler without using the network.
package inprocess

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"
)

// Transport is an [http.RoundTripper] that calls Handler. Responses are streamed.
// Closing a response body cancels the request and waits for the handler.
type Transport struct {
	Handler    http.Handler
	RemoteAddr string // client address that the handler sees
}

// RoundTrip returns once the handler has written the response header. If the
// handler panics, reading the body fails.
func (t Transport) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancel(req.Context())
	req = req.WithContext(ctx)
	req.RemoteAddr, req.RequestURI = t.RemoteAddr, req.URL.RequestURI()
	if req.Body == nil {
		req.Body = http.NoBody
	}
	reader, writer := io.Pipe()
	w := &responseWriter{header: http.Header{}, body: writer, response: make(chan *http.Response, 1)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer req.Body.Close()
		defer func() {
			if p := recover(); p != nil {
				w.WriteHeader(http.StatusInternalServerError)
				writer.CloseWithError(fmt.Errorf("handler panicked: %v", p))
			}
		}()
		t.Handler.ServeHTTP(w, req)
		w.WriteHeader(http.StatusOK)
		writer.Close()
	}()
	res := <-w.response
	res.Request, res.Body = req, responseBody{reader, cancel, done}
	return res, nil
}

type responseBody struct {
	*io.PipeReader
	cancel context.CancelFunc
	done   <-chan struct{}
}

func (b responseBody) Close() error {
	b.cancel()
	err := b.PipeReader.Close()
	<-b.done
	return err
}

type responseWriter struct {
	header      http.Header
	body        io.Writer
	response    chan *http.Response
	wroteHeader bool
}

func (w *responseWriter) Header() http.Header { return w.header }

func (w *responseWriter) WriteHeader(status int) {
	if !w.wroteHeader {
		w.wroteHeader = true
		w.response <- &http.Response{StatusCode: status, Header: w.header.Clone(), ContentLength: -1}
	}
}

func (w *responseWriter) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	return w.body.Write(p)
}

func (w *responseWriter) Flush() { w.WriteHeader(http.StatusOK) }

// Deadlines protect against stalled network peers, so they do not apply here.

func (*responseWriter) SetReadDeadline(time.Time) error  { return nil }
func (*responseWriter) SetWriteDeadline(time.Time) error { return nil }
