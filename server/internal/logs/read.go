package logs

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/app"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/stream"
)

const (
	// nodeTimeout is how long to wait for history from an online node. It
	// allows for an agent that only discovers the lease at its next heartbeat.
	patience = 20 * time.Second
	// checkInterval is how often a reader checks for new or unresponsive nodes.
	around = 2 * time.Second
	// followCheckInterval is how often it checks a node that has sent its
	// history. It is longer because there may be thousands.
	calm = 15 * time.Second
	// maxReaders limits concurrent readers, and with them total buffer memory.
	mostReaders = 200
)

// reader is the state of one operator's log request.
type reader struct {
	*Service
	req   api.AppLogsRequest
	began time.Time // by the server's clock
	app   api.App
	parts []*part // one for each node
	notes []api.AppLogLine
	news  chan struct{}
	form  form
}

// Read handles [api.GetAppLogs], streaming text, NDJSON or server-sent events
// according to the Accept header. It returns an error only before the response
// has started: [api.NotFound] for an unknown app or node, [api.NodeInactive],
// or [api.Unavailable] if there are too many readers.
func (s *Service) Read(w http.ResponseWriter, q *http.Request, req api.AppLogsRequest) error {
	r := &reader{Service: s, req: req, began: s.clock().UTC(), news: make(chan struct{}, 1), form: formOf(q.Header.Get("Accept"))}
	if err := s.enter(); err != nil {
		return err
	}
	defer r.close()
	if err := r.open(q.Context()); err != nil {
		return err
	}
	if len(r.parts) == 0 {
		r.notes = append(r.notes, api.AppLogLine{Note: r.app.Name + " is not deployed on any node"})
	}
	if err := r.run(q.Context(), stream.Start(w, r.form.contentType)); err != nil {
		s.log.Debug("log stream ended early", "app", r.app.Name, "err", err) // headers are already sent
	}
	return nil
}

// addReader reserves a reader slot.
func (s *Service) enter() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.readers >= mostReaders {
		return api.Errorf(api.Unavailable, "too many log readers (%d connected)", s.readers)
	}
	s.readers++
	return nil
}

func (r *reader) run(ctx context.Context, out *stream.Writer) error {
	tick := time.NewTicker(around)
	defer tick.Stop()
	for {
		r.chase(ctx)
		for waiting := true; waiting; {
			over, err := r.write(out)
			if err != nil || over {
				return errors.Join(err, out.Flush())
			}
			if err := out.FlushWithKeepalive(r.form.life); err != nil {
				return err
			}
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-r.stopping:
				return nil
			case <-r.news:
			case <-tick.C:
				waiting = false
			}
		}
		if !r.req.Follow {
			continue
		}
		if err := r.open(ctx); errors.Is(err, api.NotFound) {
			r.notes = append(r.notes, api.AppLogLine{Note: r.req.App + " was removed"})
			_, err := r.write(out)
			return errors.Join(err, out.Flush())
		}
	}
}

// subscribeAll subscribes to any of the app's nodes that have no subscription
// yet.
func (r *reader) open(ctx context.Context) error {
	nodes, err := r.places(ctx)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if !slices.ContainsFunc(r.parts, func(p *part) bool { return p.node.ID == n.ID }) {
			if err := r.ask(n); err != nil {
				return err
			}
			r.hub.Nudge(n.ID)
		}
	}
	return nil
}

func (r *reader) places(ctx context.Context) (nodes []node.Row, err error) {
	err = r.store.View(ctx, func(tx *store.Tx) error {
		if r.app, nodes, err = app.LogSources(tx, r.req.App); err != nil || r.req.Node == "" {
			return err
		}
		n, err := node.Find(tx, r.req.Node)
		if err == nil && n.Status != api.StatusActive {
			err = api.Errorf(api.NodeInactive, "node %s is %s", n.Name, n.Status)
		}
		nodes = []node.Row{n}
		return err
	})
	return nodes, err
}

// subscribe requests a node's logs. It starts following before it requests
// history, so that no line falls between the two.
func (r *reader) ask(n node.Row) error {
	past := api.LogLease{AppID: r.app.ID}
	var err error
	if past.Tail, err = r.req.TailLines(); err != nil {
		return err
	}
	if past.After, err = r.req.Positions(); err != nil {
		return err
	}
	if since := r.req.Since; !since.IsZero() {
		past.Since = &since
	}
	p := &part{node: n, began: r.began, news: r.news, taken: make(chan struct{}, 1)}
	r.parts = append(r.parts, p)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.req.Follow {
		p.follow = r.following(n.ID, r.app.ID)
		p.follow.parts[p] = true
	}
	r.look(p, past)
	return nil
}

// followLease returns the shared follow lease for an app on a node, creating it
// if necessary.
func (s *Service) following(node, app string) *lease {
	for _, l := range s.leases {
		if l.Follow && l.node == node && l.AppID == app {
			return l
		}
	}
	now := s.clock().UTC()
	return s.add(node, api.LogLease{AppID: app, Follow: true, Since: &now})
}

// close ends the reader's history leases and leaves its follow leases, which
// expire after idleTimeout if unused.
func (r *reader) close() {
	r.mu.Lock()
	r.readers--
	var changed []string
	for _, p := range r.parts {
		if p.past != nil {
			r.end(p.past)
			p.past = nil
			changed = append(changed, p.node.ID)
		}
		if p.follow != nil {
			delete(p.follow.parts, p)
			p.follow.idle = r.clock()
		}
	}
	r.mu.Unlock()
	for _, id := range changed {
		r.hub.Nudge(id)
	}
}

// write sends all buffered lines. It reports done once every node has sent its
// history, unless the reader is following.
func (r *reader) write(out *stream.Writer) (over bool, err error) {
	r.mu.Lock()
	lines := r.notes
	r.notes, over = nil, !r.req.Follow
	for _, p := range r.parts {
		over = over && p.past == nil
		lines = append(lines, p.take()...)
	}
	r.mu.Unlock()
	several := r.req.Node == "" && (r.app.Placement.Node == "" || len(r.parts) > 1)
	for _, l := range lines {
		if err := r.form.put(out, l, several); err != nil {
			return over, err
		}
	}
	return over, nil
}

// checkNodes adds a note for each node that is not sending logs. Unless the
// reader is following, it also stops waiting for that node's history.
func (r *reader) chase(ctx context.Context) {
	for _, p := range r.parts {
		r.mu.Lock()
		due := p.past != nil || time.Since(p.looked) >= calm
		r.mu.Unlock()
		if !due {
			continue
		}
		p.looked = time.Now()
		n, err := r.nodes.Get(ctx, api.NodeRequest{Node: p.node.ID})
		if err != nil {
			return // retry at the next check
		}
		r.mu.Lock()
		gaveUp := false
		if words := absence(n, p.past != nil && time.Since(p.heard) > patience); words != "" {
			p.note(words)
			if gaveUp = p.past != nil && !r.req.Follow; gaveUp {
				r.end(p.past)
				p.past = nil
			}
		}
		r.mu.Unlock()
		if gaveUp {
			r.hub.Nudge(n.ID)
		}
	}
}

// unavailableReason explains why a node is not sending logs, or returns "" if
// nothing is wrong. overdue means that nodeTimeout has elapsed.
func absence(n api.Node, overdue bool) string {
	switch {
	case n.Status != api.StatusActive:
		return fmt.Sprintf("%s is %s and will send no more logs", n.Name, n.Status)
	case n.Presence == api.Offline:
		return fmt.Sprintf("%s has been offline since %s", n.Name, n.LastSeenAt.UTC().Format("2006-01-02 15:04:05 UTC"))
	case overdue && n.Presence == api.Online:
		return fmt.Sprintf("%s is online but sent no logs within %s", n.Name, patience)
	case overdue:
		return n.Name + " has not connected yet"
	}
	return ""
}
