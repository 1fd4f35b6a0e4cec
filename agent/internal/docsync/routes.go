package docsync

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"

	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// Ingress manages the node's reverse proxy. It receives each routes document, which
// is the routing table that the server has signed for this node.
type Ingress interface {
	SetServerTable(state.Routes)
	// Sync applies the current document to the proxy now.
	Sync(context.Context) (api.SyncRoutesResult, error)
}

// RoutesSyncer supplies the ingress manager with the routes document. See
// PROTOCOL.md, "Ingress".
type RoutesSyncer struct {
	*Syncer
	routes *routesStore
}

// NewRoutesSyncer returns a RoutesSyncer and passes the stored document to manager.
func NewRoutesSyncer(cfg Config, dir *state.Dir, manager Ingress) *RoutesSyncer {
	store := &routesStore{cfg: cfg, dir: dir, manager: manager}
	s := newSyncer(cfg, "routes", api.GetRoutes, seal.TagRoutes, store)
	s.optional = true
	return &RoutesSyncer{s, store}
}

// SyncRoutes handles the [api.SyncRoutes] command.
func (s *RoutesSyncer) SyncRoutes(ctx context.Context, _ api.SyncRoutesPayload) (res api.SyncRoutesResult, err error) {
	if err := s.syncNow(ctx); err != nil {
		return res, fmt.Errorf("fetch routes: %w", err)
	}
	if s.routes.paused.Load() {
		return res, errors.New("route changes are paused after a restore; resume the fleet first")
	}
	return s.routes.manager.Sync(ctx)
}

type routesStore struct {
	cfg     Config
	dir     *state.Dir
	manager Ingress
	current state.Routes
	paused  atomic.Bool // the server has paused automatic changes after a restore
}

func (s *routesStore) load() (seq int64, cursor string) {
	stored, err := s.dir.Routes()
	if err != nil {
		s.cfg.Log.Warn("cannot read the stored routes; fetching them again", "err", err)
	}
	switch {
	case err == nil && stored.Seq == 0:
		return 0, ""
	case stored.NodeID != s.cfg.Node.ID():
		// The stored document is unreadable or belongs to another node. Caddy may still
		// be serving its routes, so force a fetch with a cursor that never matches.
		return 0, "unknown"
	}
	s.current = stored
	s.manager.SetServerTable(stored)
	return stored.Seq, strconv.FormatInt(stored.Cursor, 10)
}

func (s *routesStore) apply(e api.Envelope) (cursor string, err error) {
	var doc api.RoutesDocument
	if err := api.Unmarshal([]byte(e.Data), &doc); err != nil {
		return "", api.Errorf(api.Invalid, "invalid routes document: %v", err)
	}
	if err := doc.Settings.Validate(); err != nil {
		return "", err
	}
	id := s.cfg.Node.Identity()
	next := state.Routes{NodeID: id.NodeID, Settings: doc.Settings, Routes: doc.Routes, Mesh: doc.Mesh}
	if len(doc.SealedCertificates) > 0 {
		plaintext, err := id.Open(seal.DocumentInfo(seal.TagRoutes, id.NodeID, e.Seq), doc.SealedCertificates)
		if err != nil {
			return "", err
		}
		if api.Unmarshal(plaintext, &next.Certificates) != nil { // the error could quote a key
			return "", api.Errorf(api.Invalid, "invalid routes document: malformed certificates")
		}
	}
	if s.paused.Store(doc.Paused); doc.Paused && s.current.Seq != 0 {
		next = s.current
	}
	next.Seq, next.Cursor = e.Seq, doc.Cursor
	s.current = next
	s.manager.SetServerTable(next) // before saving, so that a full disk cannot block a renewed certificate
	return strconv.FormatInt(doc.Cursor, 10), s.dir.SaveRoutes(next)
}
