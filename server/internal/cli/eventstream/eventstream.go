// Package eventstream reads fleet events across reconnects, without gaps or
// duplicates.
package eventstream

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

const (
	// overlap is how much history a new connection rereads, because an event
	// can become visible after later ones. See [api.ListEvents].
	overlap = 10 * time.Second
	// idleTimeout is how long a stream may go without an event or a keepalive.
	idleTimeout = 5 * api.Keepalive / 2
)

// Stream is a position in the event log.
type Stream struct {
	client *client.Client
	req    api.ListEventsRequest // req.After lags behind the newest event by overlap
	recent []api.Event           // delivered events within the overlap, in order of arrival
	seen   map[string]bool       // IDs in recent
}

// New returns a stream of the events that match req's filters. It starts after
// known, the consecutive events that the caller already has, oldest first. If
// there are none, it starts after req.After, or else with the oldest event.
func New(c *client.Client, req api.ListEventsRequest, known []api.Event) *Stream {
	req.Follow, req.NewestFirst = true, false
	if req.Since.IsZero() {
		req.Since = time.Unix(0, 0).UTC() // by default, the server sends only new events
	}
	s := &Stream{client: c, req: req, seen: map[string]bool{}}
	if len(known) > 0 {
		s.req.After = known[0].ID
	}
	for _, e := range known {
		s.advance(e)
	}
	return s
}

// advance records e and reports whether it is new.
func (s *Stream) advance(e api.Event) bool {
	if e.ID <= s.req.After || s.seen[e.ID] {
		return false
	}
	s.recent, s.seen[e.ID] = append(s.recent, e), true
	for e.At.Sub(s.recent[0].At) > overlap {
		s.req.After = max(s.req.After, s.recent[0].ID)
		delete(s.seen, s.recent[0].ID)
		s.recent = s.recent[1:]
	}
	return true
}

// Read connects, calls connected, and passes each new event and its JSON to
// yield. It returns nil once yield returns false. Otherwise, it returns an error
// when the connection fails or ends, and can be called again to resume.
func (s *Stream) Read(ctx context.Context, connected func(), yield func(api.Event, json.RawMessage) bool) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idle := time.AfterFunc(idleTimeout, func() { cancel(fmt.Errorf("no data for %s", idleTimeout)) })
	defer idle.Stop()
	endpoint := api.RawEndpoint{Method: api.ListEvents.Method, Path: api.ListEvents.Path}
	body, err := client.Stream(ctx, s.client, endpoint, s.req, "application/x-ndjson")
	if err != nil {
		return err
	}
	defer body.Close()
	connected()
	for in := bufio.NewReader(body); ; idle.Reset(idleTimeout) {
		line, err := in.ReadBytes('\n')
		if err != nil {
			return fmt.Errorf("event stream interrupted: %w", err)
		}
		idle.Stop() // yield may block, for example on a pager
		if line = bytes.TrimSpace(line); len(line) == 0 {
			continue
		}
		var e api.Event
		if err := json.Unmarshal(line, &e); err != nil {
			return fmt.Errorf("decode event: %w", err)
		}
		if s.advance(e) && !yield(e, line) {
			return nil
		}
	}
}
