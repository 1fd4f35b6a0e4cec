package ingress

import (
	"context"
	"fmt"
	"time"

	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// notifyGateways makes the gateways that serve a node fetch their routes again if
// the node's routes have changed. It reads only that node's deployments.
//
// stored is the digest of the node's routes that the previous call saved in
// nodes.mesh_routes_digest. The first call after the mesh is disabled clears it, so it
// cannot be out of date when the mesh is enabled again.
func (s *Service) notifyGateways(tx *store.Tx, nodeID string, inMesh bool, stored string) error {
	var digest string
	if inMesh {
		deployments, err := queryRoutedDeployments(tx, `n.id = $1`, nodeID)
		if err != nil {
			return err
		}
		finished := map[string]bool{} // by routesID, whether any deployment with those routes has finished
		for _, d := range deployments {
			finished[d.routesID] = finished[d.routesID] || d.finished
		}
		if digest, err = digestOf(finished); err != nil {
			return err
		}
	}
	if digest == stored {
		return nil
	}
	if _, err := tx.Exec(`UPDATE nodes SET mesh_routes_digest = $2 WHERE id = $1`, nodeID, digest); err != nil {
		return fmt.Errorf("store mesh routes digest: %w", err)
	}
	return s.bumpCursors(tx, `id IN (
		SELECT gateway_id FROM gateway_nodes WHERE node_id = $2
		UNION ALL SELECT node_id FROM node_mesh WHERE node_id = $2 AND gateway)`, nodeID)
}

// GatewaySweepInterval is how often [Service.SweepGateways] should run.
const GatewaySweepInterval = 15 * time.Second

// SweepGateways makes each gateway fetch its routes again if they have changed
// since the previous call. That covers the changes that involve no deployment, such
// as when an app releases a route that an offline node still has.
func (s *Service) SweepGateways(ctx context.Context) error {
	s.sweepMu.Lock()
	defer s.sweepMu.Unlock()
	var tables map[string]*table
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		tables, err = queryGatewayTables(newRouteLoader(tx), `TRUE`)
		return err
	})
	if err != nil {
		return err
	}
	digests := map[string]string{}
	var changed []string
	for id, t := range tables {
		if digests[id], err = digestOf([]any{t.routes, t.remoteApps()}); err != nil {
			return err
		}
		if digests[id] != s.sweptDigests[id] {
			changed = append(changed, id)
		}
	}
	for _, id := range changed {
		err := s.cfg.Store.Update(ctx, func(tx *store.Tx) error { return node.Routes.BumpCursor(tx, s.cfg.Hub, id) })
		if err != nil {
			return err
		}
	}
	s.sweptDigests = digests
	return nil
}
