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
	// patience is how long a node may be silent that is online: longer than its
	// agent takes when it learns of a lease by the next heartbeat only.
	patience = 20 * time.Second
	// around is the time between looks for nodes that are silent or new.
	around = 2 * time.Second
	// calm is the same for a node that has told all of the past: there may be
	// thousands.
	calm = 15 * time.Second
	// mostReaders bounds what all of them hold.
	mostReaders = 200
)

// reader is one call of an operator.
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

// Read is api.GetAppLogs. An error comes before the answer has begun.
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
		r.notes = append(r.notes, api.AppLogLine{Note: r.app.Name + " is deployed nowhere"})
	}
	if err := r.run(q.Context(), stream.Start(w, r.form.contentType)); err != nil {
		s.log.Debug("log not read to its end", "app", r.app.Name, "err", err) // too late to say so
	}
	return nil
}

// enter counts a reader in.
func (s *Service) enter() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.readers >= mostReaders {
		return api.Errorf(api.Unavailable, "%d readers of logs are connected already", s.readers)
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

// open has the nodes asked on which the app may be and that were not asked yet.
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

// ask begins to listen, and only then looks at the past: so nothing is missed in
// between.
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

// following is the one lease by which an app is followed on a node.
func (s *Service) following(node, app string) *lease {
	for _, l := range s.leases {
		if l.Follow && l.node == node && l.AppID == app {
			return l
		}
	}
	now := s.clock().UTC()
	return s.add(node, api.LogLease{AppID: app, Follow: true, Since: &now})
}

// close leaves the leases. One by which an app is followed outlives its last
// reader a little: who lost the connection comes back.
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

// write writes what there is. It is over when no node has more of the past, and
// nobody waits for what comes.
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

// chase says of nodes that send nothing why that is. For what they wrote before
// nobody waits who does not follow.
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
			return // the next look may say more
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

// absence is why a node sends nothing, "" for no reason. overdue says that it
// should have.
func absence(n api.Node, overdue bool) string {
	switch {
	case n.Status != api.StatusActive:
		return fmt.Sprintf("%s is %s: nothing more comes from it", n.Name, n.Status)
	case n.Presence == api.Offline:
		return fmt.Sprintf("%s is offline since %s", n.Name, n.LastSeenAt.UTC().Format("2006-01-02 15:04:05 UTC"))
	case overdue && n.Presence == api.Online:
		return fmt.Sprintf("%s is online, but has not sent its lines within %s", n.Name, patience)
	case overdue:
		return n.Name + " has not called yet"
	}
	return ""
}
