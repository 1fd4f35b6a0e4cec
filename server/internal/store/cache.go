package store

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/bus"
)

const (
	maxCacheEntries = 1000
	// maxCacheAge is how long a result of [Cached] is reused. Results expire because a
	// write by another SQLite client does not invalidate them.
	maxCacheAge = time.Minute
	// cacheTopic is the bus topic on which a server tells the other servers to discard
	// their cached results. The payload is empty for [Tx.InvalidateCache]. For
	// [Tx.MarkChanged], it is the [Table], a space and the key.
	cacheTopic = "cache"
)

// cache holds the results of [Cached] and the state of each [Summary]. The results
// are discarded by an invalidating write: a transaction that calls [Tx.InvalidateCache]
// or [Tx.MarkChanged].
type cache struct {
	bus *bus.Bus

	mu      sync.Mutex
	version int64 // changes whenever an invalidating write begins or ends
	writers int   // invalidating writes that may or may not have committed yet
	entries map[string]cacheEntry

	summaries  map[any]*summaryState // by *Summary
	committing map[change]int        // number of committing writes that make each change
}

type cacheEntry struct {
	value any
	at    time.Time
}

// Cached returns the result of query, or reuses the result stored under key. It is
// for costly results that are read far more often than they change; see also
// [Summary]. Callers must not modify the result.
//
// Every write that affects the result must call [Tx.InvalidateCache]. A write
// transaction never uses the cache, nor does a server that may have missed another
// server's invalidation.
func Cached[T any](tx *Tx, key string, query func() (T, error)) (T, error) {
	c := tx.cache
	if c == nil || c.bus.Sync(tx.ctx) != nil {
		return query()
	}
	c.mu.Lock()
	entry, found := c.entries[key]
	found = found && c.version == tx.cacheVersion && tx.Now.Sub(entry.at).Abs() < maxCacheAge
	c.mu.Unlock()
	if found {
		return entry.value.(T), nil
	}
	value, err := query()
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil && c.version == tx.cacheVersion && c.writers == 0 {
		if c.entries == nil || len(c.entries) >= maxCacheEntries {
			c.entries = map[string]cacheEntry{}
		}
		c.entries[key] = cacheEntry{value, tx.Now}
	}
	return value, err
}

// InvalidateCache discards all results of [Cached] when the transaction commits.
func (t *Tx) InvalidateCache() {
	if !t.invalidatesCache {
		t.invalidatesCache = true
		t.Publish(cacheTopic, "")
	}
}

// subscribe applies the invalidations of other servers.
func (c *cache) subscribe(b *bus.Bus) {
	c.bus, c.summaries, c.committing = b, map[any]*summaryState{}, map[change]int{}
	b.Subscribe(cacheTopic, bus.Handler{
		Receive: func(payload string) { c.recordWrite(0, parseChanges(payload)) },
		Resync:  func() { c.recordWrite(0, []change{allChanged}) },
	})
}

// wrapRead wraps the function of a read-only transaction so that it can use the
// cache. It must be called before the transaction takes its snapshot.
func (c *cache) wrapRead(fn func(*Tx) error) func(*Tx) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	version := c.version
	return func(tx *Tx) error {
		tx.cache, tx.cacheVersion = c, version
		return fn(tx)
	}
}

// wrapWrite wraps the function of a write transaction. If it invalidates the cache,
// the cache stays empty from before the commit until done is called, so that no
// reader sees the write together with an older result.
func (c *cache) wrapWrite(fn func(*Tx) error) (wrapped func(*Tx) error, done func()) {
	var attempts [][]change
	wrapped = func(tx *Tx) error {
		err := fn(tx)
		if err == nil && tx.invalidatesCache {
			changes := slices.Collect(maps.Keys(tx.changes))
			attempts = append(attempts, changes)
			c.recordWrite(1, changes)
		}
		return err
	}
	return wrapped, func() {
		for _, changes := range attempts {
			c.recordWrite(-1, changes)
		}
	}
}

// recordWrite discards the cached results and records that a write with the given
// changes is about to commit (n is 1), has ended (-1), or was committed by another
// server (0).
func (c *cache) recordWrite(n int, changes []change) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.version, c.writers, c.entries = c.version+1, c.writers+n, nil
	for _, ch := range changes {
		if c.committing[ch] += n; c.committing[ch] == 0 {
			delete(c.committing, ch)
		}
	}
	if c.writers == 0 {
		c.committing = map[change]int{} // so that it is cheap to iterate over after a large write
	}
	if n <= 0 {
		c.markLocked(changes)
	}
}
