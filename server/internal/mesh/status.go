package mesh

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/fleetpause"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/presence"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// nodeStatus is a meshNode with its presence (whether the node is online) and the
// status of its peers.
type nodeStatus struct {
	meshNode
	presence api.Presence
	// peerJSON is decoded into peers on first use, because it is large for a gateway,
	// and one page of a list needs it for only a few nodes.
	peerJSON string
	peers    map[string]peerStatus // by node ID
}

func (n *nodeStatus) offline() bool { return n.presence == api.Offline }

// currentReport returns the node's report if the node is not offline and the report
// is for its current settings, or else nil. The health in heartbeats is not used,
// because it may be for other settings.
func (n *nodeStatus) currentReport() *report {
	if !n.settingsApplied() || n.offline() {
		return nil
	}
	return n.report
}

// failure returns the node's health if it is known to have a problem, or else nil.
func (n *nodeStatus) failure() *api.MeshHealth { return n.currentReport().failure() }

func (n *nodeStatus) ready() bool {
	r := n.currentReport()
	return r != nil && n.settings.Enabled && r.Health.Ready
}

func (n *nodeStatus) describe(paused bool) api.NodeMesh {
	res := api.NodeMesh{
		Node: n.name, Presence: n.presence, Settings: n.settings, Address: n.address, Endpoint: n.endpoint(),
		Applied: n.applied(), Paused: paused,
	}
	if n.settings.Enabled {
		res.PublicKey = n.publicKey
	}
	if r := n.currentReport(); r != nil {
		res.Health, res.Driver, res.MTU = r.Health, r.Driver, r.MTU
	}
	return res
}

// queryStatus returns, sorted by name, the nodes that match an SQL condition and
// have the mesh enabled or have not confirmed that it is disabled.
func (s *Service) queryStatus(tx *store.Tx, condition string, args ...any) ([]*nodeStatus, error) {
	rows, err := tx.Query(`SELECT `+meshNodeColumns+`, m.peer_status`+fromMeshNodes+condition, args...)
	if err != nil {
		return nil, fmt.Errorf("list mesh nodes: %w", err)
	}
	nodes, err := store.Collect(rows, func(row store.Scanner) (n *nodeStatus, err error) {
		n = &nodeStatus{}
		n.meshNode, err = scanMeshNode(row, &n.peerJSON)
		return n, err
	})
	nodes = slices.DeleteFunc(nodes, func(n *nodeStatus) bool { return !n.settings.Enabled && n.applied() })
	slices.SortFunc(nodes, func(a, b *nodeStatus) int { return strings.Compare(a.name, b.name) })
	s.cfg.Presence.Inspect(tx.Now, func(lookup presence.Lookup) {
		for _, n := range nodes {
			n.presence = lookup(n.seen)
		}
	})
	return nodes, err
}

// Get implements [api.GetMesh].
func (s *Service) Get(ctx context.Context, _ api.MeshRequest) (res api.Mesh, err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		res, err = s.Summary(tx)
		return err
	})
	return res, err
}

// Summary returns the address range and counts the nodes and tunnels.
func (s *Service) Summary(tx *store.Tx) (res api.Mesh, err error) {
	net, err := getNetwork(tx)
	if err != nil {
		return res, err
	}
	nodes, err := s.queryStatus(tx, `TRUE`)
	if err != nil {
		return res, err
	}
	res.CIDR = net.Prefix.String()
	count := func(counter *int, condition bool) {
		if condition {
			*counter++
		}
	}
	for _, n := range nodes {
		count(&res.Nodes, n.settings.Enabled)
		count(&res.Gateways, n.settings.Gateway)
		count(&res.ReadyNodes, n.ready())
		count(&res.PendingNodes, !n.applied())
	}
	for t := range tunnels(nodes) {
		status, _ := t.status()
		res.Tunnels++
		count(&res.ConnectedTunnels, status.State == api.PeerConnected)
		count(&res.UnreachableTunnels, status.State == api.PeerUnreachable)
	}
	res.Paused, err = fleetpause.IsPaused(tx)
	return res, err
}

// GetNode implements [api.GetNodeMesh].
func (s *Service) GetNode(ctx context.Context, req api.NodeRequest) (res api.NodeMesh, err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		res, err = s.describeNode(tx, req.Node)
		return err
	})
	return res, err
}

func (s *Service) describeNode(tx *store.Tx, ref string) (res api.NodeMesh, err error) {
	n, err := s.cfg.Nodes.Load(tx, ref)
	if err != nil {
		return res, err
	}
	m, err := getMeshNode(tx, n.ID)
	if err != nil {
		return res, err
	}
	paused, err := fleetpause.IsPaused(tx)
	return (&nodeStatus{meshNode: m, presence: n.Presence}).describe(paused), err
}

// ListNodes implements [api.ListMeshNodes].
func (s *Service) ListNodes(
	ctx context.Context, req api.ListMeshNodesRequest,
) (page api.Page[api.NodeMesh], err error) {
	items := []api.NodeMesh{}
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		paused, err := fleetpause.IsPaused(tx)
		if err != nil {
			return err
		}
		nodes, err := s.queryStatus(tx, `TRUE`)
		for _, n := range nodes {
			if n.name > req.After && (!req.Pending || !n.applied()) {
				items = append(items, n.describe(paused))
			}
		}
		return err
	})
	if err != nil {
		return page, err
	}
	return store.Paginate(items, req.PageLimit(), func(n api.NodeMesh) string { return n.Node })
}

// ListTunnels implements [api.ListMeshTunnels].
func (s *Service) ListTunnels(
	ctx context.Context, req api.ListMeshTunnelsRequest,
) (page api.Page[api.MeshTunnel], err error) {
	var nodes []*nodeStatus
	var filterNode meshNode
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		if req.Node == "" {
			nodes, err = s.queryStatus(tx, `n.mesh`)
			return err
		}
		n, err := node.Find(tx, req.Node)
		if err != nil {
			return err
		}
		if filterNode, err = getMeshNode(tx, n.ID); err != nil {
			return err
		}
		nodes, err = s.queryStatus(tx, `(n.id = $1 OR `+possiblePeers(filterNode.settings.Gateway)+`)`, n.ID)
		return err
	})
	if err != nil {
		return page, err
	}
	key := func(gateway, node string) string { return gateway + " " + node }
	items := []api.MeshTunnel{}
	for t := range tunnels(nodes) {
		if filterNode.id != "" && filterNode.id != t.gateway.id && filterNode.id != t.node.id ||
			key(t.gateway.name, t.node.name) <= req.After {
			continue
		}
		if item := t.describe(); req.State == "" || item.State == req.State {
			items = append(items, item)
		}
		if len(items) > req.PageLimit() {
			break
		}
	}
	return store.Paginate(items, req.PageLimit(), func(t api.MeshTunnel) string { return key(t.Gateway, t.Node) })
}

// NodeCheck is the result of [Service.Check] for one node. If it is neither healthy
// nor failing, its state is unknown or changing.
type NodeCheck struct {
	Name string
	// The mesh is ready, and the tunnels from all gateways are connected.
	Healthy bool
	// The mesh has failed on the node.
	NotReady bool
	// Name of a working gateway that cannot reach the node, if any.
	UnreachableFrom string
}

// Check returns, by ID, the state of each node that has the mesh enabled. A
// broken tunnel does not count against a node if either end is offline or not ready.
func (s *Service) Check(tx *store.Tx) (map[string]NodeCheck, error) {
	nodes, err := s.queryStatus(tx, `n.mesh`)
	checks := make(map[string]NodeCheck, len(nodes))
	for _, n := range nodes {
		checks[n.id] = NodeCheck{Name: n.name, Healthy: n.ready(), NotReady: n.failure() != nil}
	}
	for t := range tunnels(nodes) {
		status, _ := t.status()
		if status.State == api.PeerConnected {
			continue
		}
		c := checks[t.node.id]
		c.Healthy = false
		if status.State == api.PeerUnreachable && t.gateway.ready() && t.node.ready() {
			c.UnreachableFrom = t.gateway.name
		}
		checks[t.node.id] = c
	}
	return checks, err
}
