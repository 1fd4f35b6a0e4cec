// Package logs relays app logs from nodes to operators. The server requests
// logs with leases: a history lease fetches existing lines for one reader, and
// a follow lease streams new lines and is shared by all readers of the same
// services on a node. See PROTOCOL.md, "Logs".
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

// Service tracks log leases and their readers.
type Service struct {
	store    *store.Store
	hub      *nudge.Hub
	nodes    *node.Service
	clock    func() time.Time
	log      *slog.Logger
	stopping <-chan struct{} // closed on shutdown

	mu             sync.Mutex
	leases         map[string]*lease // by id
	readers        int
	cursor         int64            // most recently issued cursor
	cursors        map[string]int64 // by node ID; absent if the node has no leases
	pendingDeletes []string         // IDs of ended leases still in the database
}

// New returns a Service whose streams end when stopping is closed. Call
// [Service.Start] before serving requests.
func New(
	st *store.Store, hub *nudge.Hub, nodes *node.Service,
	clock func() time.Time, log *slog.Logger, stopping <-chan struct{},
) *Service {
	return &Service{store: st, hub: hub, nodes: nodes, clock: clock, log: log, stopping: stopping}
}

// lease is a request for a node's logs, along with its progress.
type lease struct {
	api.LogLease
	node      string
	subs      map[*subscription]bool // exactly one for a history lease
	idleSince time.Time              // when the last reader left
	stored    bool
}

// maxPositions limits the number of instances for which a lease stores the
// timestamp of the latest line.
const maxPositions = 2 * api.MaxInstances

// Cursor returns a value that changes whenever a node's leases change, or 0 if
// the node has none.
func (s *Service) Cursor(node string) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cursors[node]
}

// Leases handles [api.ListLogLeases]. It returns the calling node's leases.
func (s *Service) Leases(ctx context.Context, _ api.LogLeasesRequest) (res api.LogLeasesResponse, err error) {
	caller, expires := auth.CallerFrom(ctx), s.clock().UTC().Add(api.LogLeaseTTL)
	res.Leases = []api.LogLease{}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.leases {
		if l.node == caller.Node {
			snapshot := l.LogLease
			snapshot.After, snapshot.ExpiresAt = maps.Clone(l.After), expires
			res.Leases = append(res.Leases, snapshot)
		}
	}
	slices.SortFunc(res.Leases, func(a, b api.LogLease) int { return strings.Compare(a.ID, b.ID) })
	res.Cursor = s.cursors[caller.Node]
	return res, nil
}

// Post handles [api.PostLog]. For a history lease it applies backpressure,
// blocking for up to 15 seconds while the reader's buffer is full. For a follow
// lease it never blocks. It returns [api.NotFound] if the lease has ended or
// belongs to another node.
func (s *Service) Post(ctx context.Context, req api.PostLogRequest) (res api.PostLogResponse, err error) {
	node := auth.CallerFrom(ctx).Node
	done, err := s.receive(ctx, node, req)
	if done {
		s.hub.Nudge(node)
	}
	return res, err
}

// receive passes the lines that an agent posted to the lease's subscribers and
// reports whether it completed the lease.
func (s *Service) receive(ctx context.Context, node string, req api.PostLogRequest) (done bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.leases[req.ID]
	if l == nil || l.node != node {
		return false, api.Errorf(api.NotFound, "log lease %q has ended", req.ID)
	}
	if req.Seq <= l.Seq {
		return false, nil // duplicate
	}
	l.Seq = req.Seq
	l.recordPosition(req)
	done = req.End && !l.Follow
	for _, sub := range slices.Collect(maps.Keys(l.subs)) {
		sub.receive(l, req)
		if done {
			s.finishHistory(sub)
		}
		s.waitForSpace(ctx, sub, l)
	}
	return done, nil
}

// recordPosition saves the timestamp of an instance's latest line, so that a
// restarted agent can resume after it.
func (l *lease) recordPosition(req api.PostLogRequest) {
	if len(req.Lines) == 0 {
		return
	}
	if l.After == nil {
		l.After = map[string]time.Time{}
	}
	l.After[req.InstanceID] = req.Lines[len(req.Lines)-1].At
	if len(l.After) > maxPositions {
		oldest := slices.MinFunc(slices.Collect(maps.Keys(l.After)), func(a, b string) int {
			return l.After[a].Compare(l.After[b])
		})
		delete(l.After, oldest)
	}
}

// addLease creates a lease. The caller must hold s.mu, and nudge the node after
// releasing it.
func (s *Service) addLease(node string, spec api.LogLease) *lease {
	spec.ID = "log_" + strings.ToLower(rand.Text())
	l := &lease{LogLease: spec, node: node, subs: map[*subscription]bool{}}
	s.leases[l.ID] = l
	s.bumpCursor(node)
	return l
}

// endLease removes a lease. It has the same requirements as addLease.
func (s *Service) endLease(l *lease) {
	delete(s.leases, l.ID)
	if l.stored {
		s.pendingDeletes = append(s.pendingDeletes, l.ID)
	}
	s.bumpCursor(l.node)
}

// bumpCursor gives a node a new cursor, or clears it if the node has no leases.
func (s *Service) bumpCursor(node string) {
	delete(s.cursors, node)
	for _, l := range s.leases {
		if l.node == node {
			s.cursor = max(s.cursor+1, s.clock().UnixMilli())
			s.cursors[node] = s.cursor
			return
		}
	}
}
