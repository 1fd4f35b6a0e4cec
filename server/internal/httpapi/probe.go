package httpapi

import (
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/rest"
	"github.com/beckon-fleet/beckon/server/internal/stream"
)

// serveProbeStream implements [api.ProbeStream]. It imitates the event stream for network
// diagnostics, without replacing the node's real stream.
func (s *Server) serveProbeStream(w http.ResponseWriter, r *http.Request) error {
	var req api.ProbeRequest
	if err := errors.Join(rest.DecodeParams(r, &req), req.Validate()); err != nil {
		return err
	}
	if !s.sleep(r, time.Duration(req.DelayS)*time.Second) {
		return nil
	}
	out := stream.Start(w, api.ProbeStream.ContentType)
	for _, event := range []string{api.StreamOpening, api.StreamOpen} {
		if _, err := io.WriteString(out, "event: "+event+"\ndata: {}\n\n"); err != nil {
			return nil // client disconnected
		}
		if out.Flush() != nil {
			return nil
		}
	}
	for end := time.Now().Add(time.Duration(req.DurationS) * time.Second); time.Now().Before(end); {
		if !s.sleep(r, min(api.Keepalive, time.Until(end))) || out.FlushWithKeepalive(": keepalive\n\n") != nil {
			return nil
		}
	}
	io.WriteString(out, "event: "+api.StreamReconnect+"\ndata: {}\n\n")
	out.Flush() // fails only if the client disconnected
	return nil
}

// sleep waits for d. It returns false early if the client disconnects or the
// server shuts down.
func (s *Server) sleep(r *http.Request, d time.Duration) bool {
	select {
	case <-r.Context().Done():
		return false
	case <-s.cfg.Stopping:
		return false
	case <-time.After(d):
		return true
	}
}
