package httpapi

import (
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/metric"
	"github.com/beckon-fleet/beckon/server/internal/rest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// bindInventoryRoutes binds the agent endpoints for a cluster's inventory.
func (s *Server) bindInventoryRoutes(r *rest.Router) {
	rest.Bind(r, api.BeginSnapshot, s.svc.Inventories.Begin)
	rest.Bind(r, api.PutSnapshotChunk, s.svc.Inventories.PutChunk)
	rest.Bind(r, api.CommitSnapshot, s.svc.Inventories.Commit)
	rest.Bind(r, api.PostInventoryDelta, s.svc.Inventories.PostDelta)
	rest.Bind(r, api.PutInventoryStatus, s.svc.Inventories.PutStatus)
}

// bindClusterRoutes binds the operator endpoints for Kubernetes clusters.
func (s *Server) bindClusterRoutes(r *rest.Router) {
	rest.BindList(r, api.ListClusters, s.svc.Clusters.List)
	rest.Bind(r, api.GetCluster, s.svc.Clusters.Get)
	rest.Bind(r, api.UpdateCluster, s.svc.Clusters.Update)
	rest.BindList(r, api.ListClusterResources, s.svc.Clusters.ListResources)
}

// collectClusters adds the state and size of each active cluster's inventory.
func (s *Server) collectClusters(tx *store.Tx, snapshot *metric.Snapshot) error {
	if s.cfg.NoPerNodeMetrics {
		return nil
	}
	clusters, err := s.svc.Clusters.ListActive(tx)
	if err != nil {
		return err
	}
	for _, c := range clusters {
		snapshot.Add(metric.InventoryCurrent, boolToFloat(c.Inventory.State == api.InventoryCurrent), c.Name)
		snapshot.AddTime(metric.InventoryUpdated, c.Inventory.UpdatedAt, c.Name)
		for kind, n := range c.Inventory.Counts {
			snapshot.Add(metric.InventoryResources, float64(n), c.Name, string(kind))
		}
		for _, collector := range c.Inventory.Collectors {
			failing := boolToFloat(collector.State == api.CollectorFailing)
			snapshot.Add(metric.InventoryCollectorFailing, failing, c.Name, string(collector.Name))
		}
	}
	return nil
}
