package server

import (
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/rest"
	"github.com/beckon-fleet/beckon/server/internal/stream"
)

// probe is api.ProbeStream: a stream like that which wakes nodes, and nobody's.
func (s *Server) probe(w http.ResponseWriter, r *http.Request) error {
	var req api.ProbeRequest
	if err := errors.Join(rest.DecodeParams(r, &req), req.Validate()); err != nil {
		return err
	}
	if !s.pause(r, time.Duration(req.DelayS)*time.Second) {
		return nil
	}
	out := stream.Start(w, api.ProbeStream.ContentType)
	for _, event := range []string{api.StreamOpening, api.StreamOpen} {
		if _, err := io.WriteString(out, "event: "+event+"\ndata: {}\n\n"); err != nil {
			return nil // whoever asked has gone
		}
		if out.Flush() != nil {
			return nil
		}
	}
	for end := time.Now().Add(time.Duration(req.DurationS) * time.Second); time.Now().Before(end); {
		if !s.pause(r, min(api.Keepalive, time.Until(end))) || out.FlushWithKeepalive(": keepalive\n\n") != nil {
			return nil
		}
	}
	io.WriteString(out, "event: "+api.StreamReconnect+"\ndata: {}\n\n")
	out.Flush() // to whoever is still there
	return nil
}

// pause waits, unless the caller goes or the server is to stop.
func (s *Server) pause(r *http.Request, long time.Duration) bool {
	select {
	case <-r.Context().Done():
		return false
	case <-s.stopping:
		return false
	case <-time.After(long):
		return true
	}
}
