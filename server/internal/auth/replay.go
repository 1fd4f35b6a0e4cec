package auth

import (
	"context"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// maxNoncesPerNode bounds the memory that one node can use in each generation (time
// window) of the cache. It is far more than an agent sends while a signature is
// valid.
const maxNoncesPerNode = 4096

// ReplayCache ensures that each signed request is accepted only once. It is
// safe for concurrent use. See PROTOCOL.md, "Signed requests".
//
// A single server stores nonces only in memory, and so must reject
// signatures from before it started. Servers that share a database also store each
// nonce there before they accept its request.
type ReplayCache struct {
	store     *store.Store
	startedAt time.Time
	shared    *nonceWriter // nil if there cannot be other servers

	mu                sync.Mutex
	rotatedAt         time.Time                      // when the current generation began
	current, previous map[string]map[string]struct{} // sets of nonces by node ID
}

// NewReplayCache returns an empty cache for a server started at startedAt.
func NewReplayCache(st *store.Store, startedAt time.Time) *ReplayCache {
	c := &ReplayCache{store: st, startedAt: startedAt}
	if st.Bus().MultiServer() {
		c.shared = newNonceWriter(st)
	}
	return c
}

// Add records the nonce of a request whose signature has been verified. It
// returns [api.Replayed] for a duplicate, [api.StaleSignature] if the request is too
// old to be checked, and [api.Unavailable] if the node has sent too many requests or
// the database cannot be reached.
func (c *ReplayCache) Add(ctx context.Context, node string, r seal.SignedRequest, now time.Time) error {
	if c.shared == nil && r.Created.Before(c.startedAt) {
		return api.Errorf(api.StaleSignature,
			"the request was signed before this server started at %s; sign it again", c.startedAt)
	}
	if err := c.addLocal(node, r, now); err != nil || c.shared == nil {
		return err
	}
	switch isNew, err := c.shared.add(ctx, node, r.Nonce); {
	case err != nil:
		return err
	case !isNew:
		return replayedError()
	case c.store.Now().Sub(r.Created) > maxSignatureAge: // the nonce may already have been pruned
		return api.Errorf(api.StaleSignature, "the request's signature expired while it was checked; sign it again")
	}
	return nil
}

func replayedError() error {
	return api.Errorf(api.Replayed, "this signature was already used; sign each attempt separately")
}

// addLocal records a nonce in memory and enforces the node's rate limit.
func (c *ReplayCache) addLocal(node string, r seal.SignedRequest, now time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	// A signature is accepted from one TTL before its timestamp until one TTL
	// after it. With generations that long, anything older than the previous
	// generation has expired and can be dropped without a scan.
	if now.Sub(c.rotatedAt).Abs() >= 2*api.SignatureTTL {
		c.rotatedAt, c.previous, c.current = now, c.current, map[string]map[string]struct{}{}
	}
	_, inCurrent := c.current[node][r.Nonce]
	_, inPrevious := c.previous[node][r.Nonce]
	switch {
	case inCurrent || inPrevious:
		return replayedError()
	case len(c.current[node]) >= maxNoncesPerNode:
		return api.Errorf(api.Unavailable,
			"rate limit exceeded: the node sent %d signed requests within a minute", maxNoncesPerNode)
	case c.current[node] == nil:
		c.current[node] = map[string]struct{}{}
	}
	c.current[node][r.Nonce] = struct{}{}
	return nil
}
