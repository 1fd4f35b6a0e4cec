package store

import (
	"context"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/bus"
)

const (
	// maxKeyedAge is how long a [KeyedCache] entry is used before it is loaded again.
	// Entries expire because a manual edit of the database does not invalidate them.
	maxKeyedAge = 5 * time.Minute
	// keyedTopic is the bus topic on which a server tells the other servers to discard
	// a [KeyedCache] entry. The payload is the cache's name, a space and the key.
	keyedTopic = "keyed"
)

// A KeyedCache holds one query result per key, such as a node ID. It is never stale:
// a read never returns a value that a committed transaction has replaced. The
// KeyedCache itself is only a unique name without spaces; the entries belong to a
// [Store].
//
// Every write that affects a value must call Invalidate, Apply or
// [Tx.InvalidateKeyedCaches]. Tests detect a missing call; see
// [Store.VerifyCacheHits].
type KeyedCache[T any] string

// Get returns the value for key, calling load in a read-only transaction if it is
// not cached. Errors are not cached, so load should fail for keys that do not
// exist. The value must not depend on [Tx.Now], and callers must not modify it.
//
// A server that may have missed another server's invalidation always calls load.
func (name KeyedCache[T]) Get(
	ctx context.Context, s *Store, key string, load func(tx *Tx, key string) (T, error),
) (T, error) {
	if !s.cachesInSync(ctx) {
		return loadKey(ctx, s, key, load)
	}
	k := cacheKey{string(name), key}
	entry, cached := s.keyed.lookup(k, s.clock())
	if cached != nil && !s.keyed.verify.Load() {
		return cached.(T), nil
	}
	value, err := loadKey(ctx, s, key, load)
	if cached == nil {
		s.keyed.fill(k, entry, value, err == nil)
		return value, err
	}
	// VerifyCacheHits is on, so compare the cached value with the loaded one. A client
	// error, such as "not found", is a valid result to compare with.
	querySucceeded := err == nil || api.AsError(err).Code.Status() < http.StatusInternalServerError
	if querySucceeded && !reflect.DeepEqual(cached, value) &&
		s.bus.Sync(ctx) == nil && s.keyed.current(k, entry) {
		err = fmt.Errorf("stale cache entry %s %s: cached %+v, but the database has %+v", name, key, cached, value)
	}
	return value, err
}

func loadKey[T any](ctx context.Context, s *Store, key string, load func(*Tx, string) (T, error)) (value T, err error) {
	err = s.View(ctx, func(tx *Tx) error {
		value, err = load(tx, key)
		return err
	})
	return value, err
}

// Invalidate discards the value for key when tx commits.
func (name KeyedCache[T]) Invalidate(tx *Tx, key string) {
	tx.addKeyedChange(keyedChange{key: cacheKey{string(name), key}})
}

// Apply replaces the value for key with change(value) when tx commits, which saves
// the next reader a query. Other servers discard their value instead.
//
// The changes of concurrent transactions are applied in any order, so they must
// commute, as taking a maximum does.
func (name KeyedCache[T]) Apply(tx *Tx, key string, change func(T) T) {
	tx.addKeyedChange(keyedChange{cacheKey{string(name), key}, func(v any) any { return change(v.(T)) }})
}

// InvalidateKeyedCaches discards every value of every [KeyedCache] when the
// transaction commits.
func (t *Tx) InvalidateKeyedCaches() { t.addKeyedChange(keyedChange{key: allKeys}) }

func (t *Tx) addKeyedChange(c keyedChange) {
	t.keyedChanges = append(t.keyedChanges, c)
	t.Publish(keyedTopic, c.key.cache+" "+c.key.key)
}

// VerifyCacheHits sets whether [KeyedCache.Get] compares each cached value with
// the database and fails if they differ. It is for tests, and is the default in
// test binaries that are built with the faults tag.
func (s *Store) VerifyCacheHits(verify bool) { s.keyed.verify.Store(verify) }

type inSyncKey struct{}

// SyncCaches waits for the cache invalidations of other servers ([bus.Bus.Sync]) and
// returns a context in which [KeyedCache.Get] does not wait for them again. Reads that
// use this context may miss what other servers commit after this call, so do not use
// it for the duration of a long poll or a stream. If ctx already came from SyncCaches,
// it is returned unchanged.
func (s *Store) SyncCaches(ctx context.Context) context.Context {
	if !s.bus.MultiServer() || ctx.Value(inSyncKey{}) != nil {
		return ctx
	}
	return context.WithValue(ctx, inSyncKey{}, s.bus.Sync(ctx) == nil)
}

func (s *Store) cachesInSync(ctx context.Context) bool {
	if !s.bus.MultiServer() {
		return true
	}
	if inSync, ok := ctx.Value(inSyncKey{}).(bool); ok {
		return inSync
	}
	return s.bus.Sync(ctx) == nil
}

type cacheKey struct{ cache, key string }

// allKeys stands for every key of every cache.
var allKeys cacheKey

type keyedChange struct {
	key   cacheKey
	apply func(any) any // nil to discard the value
}

// keyedEntries holds the entries of all keyed caches.
//
// A reader adds an empty entry before it queries the database, and fills it only
// if no write has removed it since. From just before a write commits until its
// changes are applied, readers bypass the affected keys.
type keyedEntries struct {
	verify atomic.Bool

	mu      sync.Mutex
	entries map[cacheKey]*keyedEntry
	writers map[cacheKey]int // number of writes per key that may be committing
}

type keyedEntry struct {
	value any // nil while it is being loaded
	at    time.Time
}

func (c *keyedEntries) init(b *bus.Bus) {
	c.entries, c.writers = map[cacheKey]*keyedEntry{}, map[cacheKey]int{}
	c.verify.Store(verifyCacheHitsByDefault())
	invalidate := func(payload string) {
		cache, key, _ := strings.Cut(payload, " ")
		c.mu.Lock()
		defer c.mu.Unlock()
		c.discardLocked(cacheKey{cache, key})
	}
	b.Subscribe(keyedTopic, bus.Handler{Receive: invalidate, Resync: func() { invalidate("") }})
}

// lookup returns the entry for k and its value, if it has one. The entry is nil if
// k must not be cached now.
func (c *keyedEntries) lookup(k cacheKey, now time.Time) (*keyedEntry, any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.writingLocked(k) {
		return nil, nil
	}
	e := c.entries[k]
	if e == nil || now.Sub(e.at).Abs() >= maxKeyedAge {
		e = &keyedEntry{at: now}
		c.entries[k] = e
	}
	return e, e.value
}

// fill stores value in the empty entry e that lookup returned, or removes the entry if
// loading failed. It does nothing if e has been filled, replaced or removed since.
func (c *keyedEntries) fill(k cacheKey, e *keyedEntry, value any, loaded bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case e == nil || c.entries[k] != e || e.value != nil:
	case loaded:
		e.value = value
	default:
		delete(c.entries, k)
	}
}

// current reports whether no write has affected k since lookup returned e.
func (c *keyedEntries) current(k cacheKey, e *keyedEntry) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[k] == e && !c.writingLocked(k)
}

func (c *keyedEntries) writingLocked(k cacheKey) bool { return c.writers[k]+c.writers[allKeys] > 0 }

func (c *keyedEntries) discardLocked(k cacheKey) {
	if k == allKeys {
		clear(c.entries)
	}
	delete(c.entries, k)
}

// wrapWrite wraps the function of a write transaction. The caller must call done
// with the transaction's outcome.
func (c *keyedEntries) wrapWrite(fn func(*Tx) error) (wrapped func(*Tx) error, done func(error)) {
	var changes []keyedChange
	attempts := 0
	wrapped = func(tx *Tx) error {
		attempts++
		err := fn(tx)
		if err == nil && len(tx.keyedChanges) > 0 {
			changes = append(changes, tx.keyedChanges...)
			c.beginWrite(tx.keyedChanges)
		}
		return err
	}
	return wrapped, func(err error) {
		if len(changes) > 0 {
			c.endWrite(changes, err == nil && attempts == 1)
		}
	}
}

// beginWrite makes readers bypass the changed keys until endWrite is called. It
// discards their entries, except for the values that [KeyedCache.Apply] will update.
func (c *keyedEntries) beginWrite(changes []keyedChange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, change := range changes {
		c.writers[change.key]++
		if e := c.entries[change.key]; e == nil || e.value == nil || change.apply == nil {
			c.discardLocked(change.key)
		}
	}
}

// endWrite lets readers use the changed keys again. If the transaction committed on its
// first attempt, endWrite updates the cached values as requested by [KeyedCache.Apply].
// Otherwise it discards them, because changes may include those of an attempt that was
// rolled back.
func (c *keyedEntries) endWrite(changes []keyedChange, committedFirstTry bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, change := range changes {
		k := change.key
		if e := c.entries[k]; e != nil && committedFirstTry {
			c.entries[k] = &keyedEntry{change.apply(e.value), e.at}
		} else {
			delete(c.entries, k)
		}
		if c.writers[k]--; c.writers[k] == 0 {
			delete(c.writers, k)
		}
	}
}
