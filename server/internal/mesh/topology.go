package mesh

import (
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// serves reports whether m is a gateway that serves the routes of other.
func (m meshNode) serves(other meshNode) bool {
	return m.settings.Gateway && other.settings.Enabled && m.id != other.id &&
		node.Row{Labels: other.labels}.HasLabels(m.settings.GatewayLabels)
}

// sharesChallenges reports whether m and other are gateways for the same nodes, so
// that an ACME challenge for one of them may arrive at the other.
func (m meshNode) sharesChallenges(other meshNode) bool {
	return m.settings.Gateway && other.settings.Gateway && m.id != other.id &&
		maps.Equal(m.settings.GatewayLabels, other.settings.GatewayLabels)
}

// isPeer reports whether m and other should have a tunnel.
func (m meshNode) isPeer(other meshNode) bool {
	return m.serves(other) || other.serves(m) || m.sharesChallenges(other)
}

// peerEntry returns the entry for other in m's [api.PeersDocument], or the zero
// value if there is no such entry.
func (m meshNode) peerEntry(other meshNode) api.MeshPeer {
	if other.publicKey == "" || !m.isPeer(other) {
		return api.MeshPeer{}
	}
	return api.MeshPeer{
		NodeID: other.id, PublicKey: other.publicKey, Address: other.address, Endpoint: other.endpoint(),
		Gateway: other.settings.Gateway, ServesNode: other.serves(m),
	}
}

// servedNode records that a gateway serves the routes of a node. It is a row of the
// table gateway_nodes.
type servedNode struct{ gatewayID, nodeID string }

// plan holds the effects of a change to one node.
type plan struct {
	added, removed []servedNode
	// IDs of the nodes whose [api.PeersDocument] or [api.RoutesDocument] changes,
	// respectively.
	peersChanged, routesChanged []string
}

// newPlan compares a node's relationships with others before and after a change.
// others must include all of its former and future peers.
func newPlan(before, after meshNode, others []meshNode) (p plan) {
	// Whether the changed node's own documents change.
	ownPeers := !equalSettings(before.settings, after.settings)
	ownRoutes := before.settings.Enabled != after.settings.Enabled || before.settings.Gateway != after.settings.Gateway
	for _, other := range others {
		if other.id == after.id {
			continue
		}
		if other.peerEntry(before) != other.peerEntry(after) {
			p.peersChanged = append(p.peersChanged, other.id)
		}
		ownPeers = ownPeers || before.peerEntry(other) != after.peerEntry(other)

		challenges := before.sharesChallenges(other) != after.sharesChallenges(other)
		if p.recordChange(servedNode{other.id, after.id}, other.serves(before), other.serves(after)) || challenges {
			p.routesChanged = append(p.routesChanged, other.id)
		}
		if p.recordChange(servedNode{after.id, other.id}, before.serves(other), after.serves(other)) || challenges {
			ownRoutes = true
		}
	}
	if ownPeers {
		p.peersChanged = append(p.peersChanged, after.id)
	}
	if ownRoutes {
		p.routesChanged = append(p.routesChanged, after.id)
	}
	return p
}

// recordChange records whether row is added or removed, and reports whether it changed.
func (p *plan) recordChange(row servedNode, before, after bool) (changed bool) {
	switch {
	case after && !before:
		p.added = append(p.added, row)
	case before && !after:
		p.removed = append(p.removed, row)
	}
	return before != after
}

// ChallengePeers returns the value of [api.MeshRoutes.ChallengePeers] for a node,
// sorted. It is empty unless the node is a gateway.
func ChallengePeers(tx *store.Tx, nodeID string) (ids []string, err error) {
	m, err := getMeshNode(tx, nodeID)
	if err != nil {
		return nil, err
	}
	gateways, err := queryMeshNodes(tx, `m.gateway`)
	for _, other := range gateways {
		if m.sharesChallenges(other) {
			ids = append(ids, other.id)
		}
	}
	slices.Sort(ids)
	return ids, err
}
