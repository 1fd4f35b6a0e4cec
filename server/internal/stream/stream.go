// Package stream writes long-lived streaming HTTP responses.
package stream

import (
	"io"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// writeTimeout limits how long one write may block on a stalled client.
const writeTimeout = 10 * time.Second

// Writer writes a streaming response. Each write has its own deadline, so a
// stalled client is disconnected while an idle stream stays open.
type Writer struct {
	w          http.ResponseWriter
	controller *http.ResponseController
	lastWrite  time.Time
}

// Start begins a 200 response of the given content type.
func Start(w http.ResponseWriter, contentType string) *Writer {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("X-Accel-Buffering", "no")
	w.WriteHeader(http.StatusOK)
	return &Writer{w, http.NewResponseController(w), time.Now()}
}

// Write writes p, which may stay buffered until the next flush.
func (s *Writer) Write(p []byte) (int, error) {
	if err := s.controller.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return 0, err
	}
	s.lastWrite = time.Now()
	return s.w.Write(p)
}

// FlushWithKeepalive flushes buffered data. If the stream has been idle for
// [api.Keepalive], it first writes keepalive so that proxies do not time out.
func (s *Writer) FlushWithKeepalive(keepalive string) error {
	if time.Since(s.lastWrite) >= api.Keepalive && keepalive != "" {
		if _, err := io.WriteString(s, keepalive); err != nil {
			return err
		}
	}
	return s.Flush()
}

// Flush sends buffered data to the client.
func (s *Writer) Flush() error {
	if err := s.controller.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	if err := s.controller.Flush(); err != nil {
		return err
	}
	return s.controller.SetWriteDeadline(time.Time{})
}
