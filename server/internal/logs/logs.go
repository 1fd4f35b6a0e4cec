// Package logs hands what apps write from their nodes to whoever reads it. A node
// is asked by leases (PROTOCOL.md section 8.1): one for each app that is
// followed there, however many follow it, and one for each look at the past.
package logs

import (
	"context"
	"crypto/rand"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Service is the leases and those who read. Fill the exported fields, then
// Start it.
type Service struct {
	store    *store.Store
	hub      *nudge.Hub
	nodes    *node.Service
	clock    func() time.Time
	log      *slog.Logger
	stopping <-chan struct{} // closed when streams are to end

	mu      sync.Mutex
	leases  map[string]*lease // by id
	readers int
	cursor  int64            // the last one given out
	cursors map[string]int64 // by node; none for a node without leases
	gone    []string         // ids of leases that are stored and have ended
}

// New returns a Service whose streams end when stopping is closed. Call
// [Service.Start] before serving requests.
func New(
	st *store.Store, hub *nudge.Hub, nodes *node.Service,
	clock func() time.Time, log *slog.Logger, stopping <-chan struct{},
) *Service {
	return &Service{store: st, hub: hub, nodes: nodes, clock: clock, log: log, stopping: stopping}
}

// lease is what a node is asked for, and how far it is with that.
type lease struct {
	api.LogLease
	node   string
	parts  map[*part]bool // who reads; of a lease without follow it is one
	idle   time.Time      // since when nobody does
	stored bool
}

// mostDeployments bounds what is remembered of one lease.
const mostDeployments = 50

// Cursor changes when a node's leases do, and is 0 when it has none.
func (s *Service) Cursor(node string) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cursors[node]
}

// Leases is api.LogLeases.
func (s *Service) Leases(ctx context.Context, _ api.LogLeasesRequest) (res api.LogLeasesResponse, err error) {
	caller, until := auth.CallerFrom(ctx), s.clock().UTC().Add(api.LogLeaseTTL)
	res.Leases = []api.LogLease{}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.leases {
		if l.node == caller.Node {
			one := l.LogLease
			one.After, one.ExpiresAt = maps.Clone(l.After), until
			res.Leases = append(res.Leases, one)
		}
	}
	slices.SortFunc(res.Leases, func(a, b api.LogLease) int { return strings.Compare(a.ID, b.ID) })
	res.Cursor = s.cursors[caller.Node]
	return res, nil
}

// Post is api.PostLog. A look at the past goes on at the pace of its reader: its
// next post has to wait. Who follows delays nobody.
func (s *Service) Post(ctx context.Context, req api.PostLogRequest) (res api.PostLogResponse, err error) {
	node := auth.CallerFrom(ctx).Node
	over, err := s.receive(ctx, node, req)
	if over {
		s.hub.Nudge(node)
	}
	return res, err
}

// receive says whether it has changed the leases.
func (s *Service) receive(ctx context.Context, node string, req api.PostLogRequest) (over bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.leases[req.ID]
	if l == nil || l.node != node {
		return false, api.Errorf(api.NotFound, "the lease %q has ended: nobody reads these lines", req.ID)
	}
	if req.Seq <= l.Seq {
		return false, nil // a repeat
	}
	l.Seq = req.Seq
	l.remember(req)
	over = req.End && !l.Follow
	for _, p := range slices.Collect(maps.Keys(l.parts)) {
		p.receive(l, req)
		if over {
			s.pastOver(p)
		}
		s.awaitRoom(ctx, p, l)
	}
	return over, nil
}

// remember keeps where the newest line of a deployment stands, so that an agent
// that starts anew goes on behind it.
func (l *lease) remember(req api.PostLogRequest) {
	if len(req.Lines) == 0 {
		return
	}
	if l.After == nil {
		l.After = map[string]time.Time{}
	}
	l.After[req.DeploymentID] = req.Lines[len(req.Lines)-1].At
	if len(l.After) > mostDeployments {
		oldest := slices.MinFunc(slices.Collect(maps.Keys(l.After)), func(a, b string) int { return l.After[a].Compare(l.After[b]) })
		delete(l.After, oldest)
	}
}

// add makes a lease. The caller holds mu, and calls nudge when it does not any
// more.
func (s *Service) add(node string, ask api.LogLease) *lease {
	ask.ID = "log_" + strings.ToLower(rand.Text())
	l := &lease{LogLease: ask, node: node, parts: map[*part]bool{}}
	s.leases[l.ID] = l
	s.changed(node)
	return l
}

// end is the other end of add.
func (s *Service) end(l *lease) {
	delete(s.leases, l.ID)
	if l.stored {
		s.gone = append(s.gone, l.ID)
	}
	s.changed(l.node)
}

// changed gives the leases of a node a cursor that they never had.
func (s *Service) changed(node string) {
	delete(s.cursors, node)
	for _, l := range s.leases {
		if l.node == node {
			s.cursor = max(s.cursor+1, s.clock().UnixMilli())
			s.cursors[node] = s.cursor
			return
		}
	}
}
