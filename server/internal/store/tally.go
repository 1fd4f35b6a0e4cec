package store

import (
	"maps"
	"sync"
	"time"
)

// Stats is what this process has stored since it opened the database.
type Stats struct {
	Updates  int            // that were committed
	Duration time.Duration  // all of them, from the call until they were durable
	Counters map[string]int // by the words of Tx.Count
}

type tally struct {
	mu sync.Mutex
	Stats
}

// Stats is how things stand now.
func (s *Store) Stats() Stats {
	s.tally.mu.Lock()
	defer s.tally.mu.Unlock()
	now := s.tally.Stats
	now.Counters = maps.Clone(now.Counters)
	return now
}

// add takes in an update that is durable.
func (t *tally) add(tx *Tx, took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.Updates++
	t.Duration += took
	if t.Counters == nil {
		t.Counters = map[string]int{}
	}
	for _, what := range tx.counted {
		t.Counters[what]++
	}
}
