package store

import (
	"maps"
	"sync"
	"time"
)

// Stats describes the writes committed since the Store was opened.
type Stats struct {
	Updates  int            // number of committed write transactions
	Duration time.Duration  // their total latency, including time spent waiting
	Counters map[string]int // totals by the name passed to Tx.IncrementCounter
}

type statsRecorder struct {
	mu sync.Mutex
	Stats
}

// Stats returns a copy of the current statistics.
func (s *Store) Stats() Stats {
	s.stats.mu.Lock()
	defer s.stats.mu.Unlock()
	stats := s.stats.Stats
	stats.Counters = maps.Clone(stats.Counters)
	return stats
}

// add records a committed transaction.
func (r *statsRecorder) add(tx *Tx, latency time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Updates++
	r.Duration += latency
	if r.Counters == nil {
		r.Counters = map[string]int{}
	}
	for _, name := range tx.counters {
		r.Counters[name]++
	}
}
