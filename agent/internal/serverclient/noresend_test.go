package serverclient

import (
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"golang.org/x/net/http2"
)

// net/http retries a refused HTTP/2 stream without calling Transport.Proxy, the hook
// that noResendTransport uses to block HTTP/1.1 retries. That retry must be blocked too.
func TestRefusedHTTP2StreamIsNotResent(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewUnstartedServer(nil)
	server.EnableHTTP2 = true
	server.Config.TLSNextProto = map[string]func(*http.Server, *tls.Conn, http.Handler){
		"h2": func(_ *http.Server, conn *tls.Conn, _ http.Handler) { refuseFirstStream(conn, &requests) },
	}
	server.StartTLS()
	defer server.Close()
	defer server.CloseClientConnections()

	transport := server.Client().Transport.(*http.Transport)
	transport.Proxy = http.ProxyURL(nil)
	guarded := newNoResendTransport(transport)
	// The second call shares the connection, so its response shows that the
	// server has read everything that the first call sent.
	for _, want := range []error{errResend, nil} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := guarded.RoundTrip(req)
		if err == nil {
			resp.Body.Close()
		}
		if !errors.Is(err, want) {
			t.Errorf("RoundTrip() = %v, want %v", err, want)
		}
	}
	if got := requests.Load(); got != 2 {
		t.Errorf("server received %d requests, want 2", got)
	}
}

// refuseFirstStream serves HTTP/2 on conn. It resets the first request with
// REFUSED_STREAM and responds to the others with status 200.
func refuseFirstStream(conn io.ReadWriter, requests *atomic.Int32) {
	if _, err := io.CopyN(io.Discard, conn, int64(len(http2.ClientPreface))); err != nil {
		return
	}
	const status200 = 0x88 // HPACK encoding of ":status: 200"
	framer := http2.NewFramer(conn, conn)
	for err := framer.WriteSettings(); err == nil; {
		var frame http2.Frame
		frame, err = framer.ReadFrame()
		headers, ok := frame.(*http2.HeadersFrame)
		if !ok {
			continue
		}
		if requests.Add(1) == 1 {
			err = framer.WriteRSTStream(headers.StreamID, http2.ErrCodeRefusedStream)
		} else {
			err = framer.WriteHeaders(http2.HeadersFrameParam{
				StreamID: headers.StreamID, BlockFragment: []byte{status200}, EndHeaders: true, EndStream: true,
			})
		}
	}
}
