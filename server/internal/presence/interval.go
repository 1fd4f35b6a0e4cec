package presence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	// The heartbeat interval grows by [api.HeartbeatInterval] for every nodesPerStep
	// nodes.
	nodesPerStep = 5000
	// maxAdaptiveInterval is the longest interval at which heartbeats still deliver
	// every metrics sample.
	maxAdaptiveInterval = api.MetricsInterval
	// reconnectTimePerNode allows for the TLS handshakes and first requests of a fleet
	// that reconnects at once. A server with one CPU core needs about half this time.
	reconnectTimePerNode = 10 * time.Millisecond
	// longestSetting names the row of the settings table that holds
	// intervals.longest in seconds. The row is absent until the interval exceeds the
	// default.
	longestSetting = "longest_heartbeat_interval_s"
)

// IntervalFor returns the heartbeat interval for a fleet with the given number of
// joined nodes.
func IntervalFor(nodes int) time.Duration {
	steps := max(1, (nodes+nodesPerStep-1)/nodesPerStep)
	return min(time.Duration(steps)*api.HeartbeatInterval, maxAdaptiveInterval)
}

// intervals holds the heartbeat intervals in use. An agent receives a new interval
// only with its next heartbeat, so timeouts are based on the longest interval.
type intervals struct {
	fixed   time.Duration // 0 if the interval depends on the size of the fleet
	current atomic.Int64  // the interval that is sent to agents
	longest atomic.Int64  // the longest interval that an agent may still be using; >= current
	nodes   atomic.Int64  // size of the fleet

	changedAt time.Time // when current last changed; used only by UpdateInterval
}

// Interval returns how often agents should send heartbeats.
func (t *Tracker) Interval() time.Duration { return time.Duration(t.intervals.current.Load()) }

// LongestInterval returns the longest heartbeat interval that an agent may be
// using. It exceeds [Tracker.Interval] for a while after the interval was shortened.
func (t *Tracker) LongestInterval() time.Duration { return time.Duration(t.intervals.longest.Load()) }

// OfflineAfter returns the time without a heartbeat after which a node is offline.
func (t *Tracker) OfflineAfter() time.Duration { return api.OfflineAfter(t.LongestInterval()) }

// reconnectPeriod returns how long nodes have to reconnect after an interruption.
func (t *Tracker) reconnectPeriod() time.Duration {
	return max(t.OfflineAfter(), time.Duration(t.intervals.nodes.Load())*reconnectTimePerNode)
}

// UpdateInterval adapts the heartbeat interval to the size of the fleet. It must
// be called before requests are served and then periodically, but not
// concurrently.
//
// A longer interval is stored before any agent receives it, so that a restarted
// server waits long enough. The stored value is lowered once every node has either
// received the shorter interval or gone offline.
func (t *Tracker) UpdateInterval(ctx context.Context) error {
	var nodes int
	var stored time.Duration
	err := t.store.View(ctx, func(tx *store.Tx) (err error) {
		if stored, err = loadLongestInterval(tx); err == nil {
			nodes, err = countJoined(tx)
		}
		return err
	})
	if err != nil {
		return err
	}
	t.intervals.nodes.Store(int64(nodes))
	interval := t.intervals.fixed
	if interval == 0 {
		interval = IntervalFor(nodes)
	}
	now := t.clock()
	if interval != t.Interval() {
		t.intervals.changedAt = now
	}
	longest := max(interval, stored)
	if t.IdleTime(t.intervals.changedAt, now) >= api.OfflineAfter(stored) {
		longest = interval
	}
	// Timeouts do not shrink below those of the default interval.
	if next := max(longest, api.HeartbeatInterval); next != stored {
		if err := t.storeLongestInterval(ctx, next); err != nil {
			return err
		}
	}
	t.intervals.longest.Store(int64(longest))
	t.intervals.current.Store(int64(interval))
	return nil
}

func countJoined(tx *store.Tx) (int, error) {
	return store.Cached(tx, "joined nodes", func() (n int, err error) {
		err = tx.QueryRow(`SELECT COUNT(*) FROM nodes WHERE status IN ('active', 'awaiting_approval')`).Scan(&n)
		if err != nil {
			return 0, fmt.Errorf("count joined nodes: %w", err)
		}
		return n, nil
	})
}

func loadLongestInterval(tx *store.Tx) (time.Duration, error) {
	seconds := api.HeartbeatInterval.Seconds()
	err := tx.QueryRow(`SELECT value FROM settings WHERE name = $1`, longestSetting).Scan(store.JSON(&seconds))
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return 0, fmt.Errorf("read the heartbeat interval: %w", err)
	}
	return time.Duration(seconds * float64(time.Second)), nil
}

func (t *Tracker) storeLongestInterval(ctx context.Context, interval time.Duration) error {
	return t.store.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Exec(`
			INSERT INTO settings (name, value) VALUES ($1, $2)
			ON CONFLICT (name) DO UPDATE SET value = excluded.value`, longestSetting, store.JSON(interval.Seconds()))
		if err != nil {
			return fmt.Errorf("store the heartbeat interval: %w", err)
		}
		return nil
	})
}
