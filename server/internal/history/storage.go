package history

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Durations in seconds, the unit of all times in this package.
const (
	rawResolution = 10
	minute        = 60
	hour          = 60 * minute
	day           = 24 * hour
)

// A level is a resolution at which points are stored.
type level struct {
	resolution int64 // time per point
	period     int64 // time per chunk
	retention  int64
}

// A chunk of raw samples covers one hour, so it is averaged into exactly one point of the
// hourly level. Raw samples are retained for an extra hour, so that a query for the last
// day can still use them after its range is rounded out to a multiple of its step.
var (
	rawLevel    = level{rawResolution, hour, int64(api.RawMetricsRetention.Seconds()) + hour}
	hourlyLevel = level{hour, day, int64(api.MetricsRetention.Seconds())}
)

// FlushInterval is how often [Service.Flush] must be called.
const FlushInterval = time.Minute

const (
	flushesPerCycle  = 10 // flushes needed to store every node's buffer
	minNodesPerFlush = 100

	// These limits keep a transaction from blocking other writers for long.
	maxNodesPerTx   = 50
	maxBytesPerTx   = 1 << 20 // may be exceeded by the data of one node
	maxDeletesPerTx = 500
)

// Flush writes buffered samples to the database, starting with the nodes whose buffers
// are oldest. It covers all nodes in a small fleet, and a tenth of them in a large one.
// After a failure, the samples remain buffered.
func (s *Service) Flush(ctx context.Context) error {
	if s.flushAll.Swap(false) {
		return s.FlushAll(ctx)
	}
	nodeIDs := s.flushOrder()
	n := max(minNodesPerFlush, len(nodeIDs)/flushesPerCycle+1)
	return s.flush(ctx, nodeIDs[:min(n, len(nodeIDs))])
}

// FlushAll stores all buffers. Call it at shutdown.
func (s *Service) FlushAll(ctx context.Context) error { return s.flush(ctx, s.flushOrder()) }

func (s *Service) flush(ctx context.Context, nodeIDs []string) error {
	for len(nodeIDs) > 0 {
		next := nodeIDs[:min(maxNodesPerTx, len(nodeIDs))]
		slices.Sort(next) // so that servers lock rows in the same order
		buffers := s.copyBuffers(next)
		var done int
		err := s.store.Update(ctx, func(tx *store.Tx) error {
			written := 0
			for done = 0; done < len(buffers) && written < maxBytesPerTx; done++ {
				n, err := s.write(tx, nodeIDs[done], buffers[done])
				if err != nil {
					return err
				}
				written += n
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("store metrics: %w", err)
		}
		for i := range done {
			s.discardStored(nodeIDs[i], buffers[i])
		}
		nodeIDs = nodeIDs[done:]
	}
	return nil
}

// write stores a node's buffered samples and returns the number of bytes written.
func (s *Service) write(tx *store.Tx, nodeID string, buffered *chunk) (written int, err error) {
	changed, err := s.merge(tx, nodeID, buffered)
	if err != nil {
		return 0, err
	}
	for l, chunks := range changed {
		for start, c := range chunks {
			data := c.encode()
			_, err := tx.Exec(`
				INSERT INTO metric_chunks (node_id, resolution_s, start_at, interval_s, data)
				VALUES ($1, $2, $3, $4, $5)
				ON CONFLICT (node_id, resolution_s, start_at) DO UPDATE SET interval_s = $4, data = $5`,
				nodeID, l.resolution, start*1000, c.intervalS, data)
			if err != nil {
				return 0, err
			}
			written += len(data)
		}
	}
	return written, nil
}

// chunkSet holds chunks of one node and level by their start time.
type chunkSet map[int64]*chunk

// merge returns the chunks that a node's buffered samples change, without storing
// them. Merging a sample that is already stored has no effect.
func (s *Service) merge(tx *store.Tx, nodeID string, buffered *chunk) (map[level]chunkSet, error) {
	verified, err := resolveApps(tx, nodeID, buffered)
	if err != nil {
		return nil, err
	}
	samples, err := s.mergeLevel(tx, nodeID, rawLevel, verified)
	if err != nil {
		return nil, err
	}
	averages := newChunk()
	averages.intervalS = buffered.intervalS
	for start, c := range samples {
		for key, points := range c.series {
			averages.put(key, point{start, [3]int64{mean(points, 0), mean(points, 1), mean(points, 2)}})
		}
	}
	rollups, err := s.mergeLevel(tx, nodeID, hourlyLevel, averages)
	return map[level]chunkSet{rawLevel: samples, hourlyLevel: rollups}, err
}

// mergeLevel loads the chunks that the points of src belong to and adds the points.
func (s *Service) mergeLevel(tx *store.Tx, nodeID string, l level, src *chunk) (chunkSet, error) {
	chunks := chunkSet{}
	for _, key := range sortedKeys(src.series) {
		for _, p := range src.series[key] {
			start := roundDown(p.at, l.period)
			if chunks[start] == nil {
				stored, err := s.load(tx, nodeID, l, start, start+l.period, anySeries)
				if err != nil {
					return nil, err
				}
				chunks[start] = newChunk()
				maps.Copy(chunks, stored)
				chunks[start].intervalS = max(chunks[start].intervalS, src.intervalS)
			}
			chunks[start].put(key, p)
		}
	}
	return chunks, nil
}

func anySeries(seriesKey) bool { return true }

// resolveApps replaces the deployment IDs in a buffer with app names. It drops
// series of services that were not deployed to the node. If two deployments
// report the same replica at the same time, the newer deployment's sample is
// used.
func resolveApps(tx *store.Tx, nodeID string, buffered *chunk) (*chunk, error) {
	verified := newChunk()
	verified.intervalS = buffered.intervalS
	var id, app string
	var services []string
	for _, key := range sortedKeys(buffered.series) { // the node's own series, then deployments, oldest first
		points := buffered.series[key]
		if key.appOrDeployment != id {
			var err error
			id = key.appOrDeployment
			app, services, err = deployment.Services(tx, nodeID, id)
			if err != nil {
				return nil, err
			}
		}
		if key.service == "" && len(services) == 1 { // agents may omit the service name
			key.service = services[0]
		}
		if key != (seriesKey{}) && !slices.Contains(services, key.service) {
			continue
		}
		key.appOrDeployment = app
		for _, p := range points {
			verified.put(key, p)
		}
	}
	return verified, nil
}

// load reads the matching series of the chunks that overlap [from, to). It skips
// a malformed chunk, which would otherwise block every flush.
func (s *Service) load(
	tx *store.Tx, nodeID string, l level, from, to int64, match func(seriesKey) bool,
) (chunkSet, error) {
	rows, err := tx.Query(`SELECT start_at / 1000, interval_s, data`+fromChunksSQL, l.chunkQueryArgs(nodeID, from, to)...)
	if err != nil {
		return nil, fmt.Errorf("read metrics: %w", err)
	}
	defer rows.Close()
	chunks := chunkSet{}
	for rows.Next() {
		var start, intervalS int64
		var data []byte
		if err := rows.Scan(&start, &intervalS, &data); err != nil {
			return nil, fmt.Errorf("read metrics: %w", err)
		}
		series, err := decode(data, match)
		if err != nil {
			s.log.Warn("skipping stored metrics", "node", nodeID, "start", time.Unix(start, 0), "err", err)
			continue
		}
		chunks[start] = &chunk{intervalS, series}
	}
	return chunks, rows.Err()
}

const fromChunksSQL = `
	FROM metric_chunks WHERE node_id = $1 AND resolution_s = $2 AND start_at > $3 AND start_at < $4`

// chunkQueryArgs returns the arguments with which fromChunksSQL selects the chunks that
// overlap [from, to).
func (l level) chunkQueryArgs(nodeID string, from, to int64) []any {
	return []any{nodeID, l.resolution, (from - l.period) * 1000, to * 1000}
}

// Prune deletes the chunks in which every point has expired.
func (s *Service) Prune(ctx context.Context) error {
	return prune(ctx, s.store, []level{rawLevel, hourlyLevel}, `
		DELETE FROM metric_chunks WHERE (node_id, resolution_s, start_at) IN (
			SELECT node_id, resolution_s, start_at FROM metric_chunks
			WHERE resolution_s = $1 AND start_at <= $2 LIMIT $3)`)
}

// prune repeats a DELETE statement for each level until it has no effect. The
// statement's parameters are the resolution, the latest expired start time and a
// row limit.
func prune(ctx context.Context, st *store.Store, levels []level, statement string) error {
	for _, l := range levels {
		for deleted := true; deleted; {
			err := st.Update(ctx, func(tx *store.Tx) (err error) {
				deleted, err = tx.ExecAffected(statement,
					l.resolution, (tx.Now.Unix()-l.retention-l.period)*1000, maxDeletesPerTx)
				return err
			})
			if err != nil {
				return fmt.Errorf("prune metrics: %w", err)
			}
		}
	}
	return nil
}

// PurgeNode deletes a node's history and reports whether there was any.
func PurgeNode(tx *store.Tx, nodeID string) (bool, error) {
	return tx.ExecAffected(`DELETE FROM metric_chunks WHERE node_id = $1`, nodeID)
}
