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
	relay    *relay          // passes logs between servers; nil on SQLite, which allows only one

	mu             sync.Mutex
	leases         map[string]*lease // by id
	readers        int
	cursor         int64            // most recently issued cursor
	cursors        map[string]int64 // by node ID; absent if the node has no leases
	pendingDeletes []string         // IDs of ended leases still in the database
}

// New returns a Service whose streams end when stopping is closed. Call
// [Service.Start] before serving requests, and run [Service.Run].
func New(
	st *store.Store, hub *nudge.Hub, nodes *node.Service,
	clock func() time.Time, log *slog.Logger, stopping <-chan struct{},
) *Service {
	s := &Service{
		store: st, hub: hub, nodes: nodes, clock: clock, log: log, stopping: stopping,
		leases: map[string]*lease{}, cursors: map[string]int64{},
	}
	if st.Bus().MultiServer() {
		s.relay = newRelay(s)
	}
	return s
}

// lease is a request for a node's logs, along with its progress.
type lease struct {
	api.LogLease
	node      string
	subs      map[*subscription]bool // exactly one for a history lease
	idleSince time.Time              // when the last reader left
	stored    bool                   // whether the lease has been written to the database
}

// maxPositions limits the number of instances for which a lease stores the
// timestamp of the latest line.
const maxPositions = 2 * api.MaxInstances

// Cursor returns a value that changes whenever a node's leases change, or 0 if
// the node has none.
func (s *Service) Cursor(ctx context.Context, node string) (int64, error) {
	if s.relay != nil {
		return leaseCursors.Get(ctx, s.store, node, loadCursor)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cursors[node], nil
}

// Leases handles [api.ListLogLeases]. It returns the calling node's leases.
func (s *Service) Leases(ctx context.Context, _ api.LogLeasesRequest) (res api.LogLeasesResponse, err error) {
	caller, expires := auth.CallerFrom(ctx), s.clock().UTC().Add(api.LogLeaseTTL)
	if s.relay != nil {
		err = s.store.View(ctx, func(tx *store.Tx) error {
			res, err = loadLeases(tx, caller.Node)
			return err
		})
		return res, err
	}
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
//
// On PostgreSQL, Post instead adds the lines to the lease's queue in the database (see
// [relay]). It blocks while that queue is full, and returns [api.Unavailable] if the
// queue is still full after 15 seconds.
func (s *Service) Post(ctx context.Context, req api.PostLogRequest) (res api.PostLogResponse, err error) {
	node := auth.CallerFrom(ctx).Node
	if s.relay != nil {
		return res, s.relay.post(ctx, node, req)
	}
	done, err := s.receive(ctx, node, req)
	if done {
		s.hub.Nudge(node)
	}
	return res, err
}

// receive passes the lines that an agent posted to the lease's subscribers and
// reports whether the lease is now complete.
func (s *Service) receive(ctx context.Context, node string, req api.PostLogRequest) (done bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.leases[req.ID]
	if l == nil || l.node != node {
		return false, leaseEndedError(req.ID)
	}
	if req.Seq <= l.Seq {
		return false, nil // duplicate
	}
	done = s.apply(l, req)
	for _, sub := range slices.Collect(maps.Keys(l.subs)) {
		s.waitForSpace(ctx, sub, l)
	}
	return done, nil
}

func leaseEndedError(id string) error { return api.Errorf(api.NotFound, "log lease %q has ended", id) }

// apply passes a new batch to the lease's subscribers and reports whether the lease
// is now complete. The caller must hold s.mu.
func (s *Service) apply(l *lease, req api.PostLogRequest) (done bool) {
	l.recordPosition(req)
	done = req.End && !l.Follow
	for sub := range l.subs {
		sub.receive(l, req)
		if done {
			s.finishHistory(sub)
		}
	}
	return done
}

// recordPosition saves a batch's sequence number and the timestamp of its last line,
// so that a restarted agent can resume after it.
func (l *lease) recordPosition(req api.PostLogRequest) {
	l.Seq = req.Seq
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

// blocked reports whether l is a history lease whose reader has a full buffer.
func (l *lease) blocked() bool {
	for sub := range l.subs {
		if sub.history == l && sub.ready.full() {
			return true
		}
	}
	return false
}

func newLeaseID() string { return "log_" + strings.ToLower(rand.Text()) }

// leasesChanged makes a node's agent list its leases again.
func (s *Service) leasesChanged(node string) {
	if s.relay != nil {
		s.relay.wake() // the relay nudges the node once the change is stored
		return
	}
	s.hub.Nudge(node)
}

// addLease creates a lease. The caller must hold s.mu, and call leasesChanged after
// releasing it.
func (s *Service) addLease(node string, spec api.LogLease) *lease {
	spec.ID = newLeaseID()
	l := &lease{LogLease: spec, node: node, subs: map[*subscription]bool{}}
	s.leases[l.ID] = l
	s.bumpCursor(node)
	return l
}

// endLease removes a lease. The caller must hold s.mu, and call leasesChanged after
// releasing it.
func (s *Service) endLease(l *lease) {
	delete(s.leases, l.ID)
	if l.stored || s.relay != nil { // the relay may be inserting l before it sets l.stored
		s.pendingDeletes = append(s.pendingDeletes, l.ID)
	}
	s.bumpCursor(l.node)
}

// bumpCursor gives a node a new cursor, or clears it if the node has no leases.
func (s *Service) bumpCursor(node string) {
	if s.relay != nil {
		return // with several servers, loadLeases derives the cursor from the database
	}
	delete(s.cursors, node)
	for _, l := range s.leases {
		if l.node == node {
			s.cursor = max(s.cursor+1, s.clock().UnixMilli())
			s.cursors[node] = s.cursor
			return
		}
	}
}
