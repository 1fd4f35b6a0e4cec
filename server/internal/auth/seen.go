package auth

import (
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// mostSeen bounds what one node can have remembered: far more requests than any
// makes within the life of a signature.
const mostSeen = 4096

// ReplayCache lets each signed request through once, whoever sends it again.
type ReplayCache struct {
	startedAt time.Time // what was signed before may have come to the process before this one

	mu            sync.Mutex
	since         time.Time // of newest
	newest, older map[string]map[string]struct{}
}

// NewReplayCache returns an empty cache for a server started at startedAt.
func NewReplayCache(startedAt time.Time) *ReplayCache {
	return &ReplayCache{startedAt: startedAt}
}

// Add takes a request of a node whose signature was verified. The error is
// api.Replayed; api.StaleSignature for one that an earlier process may have taken;
// and api.Unavailable for a node that asks too much.
func (s *ReplayCache) Add(node string, r seal.SignedRequest, now time.Time) error {
	if r.Created.Before(s.startedAt) {
		return api.Errorf(api.StaleSignature, "the request was signed before this server started, at %s; sign it anew", s.startedAt)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// A signature may be that much ahead, and is good for as long again. So what
	// is older than two turns can go, and nobody need look through the rest.
	if now.Sub(s.since).Abs() >= 2*api.SignatureTTL {
		s.since, s.older, s.newest = now, s.newest, map[string]map[string]struct{}{}
	}
	_, newly := s.newest[node][r.Nonce]
	_, before := s.older[node][r.Nonce]
	switch {
	case newly || before:
		return api.Errorf(api.Replayed, "this signature has come before; sign each request anew")
	case len(s.newest[node]) >= mostSeen:
		return api.Errorf(api.Unavailable, "the node has made %d requests within a minute", mostSeen)
	case s.newest[node] == nil:
		s.newest[node] = map[string]struct{}{}
	}
	s.newest[node][r.Nonce] = struct{}{}
	return nil
}
