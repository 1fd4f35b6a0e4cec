// Package cluster implements the operator API for Kubernetes clusters and their
// inventories. It also stores the installation details that a cluster's agent reports,
// such as its Helm release. See PROTOCOL.md, "Kubernetes clusters".
package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/inventory"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/nodeconfig"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Service implements the cluster endpoints of the operator API.
type Service struct {
	store   *store.Store
	nodes   *node.Service
	configs *nodeconfig.Service
}

// New returns a Service.
func New(st *store.Store, nodes *node.Service, configs *nodeconfig.Service) *Service {
	return &Service{store: st, nodes: nodes, configs: configs}
}

// List implements [api.ListClusters].
func (s *Service) List(ctx context.Context, req api.ListClustersRequest) (page api.Page[api.Cluster], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		// The sort key includes the ID because names of removed nodes are reused.
		clusters, err := s.query(tx, `
			AND name || ' ' || id > $1 AND (NOT $2 OR status IN ('active', 'awaiting_approval'))
			ORDER BY name || ' ' || id LIMIT $3`, req.After, req.Joined, req.PageLimit()+1)
		if err != nil {
			return err
		}
		page, err = store.Paginate(clusters, req.PageLimit(),
			func(c api.Cluster) string { return c.Name + " " + c.ID })
		return err
	})
	return page, err
}

// ListActive returns the active clusters, sorted by name.
func (s *Service) ListActive(tx *store.Tx) ([]api.Cluster, error) {
	return s.query(tx, `AND status = 'active' ORDER BY name`)
}

func (s *Service) query(tx *store.Tx, clause string, args ...any) ([]api.Cluster, error) {
	rows, err := tx.Query(`SELECT id FROM nodes WHERE kind = 'kubernetes' AND NOT deleted `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("list clusters: %w", err)
	}
	ids, err := store.Collect(rows, store.ScanText)
	clusters := make([]api.Cluster, len(ids))
	for i := 0; i < len(ids) && err == nil; i++ {
		clusters[i], err = s.load(tx, ids[i])
	}
	return clusters, err
}

// Get implements [api.GetCluster].
func (s *Service) Get(ctx context.Context, req api.ClusterRequest) (c api.Cluster, err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		id, err := find(tx, req.Cluster)
		if err == nil {
			c, err = s.load(tx, id)
		}
		return err
	})
	return c, err
}

// ListResources implements [api.ListClusterResources].
func (s *Service) ListResources(
	ctx context.Context, req api.ListClusterResourcesRequest,
) (page api.Page[api.KubeResource], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		id, err := find(tx, req.Cluster)
		if err == nil {
			page, err = inventory.List(tx, id, req)
		}
		return err
	})
	return page, err
}

// Update implements [api.UpdateCluster].
func (s *Service) Update(ctx context.Context, req api.UpdateClusterRequest) (c api.Cluster, err error) {
	err = idempotency.Mutate(ctx, s.store, &c, func(tx *store.Tx) error {
		id, err := find(tx, req.Cluster)
		if err != nil {
			return err
		}
		n, err := s.nodes.Load(tx, id)
		if err != nil {
			return err
		}
		settings := n.Settings
		if req.Tier != nil {
			if err := nodeconfig.CheckTier(n, *req.Tier); err != nil {
				return err
			}
			settings.Tier = req.Tier
		}
		settings.PausedCollectors = editSet(settings.PausedCollectors, req.Pause, req.Resume)
		settings.ExcludedNamespaces = editSet(settings.ExcludedNamespaces,
			req.ExcludeNamespaces, req.IncludeNamespaces)
		if err := s.configs.Replace(tx, n, settings); err != nil {
			return err
		}
		c, err = s.load(tx, id)
		return err
	})
	return c, err
}

// editSet returns a sorted copy of set with some elements added and others removed.
func editSet[T ~string](set, add, remove []T) []T {
	set = slices.DeleteFunc(slices.Concat(set, add), func(v T) bool { return slices.Contains(remove, v) })
	slices.Sort(set)
	return slices.Compact(set)
}

// find returns the ID of the cluster with the given ID or name, or [api.NotFound].
func find(tx *store.Tx, ref string) (string, error) {
	n, err := node.Find(tx, ref)
	switch {
	case errors.Is(err, api.NotFound):
		return "", api.Errorf(api.NotFound, "cluster %q not found", ref)
	case err == nil && n.Kind != api.NodeKindKubernetes:
		return "", api.Errorf(api.NotFound, "cluster %q not found: that node is a machine", ref)
	}
	return n.ID, err
}

func (s *Service) load(tx *store.Tx, id string) (api.Cluster, error) {
	n, err := s.nodes.Load(tx, id)
	if err != nil {
		return api.Cluster{}, err
	}
	c := api.Cluster{
		ID: n.ID, Name: n.Name, Status: n.Status, Presence: n.Presence, Labels: n.Labels,
		LastSeenAt: n.LastSeenAt, AgentVersion: n.AgentVersion,
		MaxTier: inventory.MaxTier(n), Scope: inventory.Scope(n),
	}
	configApplied := slices.ContainsFunc(n.Conditions, func(c api.Condition) bool {
		return c.Type == api.ConditionConfig && c.Status == api.ConditionTrue
	})
	// That the agent has applied its config is not enough to show that it uses the
	// cluster's inventory scope (which resources to collect). While the fleet is
	// paused, which lasts from a restore until `beckon fleet resume`, the config has a
	// narrower scope than the cluster's settings. So compare the two scopes as well.
	c.ScopeApplied = configApplied && n.Config != nil && n.Config.InventoryScope(c.MaxTier).Equal(c.Scope)
	err = tx.QueryRow(`SELECT kubernetes FROM nodes WHERE id = $1`, id).Scan(store.JSON(&c.Kubernetes))
	if err != nil {
		return c, fmt.Errorf("read cluster: %w", err)
	}
	c.Inventory, err = inventory.Summary(tx, id, n.Presence)
	return c, err
}
