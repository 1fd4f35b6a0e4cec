package event

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/stream"
)

// look is the time between looks for new events.
const look = time.Second

// NDJSON writes the events that are there, an object a line, and with follow
// those to come as well.
func (s *Service) NDJSON(w http.ResponseWriter, r *http.Request, req api.ListEventsRequest) error {
	line := func(w io.Writer, e api.Event) error { return json.NewEncoder(w).Encode(e) }
	// Readers of NDJSON skip empty lines.
	return s.follow(w, r, req, form{"application/x-ndjson", req.Follow, line, "\n"})
}

// SSE writes events as a browser's EventSource reads them, and goes on until
// the reader leaves. Last-Event-ID takes up where an earlier stream ended.
func (s *Service) SSE(w http.ResponseWriter, r *http.Request, req api.ListEventsRequest) error {
	if last := r.Header.Get("Last-Event-ID"); last != "" {
		if !ValidID(last) {
			return api.Errorf(api.Invalid, "Last-Event-ID must be an event ID")
		}
		req.After = last
	}
	block := func(w io.Writer, e api.Event) error {
		data, err := json.Marshal(e)
		if err != nil {
			return fmt.Errorf("encode event: %w", err)
		}
		_, err = fmt.Fprintf(w, "id: %s\nevent: %s\ndata: %s\n\n", e.ID, e.Kind, data)
		return err
	}
	return s.follow(w, r, req, form{"text/event-stream", true, block, ": keepalive\n\n"})
}

// form is how events are written.
type form struct {
	contentType string
	on          bool // and those to come
	put         func(io.Writer, api.Event) error
	life        string // written in long silences
}

// follow writes events from where the request begins. What goes on begins now,
// unless it is said where.
func (s *Service) follow(w http.ResponseWriter, r *http.Request, req api.ListEventsRequest, f form) error {
	if req.NewestFirst {
		return api.Errorf(api.Invalid, "newest_first goes with JSON only: a stream is in the order of time")
	}
	if f.on && req.After == "" && req.Since.IsZero() {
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
	if err := s.pump(r.Context(), stream.Start(w, f.contentType), req, page, f); err != nil {
		s.log.Debug("event stream ended", "err", err) // too late to say so: the reader takes it up again
	}
	return nil
}

// pump asks the database again and again: any server may have written.
func (s *Service) pump(ctx context.Context, out *stream.Writer, req api.ListEventsRequest, page api.Page[api.Event], f form) (err error) {
	told := overlap{window: s.store.MaxCommitLag(), known: req.After}
	for {
		for _, e := range page.Items {
			if told.before(e) {
				continue
			}
			if err := f.put(out, e); err != nil {
				return err
			}
		}
		if len(page.Items) > 0 {
			req.After = page.Items[len(page.Items)-1].ID
		}
		switch all := page.Next == ""; {
		case !f.on && (all || req.Limit > 0):
			return out.Flush()
		case all:
			if err := out.FlushWithKeepalive(f.life); err != nil {
				return err
			}
			if !s.rest(ctx) {
				return nil
			}
			told.goBack(&req)
		}
		if page, err = s.List(ctx, req); err != nil {
			return err
		}
	}
}

// overlap has the last moments read again where many write at once: an event
// may become visible behind later ones. The zero window needs none of it.
type overlap struct {
	window time.Duration
	known  string // what the reader had before
	newest time.Time
	told   map[string]time.Time
}

// before reports whether e was told already, and notes it.
func (o *overlap) before(e api.Event) bool {
	if o.window == 0 {
		return false
	}
	if _, again := o.told[e.ID]; again || e.ID <= o.known {
		return true
	}
	if o.told == nil {
		o.told = map[string]time.Time{}
	}
	o.told[e.ID] = e.At
	if e.At.After(o.newest) {
		o.newest = e.At
	}
	return false
}

// goBack has the next look begin where something may yet appear.
func (o *overlap) goBack(req *api.ListEventsRequest) {
	if o.window == 0 || len(o.told) == 0 {
		return
	}
	begin := o.newest.Add(-o.window)
	maps.DeleteFunc(o.told, func(_ string, at time.Time) bool { return at.Before(begin) })
	req.After, req.Since = "", begin
}

// rest waits for the next look; false says that it is over.
func (s *Service) rest(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-s.stopping:
		return false
	case <-time.After(look):
		return true
	}
}
