// Package mesh manages the WireGuard mesh: the settings and addresses of nodes,
// which nodes are peers, the signed peer list that each node fetches, and the
// status of tunnels. See PROTOCOL.md, "Mesh".
//
// Peers are derived from the nodes' settings and labels. For each change to a node,
// newPlan computes which nodes must be notified and how the table gateway_nodes,
// which package ingress reads, must change.
package mesh

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/nudge"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/presence"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// RouteChecker limits the size of the gateways' routing tables.
type RouteChecker interface {
	// CheckGatewaySize returns [api.TooLarge] if the node is, or is served by, a
	// gateway that has too many routes.
	CheckGatewaySize(tx *store.Tx, nodeID string) error
}

// Config holds the dependencies of a [Service]. All fields are required.
type Config struct {
	Store     *store.Store
	Hub       *nudge.Hub
	Authority *pki.Authority
	Nodes     *node.Service
	Presence  *presence.Tracker
	Routes    RouteChecker
}

// Service implements the mesh endpoints. It is safe for concurrent use.
type Service struct{ cfg Config }

// New returns a Service.
func New(cfg Config) *Service { return &Service{cfg: cfg} }

// PutNode implements [api.PutNodeMesh].
func (s *Service) PutNode(ctx context.Context, req api.PutNodeMeshRequest) (res api.NodeMesh, err error) {
	err = idempotency.Mutate(ctx, s.cfg.Store, &res, func(tx *store.Tx) error {
		n, err := node.FindMachine(tx, req.Node)
		if err != nil {
			return err
		}
		if err := s.checkNode(n, req.MeshSettings); err != nil {
			return err
		}
		if err := s.saveSettings(tx, n.ID, req.MeshSettings); err != nil {
			return err
		}
		if req.Enabled {
			if err := s.cfg.Routes.CheckGatewaySize(tx, n.ID); err != nil {
				return err
			}
		}
		res, err = s.describeNode(tx, n.ID)
		return err
	})
	return res, err
}

func (s *Service) checkNode(n node.Row, settings api.MeshSettings) error {
	if n.Status != api.StatusActive {
		return api.Errorf(api.NodeInactive, "node %s has status %s; the mesh requires an active node", n.Name, n.Status)
	}
	if !settings.Enabled {
		return nil
	}
	if err := s.cfg.Nodes.CheckSupport(n, api.CapabilityMesh, "the mesh"); err != nil {
		return err
	}
	if settings.Gateway && !n.Ingress {
		return api.Errorf(api.Conflict,
			"a gateway requires ingress; first run `beckon node set %s --ingress`", n.Name)
	}
	return nil
}

func (s *Service) saveSettings(tx *store.Tx, nodeID string, settings api.MeshSettings) error {
	before, err := getMeshNode(tx, nodeID)
	if err != nil {
		return err
	}
	after, err := withSettings(tx, before, settings)
	if err != nil {
		return err
	}
	if err := s.update(tx, before, after); err != nil {
		return err
	}
	if _, err := tx.Exec(`UPDATE nodes SET mesh = $2 WHERE id = $1`, nodeID, settings.Enabled); err != nil {
		return fmt.Errorf("store mesh settings: %w", err)
	}
	return event.Record(tx, api.Event{Kind: "mesh_configured", NodeID: nodeID, Message: describeSettings(settings)})
}

// withSettings returns m with new settings, and with an address if they enable the
// mesh. It fails if the mesh has no room for the node.
func withSettings(tx *store.Tx, m meshNode, settings api.MeshSettings) (meshNode, error) {
	previous := m.settings
	m.settings, m.rateLimitResetsAt = settings, 0
	if !settings.Enabled {
		m.address = ""
		return m, nil
	}
	net, err := getNetwork(tx)
	if err != nil {
		return m, err
	}
	if err := net.checkEndpoint(m); err != nil {
		return m, err
	}
	if settings.Gateway && !previous.Gateway {
		if err := checkGatewayLimit(tx); err != nil {
			return m, err
		}
	}
	if !previous.Enabled {
		// Discard the node's last status report, which is for the disabled state. If the
		// mesh were disabled again, that report would make the change look applied.
		m.report = nil
		m.address, err = allocateAddress(tx, net)
	}
	return m, err
}

func checkGatewayLimit(tx *store.Tx) error {
	var n int
	if err := tx.QueryRow(`SELECT COUNT(*) FROM node_mesh WHERE gateway`).Scan(&n); err != nil {
		return fmt.Errorf("count gateways: %w", err)
	}
	if n >= api.MaxMeshGateways {
		return api.Errorf(api.Conflict, "the mesh already has the maximum of %d gateways", api.MaxMeshGateways)
	}
	return nil
}

func describeSettings(s api.MeshSettings) string {
	if !s.Enabled {
		return "disabled"
	}
	words := []string{"enabled"}
	if s.Gateway {
		words = append(words, "as a gateway")
	}
	if len(s.GatewayLabels) > 0 {
		words = append(words, "for "+s.GatewayLabels.String())
	}
	if s.Endpoint != "" {
		words = append(words, "with endpoint "+s.Endpoint)
	}
	return api.OneLine(strings.Join(words, " "), api.MaxMessage)
}

// NodeRelabeled updates the peers of a node whose labels have changed. It returns
// [api.TooLarge] if that gives a gateway too many routes.
func (s *Service) NodeRelabeled(tx *store.Tx, before, after node.Row) error {
	old, err := getMeshNode(tx, after.ID)
	if err != nil || !old.settings.Enabled {
		return err
	}
	m := old
	old.labels, m.labels = before.Labels, after.Labels
	p, err := planUpdate(tx, old, m)
	if err != nil {
		return err
	}
	if err := s.apply(tx, p); err != nil || len(p.added) == 0 {
		return err
	}
	return s.cfg.Routes.CheckGatewaySize(tx, m.id)
}

// NodeRemoved takes a node that was revoked or has left out of the mesh, and
// releases its address and key.
func (s *Service) NodeRemoved(tx *store.Tx, nodeID string) error {
	before, err := getMeshNode(tx, nodeID)
	if err != nil {
		return err
	}
	if before.settings.Enabled {
		p, err := planUpdate(tx, before, meshNode{id: nodeID})
		if err != nil {
			return err
		}
		isSelf := func(id string) bool { return id == nodeID }
		p.peersChanged = slices.DeleteFunc(p.peersChanged, isSelf)
		p.routesChanged = slices.DeleteFunc(p.routesChanged, isSelf)
		if err := s.apply(tx, p); err != nil {
			return err
		}
	}
	if _, err = tx.Exec(`DELETE FROM node_mesh WHERE node_id = $1`, nodeID); err == nil {
		_, err = tx.Exec(`UPDATE nodes SET mesh = FALSE WHERE id = $1 AND mesh`, nodeID)
	}
	if err != nil {
		return fmt.Errorf("remove node from the mesh: %w", err)
	}
	// While the fleet is paused after a restore, the database may be out of date, so
	// any mesh node may have the removed node as a peer. Notify all of them.
	if paused, err := fleetpause.IsPaused(tx); err != nil || !paused {
		return err
	}
	return s.bumpCursors(tx, `id IN (SELECT node_id FROM node_mesh)`)
}

// update stores a changed node and notifies the nodes that the change affects.
func (s *Service) update(tx *store.Tx, before, after meshNode) error {
	p, err := planUpdate(tx, before, after)
	if err != nil {
		return err
	}
	if err := after.save(tx); err != nil {
		return err
	}
	return s.apply(tx, p)
}

// planUpdate locks the mesh and returns the effects of a change to one node.
func planUpdate(tx *store.Tx, before, after meshNode) (plan, error) {
	if err := lock(tx); err != nil {
		return plan{}, err
	}
	others, err := queryMeshNodes(tx, possiblePeers(before.settings.Gateway || after.settings.Gateway))
	return newPlan(before, after, others), err
}

func (s *Service) apply(tx *store.Tx, p plan) error {
	for _, row := range p.added {
		_, err := tx.Exec(`INSERT INTO gateway_nodes (gateway_id, node_id) VALUES ($1, $2)`, row.gatewayID, row.nodeID)
		if err == nil {
			// Write the node's row to force a conflict with any transaction that is changing
			// the node's routes, which also writes it. On PostgreSQL, that transaction
			// would otherwise not see the new gateway and would not notify it.
			_, err = tx.Exec(`UPDATE nodes SET mesh = TRUE WHERE id = $1`, row.nodeID)
		}
		if err != nil {
			return fmt.Errorf("add a node to a gateway: %w", err)
		}
	}
	for _, row := range p.removed {
		_, err := tx.Exec(`DELETE FROM gateway_nodes WHERE gateway_id = $1 AND node_id = $2`, row.gatewayID, row.nodeID)
		if err != nil {
			return fmt.Errorf("remove a node from a gateway: %w", err)
		}
	}
	if len(p.routesChanged) > 0 {
		tx.InvalidateCache() // the status of routes depends on the gateways
	}
	if err := node.Routes.BumpCursorsOf(tx, s.cfg.Hub, nodeRows(p.routesChanged)); err != nil {
		return err
	}
	return node.Peers.BumpCursorsOf(tx, s.cfg.Hub, nodeRows(p.peersChanged))
}

func nodeRows(ids []string) []node.Row {
	rows := make([]node.Row, len(ids))
	for i, id := range ids {
		rows[i].ID = id
	}
	return rows
}

// bumpCursors makes the active nodes that match an SQL condition fetch their peers.
func (s *Service) bumpCursors(tx *store.Tx, condition string) error {
	ids, err := node.Peers.BumpCursorsWhere(tx, condition)
	tx.AfterCommit(func() {
		for _, id := range ids {
			s.cfg.Hub.Nudge(id)
		}
	})
	return err
}
