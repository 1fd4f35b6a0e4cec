package cluster

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Differences returns the [api.InventoryScope] (which resources are collected) of
// every active cluster while the fleet is paused after a restore. It lists all of
// them because agents do not report the scope that they used before, so the server
// cannot determine which scopes the restore has changed.
func (s *Service) Differences(tx *store.Tx) (items []api.Difference, err error) {
	if paused, err := fleetpause.IsPaused(tx); err != nil || !paused {
		return nil, err
	}
	clusters, err := s.ListActive(tx)
	for _, c := range clusters {
		reason := fmt.Sprintf("collection will resume at tier %d; paused collectors: %s; excluded namespaces: %s",
			c.Scope.Tier, joinOrNone(c.Scope.PausedCollectors), joinOrNone(c.Scope.ExcludedNamespaces))
		items = append(items, api.Difference{
			NodeID: c.ID, Node: c.Name, Scope: &c.Scope,
			NodeApp: api.NodeApp{Action: api.PlacementUpdate, Reason: reason},
		})
	}
	return items, err
}

func joinOrNone[T ~string](values []T) string {
	names := make([]string, len(values))
	for i, v := range values {
		names[i] = string(v)
	}
	return cmp.Or(strings.Join(names, ", "), "none")
}
