package auth

import (
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

// maxNoncesPerNode bounds the memory that one node can use in each generation (time
// window) of the cache. It is far more than an agent sends while a signature is
// valid.
const maxNoncesPerNode = 4096

// ReplayCache ensures that each signed request is accepted only once. It is
// safe for concurrent use. See PROTOCOL.md, "Signed requests".
type ReplayCache struct {
	startedAt time.Time // a previous server process may have accepted older signatures

	mu                sync.Mutex
	rotatedAt         time.Time                      // when the current generation began
	current, previous map[string]map[string]struct{} // sets of nonces by node ID
}

// NewReplayCache returns an empty cache for a server started at startedAt.
func NewReplayCache(startedAt time.Time) *ReplayCache {
	return &ReplayCache{startedAt: startedAt}
}

// Add records the nonce of a request whose signature has been verified. It
// returns [api.Replayed] for a duplicate, [api.StaleSignature] if the request
// was signed before the server started, and [api.Unavailable] if the node has
// sent too many requests.
func (c *ReplayCache) Add(node string, r seal.SignedRequest, now time.Time) error {
	if r.Created.Before(c.startedAt) {
		return api.Errorf(api.StaleSignature,
			"the request was signed before this server started at %s; sign it again", c.startedAt)
	}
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
		return api.Errorf(api.Replayed, "this signature was already used; sign each attempt separately")
	case len(c.current[node]) >= maxNoncesPerNode:
		return api.Errorf(api.Unavailable,
			"rate limit exceeded: the node sent %d signed requests within a minute", maxNoncesPerNode)
	case c.current[node] == nil:
		c.current[node] = map[string]struct{}{}
	}
	c.current[node][r.Nonce] = struct{}{}
	return nil
}
