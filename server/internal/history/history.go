// Package history stores and queries the resource usage of nodes and instances
// over time, and the HTTP [Traffic] of apps.
//
// [Service.RecordAt] buffers samples in memory, and [Service.Flush] merges them into
// chunks in the database. Queries read both. If there are several servers, each
// buffers the samples of all nodes; storing a sample twice has no effect.
package history

import (
	"cmp"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/bus"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// maxBufferedPoints limits the length of each buffered series while the database
// rejects writes. At the shortest sampling interval, the limit covers twice the time
// that it takes to flush every node's buffer.
const maxBufferedPoints = 2 * flushesPerCycle * int(FlushInterval/time.Second) / rawResolution

// flushTopic is the bus topic on which a server that has started or reconnected
// asks the others to store their buffers. The payload is empty.
const flushTopic = "history-flush"

// Service records samples and implements the metrics history endpoints. It is
// safe for concurrent use.
type Service struct {
	store             *store.Store
	heartbeatInterval func() time.Duration
	log               *slog.Logger
	dropped           atomic.Int64
	flushAll          atomic.Bool // another server lacks samples that are buffered here

	mu             sync.Mutex
	buffers        map[string]*buffer // by node ID
	buffersCreated int64
}

// A buffer holds the samples of one node that are not stored yet.
type buffer struct {
	*chunk
	order    int64 // position in the flush queue
	latestAt int64 // time of the latest sample
}

// New returns a Service for agents that send a heartbeat every heartbeatInterval.
func New(st *store.Store, heartbeatInterval func() time.Duration, log *slog.Logger) *Service {
	s := &Service{
		store: st, heartbeatInterval: heartbeatInterval, log: log,
		buffers: map[string]*buffer{},
	}
	st.Bus().Subscribe(flushTopic, bus.Handler{
		Receive: func(string) { s.flushAll.Store(true) },
		Resync:  func() { st.Bus().Publish(flushTopic, "") },
	})
	return s
}

// RecordAt buffers a sample that this server or another one received at the given
// time. It does not use the database. It keeps only a node's first sample in each
// 10-second period.
func (s *Service) RecordAt(nodeID string, receivedAt time.Time, m api.Metrics) {
	at := roundDown(receivedAt.Unix(), rawResolution)
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.buffers[nodeID]
	if b == nil {
		s.buffersCreated++
		b = &buffer{chunk: newChunk(), order: s.buffersCreated}
		s.buffers[nodeID] = b
	}
	if b.latestAt == at {
		return
	}
	b.latestAt = at
	b.intervalS = max(b.intervalS, cmp.Or(int64(m.IntervalS), int64(api.MetricsInterval.Seconds())))
	add := func(key seriesKey, values [3]int64) {
		if len(b.series[key]) >= maxBufferedPoints || !b.put(key, point{at, values}) {
			s.dropped.Add(1)
		}
	}
	if n := m.Node; n != nil {
		add(seriesKey{}, [3]int64{
			scaled(n.CPUPct, nodeColumns[0]),
			scaled(n.MemUsed, nodeColumns[1]),
			scaled(n.DiskUsed, nodeColumns[2]),
		})
	}
	for _, i := range m.Instances {
		add(seriesKey{i.DeploymentID, i.Service, max(i.Replica, 1)}, [3]int64{
			scaled(i.CPUCores, instanceColumns[0]),
			scaled(i.MemBytes, instanceColumns[1]),
		})
	}
}

func scaled[T int64 | float64](value *T, c column) int64 {
	if value == nil {
		return missing
	}
	return int64(math.Round(float64(*value) * c.scale))
}

// Dropped returns the number of node and instance samples that were discarded
// because a node's buffer was full.
func (s *Service) Dropped() int64 { return s.dropped.Load() }

// copyBuffers returns a copy of each node's buffer. To see every sample, call it
// before starting the transaction that reads the stored samples.
func (s *Service) copyBuffers(nodeIDs []string) []*chunk {
	s.mu.Lock()
	defer s.mu.Unlock()
	copies := make([]*chunk, len(nodeIDs))
	for i, id := range nodeIDs {
		copies[i] = newChunk()
		if b := s.buffers[id]; b != nil {
			copies[i].intervalS = b.intervalS
			for key, points := range b.series {
				copies[i].series[key] = slices.Clone(points)
			}
		}
	}
	return copies
}

// discardStored removes stored points from a node's buffer.
func (s *Service) discardStored(nodeID string, stored *chunk) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.buffers[nodeID]
	if b == nil {
		return
	}
	for key, points := range stored.series {
		b.series[key] = slices.DeleteFunc(b.series[key], func(p point) bool {
			_, found := searchPoints(points, p.at)
			return found
		})
		if len(b.series[key]) == 0 {
			delete(b.series, key)
		}
	}
	if len(b.series) == 0 {
		delete(s.buffers, nodeID)
	}
}

// flushOrder returns the IDs of the nodes that have a buffer, oldest buffer first.
func (s *Service) flushOrder() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Keys(s.buffers), func(a, b string) int {
		return cmp.Compare(s.buffers[a].order, s.buffers[b].order)
	})
}

func roundDown(n, unit int64) int64 { return n - n%unit }

func roundUp(n, unit int64) int64 { return roundDown(n+unit-1, unit) }
