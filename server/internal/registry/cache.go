package registry

import "sync"

// maxCacheBytes limits the total encoded size of the cached manifests.
const maxCacheBytes = 16 << 20

// manifestCache holds parsed manifests by digest. It is emptied when it is full.
// The zero value is an empty cache, which is safe for concurrent use.
type manifestCache struct {
	mu       sync.Mutex
	byDigest map[string]*manifest
	bytes    int64
}

// get returns nil if the manifest is not cached.
func (c *manifestCache) get(digest string) *manifest {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byDigest[digest]
}

func (c *manifestCache) add(digest string, m *manifest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bytes += m.Size; c.byDigest == nil || c.bytes > maxCacheBytes {
		c.byDigest, c.bytes = map[string]*manifest{}, m.Size
	}
	c.byDigest[digest] = m
}

func (c *manifestCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byDigest = nil
}
