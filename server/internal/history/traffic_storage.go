package history

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/app"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// TrafficFlushInterval is how often [Traffic.Flush] must be called. Most calls
// have nothing to write.
const TrafficFlushInterval = 15 * time.Second

const (
	trafficScale = 1000 // values are stored in thousandths
	// maxTrafficValue limits what one flush adds to a column, so that a compromised
	// node cannot make the column overflow and block later flushes.
	maxTrafficValue = 1e15
	maxMinutesPerTx = 250
)

// trafficLevels are the resolutions of the table app_traffic, in which each row
// holds a single point.
var trafficLevels = []level{{minute, minute, rawLevel.retention}, {hour, hour, hourlyLevel.retention}}

// Flush stores the buffered per-minute counts, for those minutes whose samples every
// node should have sent by now. Counts that it fails to store remain buffered.
func (t *Traffic) Flush(ctx context.Context) error {
	return t.flush(ctx, roundDown(t.clock().Add(-api.MetricsInterval).Unix(), minute))
}

// FlushAll is like [Traffic.Flush], but also stores the counts of recent minutes that
// may still receive samples. Call it at shutdown.
func (t *Traffic) FlushAll(ctx context.Context) error { return t.flush(ctx, math.MaxInt64) }

// A trafficBatch holds the per-minute counts that one transaction stores.
type trafficBatch struct {
	id        string
	createdAt int64
	keys      []appMinute // sorted, so that servers lock rows in the same order
	counts    map[appMinute]TrafficCounts
}

func (t *Traffic) flush(ctx context.Context, before int64) error {
	t.mu.Lock()
	batches := t.failed
	t.failed = nil
	t.mu.Unlock()
	if err := t.storeBatches(ctx, batches); err != nil {
		return err
	}
	batches = nil
	pending := t.takePending(before)
	keys := slices.SortedFunc(maps.Keys(pending), func(a, b appMinute) int {
		return cmp.Or(cmp.Compare(a.app, b.app), cmp.Compare(a.start, b.start))
	})
	for keys := range slices.Chunk(keys, maxMinutesPerTx) {
		batches = append(batches, trafficBatch{rand.Text(), t.clock().Unix(), keys, pending})
	}
	return t.storeBatches(ctx, batches)
}

// storeBatches stores each batch in its own transaction. After an error, it adds the
// failed batch and the remaining ones to t.failed, for the next flush to retry.
func (t *Traffic) storeBatches(ctx context.Context, batches []trafficBatch) error {
	for i, b := range batches {
		if err := t.store.Update(ctx, func(tx *store.Tx) error { return t.storeBatch(tx, b) }); err != nil {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.failed = append(t.failed, batches[i:]...)
			return fmt.Errorf("store traffic: %w", err)
		}
	}
	return nil
}

func (t *Traffic) storeBatch(tx *store.Tx, b trafficBatch) error {
	// With a shared database, an earlier attempt may have committed although its
	// response was lost. Record the batch ID so that the counts are added only once.
	if t.store.Bus().MultiServer() {
		first, err := tx.ExecAffected(`
			INSERT INTO app_traffic_batches (id, created_at) VALUES ($1, $2) ON CONFLICT (id) DO NOTHING`,
			b.id, b.createdAt*1000)
		if err != nil || !first {
			return err
		}
	}
	for _, key := range b.keys {
		if err := addTraffic(tx, key, b.counts[key]); err != nil {
			return err
		}
	}
	return nil
}

// takePending removes and returns the buffered counts of the minutes that start before
// the given time, in Unix seconds.
func (t *Traffic) takePending(before int64) map[appMinute]TrafficCounts {
	t.mu.Lock()
	defer t.mu.Unlock()
	taken := map[appMinute]TrafficCounts{}
	for key, counts := range t.pending {
		if key.start < before {
			taken[key] = counts
			delete(t.pending, key)
		}
	}
	return taken
}

func addTraffic(tx *store.Tx, key appMinute, c TrafficCounts) error {
	scale := func(v float64) int64 { return int64(min(math.Round(v*trafficScale), maxTrafficValue)) }
	for _, l := range trafficLevels {
		_, err := tx.Exec(`
			INSERT INTO app_traffic AS t
				(app, resolution_s, start_at, requests, client_errors, server_errors, slow_requests, duration_ms)
			VALUES ($1, $2, $3, $4, $5, $6, $7, $8)
			ON CONFLICT (app, resolution_s, start_at) DO UPDATE SET requests = t.requests + $4,
				client_errors = t.client_errors + $5, server_errors = t.server_errors + $6,
				slow_requests = t.slow_requests + $7, duration_ms = t.duration_ms + $8`,
			key.app, l.resolution, roundDown(key.start, l.resolution)*1000,
			scale(c.Requests), scale(c.Status4xx), scale(c.Status5xx), scale(c.Slow), scale(c.DurationMS))
		if err != nil {
			return err
		}
	}
	return nil
}

// Prune deletes expired history. It also drops the totals of hosts that no node has
// routed for a day, and buffered counts that could not be stored within a day.
func (t *Traffic) Prune(ctx context.Context) error {
	cutoff := t.clock().Unix() - day
	t.takePending(cutoff)
	t.mu.Lock()
	maps.DeleteFunc(t.hosts, func(_ string, h HostTotal) bool { return h.sampledAt < cutoff })
	t.failed = slices.DeleteFunc(t.failed, func(b trafficBatch) bool { return b.createdAt < cutoff })
	t.mu.Unlock()
	err := t.store.Update(ctx, func(tx *store.Tx) error {
		_, err := tx.Exec(`DELETE FROM app_traffic_batches WHERE created_at < $1`, (cutoff-day)*1000)
		return err
	})
	if err != nil {
		return fmt.Errorf("prune traffic batches: %w", err)
	}
	return prune(ctx, t.store, trafficLevels, `
		DELETE FROM app_traffic WHERE (app, resolution_s, start_at) IN (
			SELECT app, resolution_s, start_at FROM app_traffic
			WHERE resolution_s = $1 AND start_at <= $2 LIMIT $3)`)
}

// App implements [api.GetAppTraffic]. It reads only what has been flushed.
func (t *Traffic) App(ctx context.Context, req api.AppTrafficRequest) (res api.MetricsHistory, err error) {
	err = t.store.View(ctx, func(tx *store.Tx) error {
		name, err := app.Name(tx, req.App)
		if err != nil {
			return err
		}
		from, to, err := timeRange(req.MetricsRange, tx.Now)
		if err != nil {
			return err
		}
		w := newWindow(from, to, roundUp(int64(req.StepS), minute), minute, tx.Now)
		steps, err := readTraffic(tx, name, w)
		if err != nil {
			return fmt.Errorf("read traffic: %w", err)
		}
		res = w.response()
		res.Series = trafficSeries(name, steps)
		res.Deploys, err = readDeploys(tx, name, w)
		return err
	})
	return res, err
}

func readDeploys(tx *store.Tx, appName string, w window) ([]api.DeployMarker, error) {
	rows, err := tx.Query(`
		SELECT r.number, r.created_at FROM apps a JOIN revisions r ON r.app_id = a.id
		WHERE a.name = $1 AND r.created_at >= $2 AND r.created_at < $3 ORDER BY r.number`,
		appName, w.start*1000, w.end*1000)
	if err != nil {
		return nil, fmt.Errorf("list deploys: %w", err)
	}
	return store.Collect(rows, func(row store.Scanner) (api.DeployMarker, error) {
		var number, at int64
		err := row.Scan(&number, &at)
		return api.DeployMarker{Revision: number, At: time.UnixMilli(at).UTC()}, err
	})
}

type trafficStep struct {
	TrafficCounts
	seconds float64 // time that the counts cover; 0 if there is no data
}

func readTraffic(tx *store.Tx, appName string, w window) ([]trafficStep, error) {
	// The latest step may be incomplete. Its rates are computed over the time up to
	// the end of the last stored minute, so that they do not appear too low.
	var lastMinute int64
	err := tx.QueryRow(`SELECT COALESCE(MAX(start_at) / 1000, $3) FROM app_traffic
		WHERE app = $1 AND resolution_s = $2`, appName, minute, w.end).Scan(&lastMinute)
	if err != nil {
		return nil, err
	}
	rows, err := tx.Query(`
		SELECT start_at / 1000, requests, client_errors, server_errors, slow_requests, duration_ms
		FROM app_traffic WHERE app = $1 AND resolution_s = $2 AND start_at >= $3 AND start_at < $4`,
		appName, max(w.level.resolution, minute), w.start*1000, w.end*1000)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	steps := make([]trafficStep, (w.end-w.start)/w.step)
	for rows.Next() {
		var at int64
		var c TrafficCounts
		if err := rows.Scan(&at, &c.Requests, &c.Status4xx, &c.Status5xx, &c.Slow, &c.DurationMS); err != nil {
			return nil, err
		}
		i, seconds := (at-w.start)/w.step, min(w.step, lastMinute+minute-roundDown(at, w.step))
		steps[i] = trafficStep{steps[i].plusScaled(c, 1.0/trafficScale), float64(seconds)}
	}
	return steps, rows.Err()
}

func trafficSeries(appName string, steps []trafficStep) []api.MetricSeries {
	ratio := func(metric string, terms func(trafficStep) (dividend, divisor float64)) api.MetricSeries {
		values := make([]*float64, len(steps))
		for i, step := range steps {
			if dividend, divisor := terms(step); divisor > 0 {
				values[i] = new(dividend / divisor)
			}
		}
		return api.MetricSeries{Metric: metric, App: appName, Values: values}
	}
	return []api.MetricSeries{
		ratio(api.MetricRequests, func(s trafficStep) (_, _ float64) { return s.Requests, s.seconds }),
		ratio(api.MetricClientErrors, func(s trafficStep) (_, _ float64) { return s.Status4xx, s.seconds }),
		ratio(api.MetricServerErrors, func(s trafficStep) (_, _ float64) { return s.Status5xx, s.seconds }),
		ratio(api.MetricSlowRequests, func(s trafficStep) (_, _ float64) { return s.Slow, s.seconds }),
		ratio(api.MetricLatency, func(s trafficStep) (_, _ float64) { return s.DurationMS, s.Requests }),
	}
}
