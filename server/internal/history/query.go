package history

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/app"
	"github.com/beckon-fleet/beckon/server/internal/deployment"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Node implements [api.GetNodeMetrics].
func (s *Service) Node(ctx context.Context, req api.NodeMetricsRequest) (res api.MetricsHistory, err error) {
	var n node.Row
	err = s.store.View(ctx, func(tx *store.Tx) error {
		n, err = node.Find(tx, req.Node)
		return err
	})
	if err != nil {
		return res, err
	}
	if n.Kind == api.NodeKindKubernetes {
		return res, api.Errorf(api.NotFound, "%s is a Kubernetes cluster, which reports no metrics", n.Name)
	}
	ids := []string{n.ID}
	buffers := s.copyBuffers(ids)
	err = s.store.View(ctx, func(tx *store.Tx) error {
		w, err := s.window(tx, req.MetricsRange, ids, buffers)
		if err != nil {
			return err
		}
		var nodeKey seriesKey
		series, err := s.read(tx, n.ID, buffers[0], w, func(key seriesKey) bool { return key == nodeKey })
		res = w.response()
		res.Series = w.series(n.Name, nodeKey, series[nodeKey])
		return err
	})
	return res, err
}

// App implements [api.GetAppMetrics].
func (s *Service) App(ctx context.Context, req api.AppMetricsRequest) (res api.MetricsHistory, err error) {
	var name string
	var nodes []deployment.Node
	err = s.store.View(ctx, func(tx *store.Tx) error {
		if name, err = app.Name(tx, req.App); err != nil {
			return err
		}
		if req.Node == "" {
			nodes, err = deployment.Nodes(tx, name)
			return err
		}
		n, err := node.Find(tx, req.Node)
		nodes = []deployment.Node{{ID: n.ID, Name: n.Name}}
		return err
	})
	if err != nil {
		return res, err
	}
	ids := make([]string, min(len(nodes), api.MaxMetricInstances))
	for i := range ids {
		ids[i] = nodes[i].ID
	}
	match := func(key seriesKey) bool {
		return key.appOrDeployment == name && key.service == cmp.Or(req.Service, key.service)
	}
	buffers := s.copyBuffers(ids)
	err = s.store.View(ctx, func(tx *store.Tx) error {
		w, err := s.window(tx, req.MetricsRange, ids, buffers)
		if err != nil {
			return err
		}
		res = w.response()
		res.Omitted = len(nodes)
		for i, remaining := 0, api.MaxMetricInstances; i < len(ids) && remaining > 0; i++ {
			series, err := s.read(tx, ids[i], buffers[i], w, match)
			if err != nil {
				return err
			}
			for _, key := range sortedKeys(series)[:min(remaining, len(series))] {
				res.Series = append(res.Series, w.series(nodes[i].Name, key, series[key])...)
			}
			if remaining -= len(series); remaining >= 0 {
				res.Omitted--
			}
		}
		return nil
	})
	return res, err
}

// window returns the time axis for a query on the given nodes.
func (s *Service) window(tx *store.Tx, r api.MetricsRange, nodeIDs []string, buffers []*chunk) (window, error) {
	from, to, err := timeRange(r, tx.Now)
	if err != nil {
		return window{}, err
	}
	var intervalS int64
	for i, id := range nodeIDs {
		var stored int64
		args := levelFor(from, tx.Now).chunkQueryArgs(id, from, to)
		if err := tx.QueryRow(`SELECT COALESCE(MAX(interval_s), 0)`+fromChunksSQL, args...).Scan(&stored); err != nil {
			return window{}, fmt.Errorf("read sampling interval: %w", err)
		}
		intervalS = max(intervalS, stored, buffers[i].intervalS)
	}
	// A sample is sent with the next heartbeat, and the heartbeat interval has jitter.
	maxGap := intervalS + 2*int64(s.heartbeatInterval().Seconds())
	return newWindow(from, to, int64(r.StepS), maxGap, tx.Now), nil
}

// read returns a node's stored and buffered points in w for the series that match.
func (s *Service) read(
	tx *store.Tx, nodeID string, buffered *chunk, w window, match func(seriesKey) bool,
) (map[seriesKey][]point, error) {
	chunks, err := s.load(tx, nodeID, w.level, w.start, w.end, match)
	if err != nil {
		return nil, err
	}
	changed, err := s.merge(tx, nodeID, buffered)
	if err != nil {
		return nil, err
	}
	maps.Copy(chunks, changed[w.level])
	series := map[seriesKey][]point{}
	for _, start := range slices.Sorted(maps.Keys(chunks)) {
		for key, points := range chunks[start].series {
			if points = between(points, w.start, w.end); len(points) > 0 && match(key) {
				series[key] = append(series[key], points...)
			}
		}
	}
	return series, nil
}
