// Package stream writes answers that go on for as long as their reader stays.
package stream

import (
	"io"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// writeTimeout is how long one write may take to a reader who does not read.
const writeTimeout = 10 * time.Second

// Writer gives each write its own deadline, so that a reader who does not read
// holds nothing for long, and a quiet stream lives on.
type Writer struct {
	w       http.ResponseWriter
	control *http.ResponseController
	wrote   time.Time
}

// Start answers with 200 and a stream of contentType.
func Start(w http.ResponseWriter, contentType string) *Writer {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("X-Accel-Buffering", "no")
	w.WriteHeader(http.StatusOK)
	return &Writer{w, http.NewResponseController(w), time.Now()}
}

// Write may keep p until a Flush.
func (s *Writer) Write(p []byte) (int, error) {
	if err := s.control.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return 0, err
	}
	s.wrote = time.Now()
	return s.w.Write(p)
}

// FlushWithKeepalive sends what was written; and life after long silence, so that nothing on
// the way takes the stream for dead.
func (s *Writer) FlushWithKeepalive(life string) error {
	if time.Since(s.wrote) >= api.Keepalive && life != "" {
		if _, err := io.WriteString(s, life); err != nil {
			return err
		}
	}
	return s.Flush()
}

// Flush sends what was written.
func (s *Writer) Flush() error {
	if err := s.control.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	if err := s.control.Flush(); err != nil {
		return err
	}
	return s.control.SetWriteDeadline(time.Time{})
}
