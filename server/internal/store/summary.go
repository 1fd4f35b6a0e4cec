package store

import (
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// maxSummaryAge is how long a [Summary] is used before it is reloaded in full, which
	// picks up manual edits of the database.
	maxSummaryAge = 5 * time.Minute
	// maxSummaryChanges limits the changes that are tracked between two reads of a
	// summary. If there are more, the next read reloads the whole summary.
	maxSummaryChanges = 20_000
	// maxKeysPerUpdate limits the keys passed to one call of a summary's update
	// function.
	maxKeysPerUpdate = 200
)

// A Table is a table that a [Summary] can depend on.
type Table string

// Tables that summaries depend on. Each comment gives the key to pass to
// [Tx.MarkChanged], followed by the columns whose changes require that call.
const (
	Nodes       Table = "nodes"       // node ID; name, hostname, labels, status, availability, online, deleted
	Deployments Table = "deployments" // node ID; any column
	Apps        Table = "apps"        // app ID; revision, placement
)

// A Summary is an in-memory view of large tables, held in a value of type S. Writers
// only mark the keys that they change, and the next reader loads just those rows
// again. The cost of a read therefore depends on the number of changes since the
// last one, and not on the size of the tables.
//
// The Summary itself is only a definition; the state belongs to a [Store].
type Summary[S any] struct {
	tables []Table
	load   func(tx *Tx) (S, error)
	update func(tx *Tx, s S, table Table, keys []string) error
}

// NewSummary defines a summary of tables. load builds it from all rows. update
// replaces what s holds for the given keys of a table with their current rows, if
// they have any. If update fails, the next read calls it for the same keys again.
func NewSummary[S any](
	load func(tx *Tx) (S, error), update func(tx *Tx, s S, table Table, keys []string) error, tables ...Table,
) *Summary[S] {
	return &Summary[S]{tables: tables, load: load, update: update}
}

// Read calls use with a summary that is at least as new as the snapshot of tx.
// Calls of use are serialized, and use must not retain the summary or do I/O.
//
// The cached summary is bypassed in a write transaction, and on a server that may
// have missed another server's change. In those cases, Read calls use with the result
// of the load argument, which may omit what the caller does not need.
func (def *Summary[S]) Read(tx *Tx, load func(*Tx) (S, error), use func(S)) error {
	c := tx.cache
	if c == nil || c.bus.Sync(tx.ctx) != nil {
		s, err := load(tx)
		if err == nil {
			use(s)
		}
		return err
	}
	state := c.summary(def, def.tables, tx.Now)
	state.mu.Lock()
	defer state.mu.Unlock()
	changed := c.changedKeys(state)
	if changed[allTables] != nil {
		s, err := def.load(tx)
		if err != nil {
			return err
		}
		state.value, changed = s, nil
	}
	s := state.value.(S)
	for table, keys := range changed {
		for chunk := range slices.Chunk(keys, maxKeysPerUpdate) {
			if err := def.update(tx, s, table, chunk); err != nil {
				return err
			}
		}
	}
	c.clearChanges(state, tx.cacheVersion)
	use(s)
	return nil
}

// MarkChanged records that the transaction changes the rows of table that have the
// given key. It implies [Tx.InvalidateCache].
func (t *Tx) MarkChanged(table Table, key string) {
	c := change{table, key}
	if t.changes[c] {
		return
	}
	if t.changes == nil {
		t.changes = map[change]bool{}
	}
	t.changes[c], t.invalidatesCache = true, true
	t.Publish(cacheTopic, string(table)+" "+key)
}

// MarkAllChanged is like [Tx.MarkChanged] for every row of every table.
func (t *Tx) MarkAllChanged() { t.MarkChanged(allTables, "") }

type change struct {
	table Table
	key   string
}

const allTables Table = "*"

var allChanged = change{table: allTables}

// parseChanges decodes the payload of a message on cacheTopic.
func parseChanges(payload string) []change {
	if table, key, ok := strings.Cut(payload, " "); ok {
		return []change{{Table(table), key}}
	}
	return nil
}

// summaryState is a store's copy of a [Summary].
//
// A reader loads every changed key from its own snapshot, which may be older than
// the change. It therefore clears only the changes whose writes finished before the
// reader's transaction began.
type summaryState struct {
	tables []Table

	mu    sync.Mutex // held while value is updated or used
	value any

	// These fields are guarded by cache.mu.
	changes map[change]int64 // cache version after the key's latest change
	resetAt time.Time
}

func (s *summaryState) dependsOn(c change) bool {
	return c == allChanged || slices.Contains(s.tables, c.table)
}

func (s *summaryState) reset(version int64) { s.changes = map[change]int64{allChanged: version} }

// summary returns the state of a summary, which it resets if it is new or too old.
func (c *cache) summary(def any, tables []Table, now time.Time) *summaryState {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.summaries[def]
	if s == nil {
		s = &summaryState{tables: tables}
		c.summaries[def] = s
	}
	if s.changes == nil || now.Sub(s.resetAt).Abs() >= maxSummaryAge {
		s.reset(c.version)
		s.resetAt = now
	}
	return s
}

// changedKeys returns the keys that s must load again, including those of writes
// that may or may not have committed yet.
func (c *cache) changedKeys(s *summaryState) map[Table][]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	keys := map[Table][]string{}
	for ch := range s.changes {
		keys[ch.table] = append(keys[ch.table], ch.key)
	}
	for ch := range c.committing {
		if _, listed := s.changes[ch]; !listed && s.dependsOn(ch) {
			keys[ch.table] = append(keys[ch.table], ch.key)
		}
	}
	return keys
}

// clearChanges discards the changes up to the given cache version.
func (c *cache) clearChanges(s *summaryState, version int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// Build a new map instead of deleting entries, because iterating over a map takes
	// time in proportion to its largest size so far.
	remaining := map[change]int64{}
	for ch, v := range s.changes {
		if v > version {
			remaining[ch] = v
		}
	}
	s.changes = remaining
}

// markLocked records changes in the summaries, at the current cache version.
func (c *cache) markLocked(changes []change) {
	for _, s := range c.summaries {
		for _, ch := range changes {
			if s.dependsOn(ch) {
				s.changes[ch] = c.version
			}
		}
		if len(s.changes) > maxSummaryChanges {
			s.reset(c.version)
		}
	}
}
