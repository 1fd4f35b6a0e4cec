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
	// nodeTimeout is how long to wait for history (existing log lines) from an
	// online node. It allows for an agent that only discovers the lease (the
	// request for its logs) at its next heartbeat.
	nodeTimeout = 20 * time.Second
	// checkInterval is how often a reader checks for new or unresponsive nodes.
	checkInterval = 2 * time.Second
	// followCheckInterval is how often a reader checks a node that has sent its
	// history. It is longer because there may be thousands of such nodes.
	followCheckInterval = 15 * time.Second
	// maxReaders limits concurrent readers, which bounds total buffer memory.
	maxReaders = 200
)

// reader is the state of one operator's log request.
type reader struct {
	*Service
	req       api.AppLogsRequest
	startedAt time.Time // by the server's clock
	app       api.App
	subs      []*subscription // one for each node
	notes     []api.AppLogLine
	notify    chan struct{}
	format    format
}

// Read handles [api.GetAppLogs], streaming text, NDJSON or server-sent events
// according to the Accept header. It returns an error only before the response
// has started: [api.NotFound] for an unknown app, service or node,
// [api.NodeInactive], or [api.Unavailable] if there are too many readers.
func (s *Service) Read(w http.ResponseWriter, httpReq *http.Request, req api.AppLogsRequest) error {
	r := &reader{
		Service:   s,
		req:       req,
		startedAt: s.clock().UTC(),
		notify:    make(chan struct{}, 1),
		format:    negotiateFormat(httpReq.Header.Get("Accept")),
	}
	if err := s.addReader(); err != nil {
		return err
	}
	defer r.close()
	if err := r.subscribeAll(httpReq.Context()); err != nil {
		return err
	}
	if len(r.subs) == 0 {
		r.notes = append(r.notes, api.AppLogLine{Note: r.app.Name + " is not deployed on any node"})
	}
	if err := r.run(httpReq.Context(), stream.Start(w, r.format.contentType)); err != nil {
		s.log.Debug("log stream ended early", "app", r.app.Name, "err", err) // headers are already sent
	}
	return nil
}

// addReader reserves a reader slot.
func (s *Service) addReader() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.readers >= maxReaders {
		return api.Errorf(api.Unavailable, "too many log readers (%d connected)", s.readers)
	}
	s.readers++
	return nil
}

func (r *reader) run(ctx context.Context, out *stream.Writer) error {
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()
	for {
		r.checkNodes(ctx)
		for waiting := true; waiting; {
			done, err := r.write(out)
			if err != nil || done {
				return errors.Join(err, out.Flush())
			}
			if err := out.FlushWithKeepalive(r.format.keepalive); err != nil {
				return err
			}
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-r.stopping:
				return nil
			case <-r.notify:
			case <-tick.C:
				waiting = false
			}
		}
		if !r.req.Follow {
			continue
		}
		if err := r.subscribeAll(ctx); errors.Is(err, api.NotFound) {
			r.notes = append(r.notes, api.AppLogLine{Note: r.req.App + " was removed"})
			_, err := r.write(out)
			return errors.Join(err, out.Flush())
		}
	}
}

// subscribeAll subscribes to any of the app's nodes that have no subscription
// yet.
func (r *reader) subscribeAll(ctx context.Context) error {
	nodes, err := r.sourceNodes(ctx)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if !slices.ContainsFunc(r.subs, func(sub *subscription) bool { return sub.node.ID == n.ID }) {
			if err := r.subscribe(n); err != nil {
				return err
			}
			r.leasesChanged(n.ID)
		}
	}
	return nil
}

func (r *reader) sourceNodes(ctx context.Context) (nodes []node.Row, err error) {
	err = r.store.View(ctx, func(tx *store.Tx) error {
		// Validate the service names only on the first call, so that a stream continues
		// if one of its services is removed later.
		var services []string
		if r.app.ID == "" {
			services = r.req.Services()
		}
		found, sources, err := app.LogSources(tx, r.req.App, services)
		if err != nil {
			return err
		}
		if r.app, nodes = found, sources; r.req.Node == "" {
			return nil
		}
		n, err := node.FindMachine(tx, r.req.Node)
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
func (r *reader) subscribe(n node.Row) error {
	services := slices.Compact(slices.Sorted(slices.Values(r.req.Services())))
	history := api.LogLease{AppID: r.app.ID, App: r.app.Name, Services: services}
	var err error
	if history.Tail, err = r.req.TailLines(); err != nil {
		return err
	}
	if history.After, err = r.req.Positions(); err != nil {
		return err
	}
	if since := r.req.Since; !since.IsZero() {
		history.Since = &since
	}
	sub := &subscription{node: n, startedAt: r.startedAt, notify: r.notify, drained: make(chan struct{}, 1)}
	r.subs = append(r.subs, sub)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.req.Follow {
		sub.follow = r.followLease(n.ID, r.app, services)
		sub.follow.subs[sub] = true
	}
	r.requestHistory(sub, history)
	return nil
}

// followLease returns the shared follow lease for services of an app on a node,
// creating it if necessary.
func (s *Service) followLease(node string, a api.App, services []string) *lease {
	for _, l := range s.leases {
		if l.Follow && l.node == node && l.AppID == a.ID && slices.Equal(l.Services, services) {
			return l
		}
	}
	now := s.clock().UTC()
	return s.addLease(node, api.LogLease{AppID: a.ID, App: a.Name, Services: services, Follow: true, Since: &now})
}

// close releases the reader's history leases and unsubscribes from its follow
// leases, which expire after idleTimeout if unused.
func (r *reader) close() {
	r.mu.Lock()
	r.readers--
	var changed []string
	for _, sub := range r.subs {
		if sub.history != nil {
			r.endLease(sub.history)
			sub.history = nil
			changed = append(changed, sub.node.ID)
		}
		if sub.follow != nil {
			delete(sub.follow.subs, sub)
			sub.follow.idleSince = r.clock()
		}
	}
	r.mu.Unlock()
	for _, id := range changed {
		r.leasesChanged(id)
	}
}

// write sends all buffered lines. It reports done once every node has sent its
// history, unless the reader is following.
func (r *reader) write(out *stream.Writer) (done bool, err error) {
	r.mu.Lock()
	lines := r.notes
	r.notes, done = nil, !r.req.Follow
	for _, sub := range r.subs {
		done = done && sub.history == nil
		if r.relay != nil && sub.history != nil && sub.history.blocked() {
			r.relay.wake()
		}
		lines = append(lines, sub.drain()...)
	}
	r.mu.Unlock()
	show := r.prefix()
	for _, l := range lines {
		if err := r.format.write(out, l, show); err != nil {
			return done, err
		}
	}
	return done, nil
}

// prefix returns which names to print before each line: the node's if lines can
// come from several nodes, and the instance's if there are several instances.
func (r *reader) prefix() prefix {
	services, instances := r.req.Services(), 0
	for name, service := range r.app.Spec.Services {
		if services == nil || slices.Contains(services, name) {
			instances += service.ReplicaCount()
		}
	}
	return prefix{
		node:     r.req.Node == "" && (r.app.Placement.Node == "" || len(r.subs) > 1),
		instance: instances > 1,
	}
}

// checkNodes adds a note for each node that is not sending logs. Unless the
// reader is following, it also stops waiting for that node's history.
func (r *reader) checkNodes(ctx context.Context) {
	for _, sub := range r.subs {
		r.mu.Lock()
		due := sub.history != nil || time.Since(sub.lastChecked) >= followCheckInterval
		r.mu.Unlock()
		if !due {
			continue
		}
		sub.lastChecked = time.Now()
		n, err := r.nodes.Get(ctx, api.NodeRequest{Node: sub.node.ID})
		if err != nil {
			return // retry at the next check
		}
		r.mu.Lock()
		gaveUp := false
		overdue := sub.history != nil && time.Since(sub.lastActivity) > nodeTimeout
		if reason := unavailableReason(n, overdue); reason != "" {
			sub.note(reason)
			if gaveUp = sub.history != nil && !r.req.Follow; gaveUp {
				r.endLease(sub.history)
				sub.history = nil
			}
		}
		r.mu.Unlock()
		if gaveUp {
			r.leasesChanged(n.ID)
		}
	}
}

// unavailableReason explains why a node is not sending logs, or returns "" if
// nothing is wrong. overdue means that nodeTimeout has elapsed.
func unavailableReason(n api.Node, overdue bool) string {
	switch {
	case n.Status != api.StatusActive:
		return fmt.Sprintf("%s is %s and will send no more logs", n.Name, n.Status)
	case n.Presence == api.Offline:
		return fmt.Sprintf("%s has been offline since %s", n.Name, n.LastSeenAt.UTC().Format("2006-01-02 15:04:05 UTC"))
	case overdue && n.Presence == api.Online:
		return fmt.Sprintf("%s is online but sent no logs within %s", n.Name, nodeTimeout)
	case overdue:
		return n.Name + " has not connected yet"
	}
	return ""
}
