package event

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/admission"
	"github.com/beckon-fleet/beckon/server/internal/stream"
)

// pollInterval is how often a stream checks for new events.
const pollInterval = time.Second

// NDJSON writes the matching events as newline-delimited JSON. If req.Follow is
// set, it then streams new events.
func (s *Service) NDJSON(w http.ResponseWriter, r *http.Request, req api.ListEventsRequest) error {
	encode := func(w io.Writer, e api.Event) error { return json.NewEncoder(w).Encode(e) }
	// The keepalive is an empty line, which NDJSON readers skip.
	return s.serveStream(w, r, req, streamFormat{"application/x-ndjson", req.Follow, encode, "\n"})
}

// SSE streams events as server-sent events until the client disconnects. The
// Last-Event-ID header resumes an earlier stream.
func (s *Service) SSE(w http.ResponseWriter, r *http.Request, req api.ListEventsRequest) error {
	if last := r.Header.Get("Last-Event-ID"); last != "" {
		if !ValidID(last) {
			return api.Errorf(api.Invalid, "Last-Event-ID must be an event ID")
		}
		req.After = last
	}
	encode := func(w io.Writer, e api.Event) error {
		data, err := json.Marshal(e)
		if err != nil {
			return fmt.Errorf("encode event: %w", err)
		}
		_, err = fmt.Fprintf(w, "id: %s\nevent: %s\ndata: %s\n\n", e.ID, e.Kind, data)
		return err
	}
	return s.serveStream(w, r, req, streamFormat{"text/event-stream", true, encode, ": keepalive\n\n"})
}

// streamFormat describes how a stream is encoded.
type streamFormat struct {
	contentType string
	follow      bool // wait for new events
	encode      func(io.Writer, api.Event) error
	keepalive   string // written when the stream is idle
}

// serveStream writes the events that req selects. When following without After
// or Since, it sends only new events.
func (s *Service) serveStream(w http.ResponseWriter, r *http.Request, req api.ListEventsRequest, f streamFormat) error {
	if req.NewestFirst {
		return api.Errorf(api.Invalid, "newest-first order requires application/json; streams are always chronological")
	}
	if f.follow && req.After == "" && req.Since.IsZero() {
		newest, err := s.List(r.Context(), api.ListEventsRequest{PageRequest: api.PageRequest{Limit: 1}, NewestFirst: true})
		if err != nil {
			return err
		}
		if len(newest.Items) > 0 {
			req.After = newest.Items[0].ID
		}
	}
	page, err := s.List(r.Context(), req)
	if err != nil {
		return err
	}
	if err := s.writeEvents(r.Context(), stream.Start(w, f.contentType), req, page, f); err != nil {
		s.log.Debug("event stream ended", "err", err) // the response has started; the client can resume
	}
	return nil
}

// writeEvents writes page and then polls for more. Polling also picks up events
// that other processes wrote.
func (s *Service) writeEvents(
	ctx context.Context, out *stream.Writer, req api.ListEventsRequest, page api.Page[api.Event], f streamFormat,
) (err error) {
	for {
		resume := admission.Pause(ctx)
		for _, e := range page.Items {
			if err := f.encode(out, e); err != nil {
				return err
			}
		}
		if len(page.Items) > 0 {
			req.After = page.Items[len(page.Items)-1].ID
		}
		switch caughtUp := page.Next == ""; {
		case !f.follow && (caughtUp || req.Limit > 0):
			return out.Flush()
		case caughtUp:
			if err := out.FlushWithKeepalive(f.keepalive); err != nil {
				return err
			}
			if !s.waitForPoll(ctx) {
				return nil
			}
		}
		resume()
		if page, err = s.List(ctx, req); err != nil {
			return err
		}
	}
}

// waitForPoll sleeps for one poll interval. It returns false if the stream
// should close.
func (s *Service) waitForPoll(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-s.stopping:
		return false
	case <-time.After(pollInterval):
		return true
	}
}
