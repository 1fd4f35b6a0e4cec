package mesh

import (
	"encoding/json"
	"fmt"
	"iter"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// tunnel is a WireGuard connection between a gateway and another node, which may also
// be a gateway.
type tunnel struct{ gateway, node *nodeStatus }

// tunnels yields each pair of peers once, sorted by gateway and node. nodes must be
// sorted by name.
func tunnels(nodes []*nodeStatus) iter.Seq[tunnel] {
	return func(yield func(tunnel) bool) {
		for _, g := range nodes {
			if !g.settings.Gateway {
				continue
			}
			for _, n := range nodes {
				if g.isGatewayEndOf(n.meshNode) && !yield(tunnel{g, n}) {
					return
				}
			}
		}
	}
}

// isGatewayEndOf reports whether m has a tunnel to other and is listed as its gateway
// end. That is the node that serves the other's routes. If both do, or neither does,
// it is the node whose name sorts first.
func (m meshNode) isGatewayEndOf(other meshNode) bool {
	serves, served := m.serves(other), other.serves(m)
	if serves != served {
		return serves
	}
	return m.name < other.name && m.isPeer(other)
}

// ends returns both nodes, in the order in which their problems are reported.
func (t tunnel) ends() [2]*nodeStatus { return [2]*nodeStatus{t.gateway, t.node} }

// status combines what both ends have reported, and also returns the end that the
// status comes from or concerns.
func (t tunnel) status() (peerStatus, *nodeStatus) {
	for _, end := range t.ends() {
		if end.failure() != nil || end.publicKey == "" && end.offline() {
			return peerStatus{State: api.PeerUnreachable, Reason: api.PeerNotReady}, end
		}
	}
	for _, end := range t.ends() {
		if end.publicKey == "" {
			return peerStatus{State: api.PeerConnecting}, end
		}
	}
	status, from := t.reportedStatus()
	if status.Reason == api.PeerNoHandshake && !t.gateway.offline() && !t.node.offline() &&
		!t.gateway.hasPublicEndpoint() && !t.node.hasPublicEndpoint() {
		status.Reason = api.PeerNoPublicEndpoint
	}
	return status, from
}

// reportedStatus chooses between the reports of the two ends.
func (t tunnel) reportedStatus() (status peerStatus, from *nodeStatus) {
	g, n := t.gateway.statusOf(t.node), t.node.statusOf(t.gateway)
	useNode := n.severity() > g.severity()
	switch {
	case t.gateway.offline() != t.node.offline():
		// A tunnel keeps working when an agent stops, so only the online end's report is
		// current.
		useNode = t.gateway.offline()
	case g.State == api.PeerConnected && !t.node.settings.Gateway:
		useNode = false // the gateway's probes test the whole path
	}
	if useNode {
		return n, t.node
	}
	return g, t.gateway
}

// statusOf returns what n has reported about its tunnel to peer.
func (n *nodeStatus) statusOf(peer *nodeStatus) peerStatus {
	if n.peerJSON != "" {
		_ = json.Unmarshal([]byte(n.peerJSON), &n.peers) // the server encoded it
		n.peerJSON = ""
	}
	if status, ok := n.peers[peer.id]; ok {
		return status
	}
	return peerStatus{State: api.PeerConnecting}
}

// severity ranks a status; the higher of two is reported. A missing handshake ranks
// below other failures, because they are more specific.
func (s peerStatus) severity() int {
	switch {
	case s.State == api.PeerConnected:
		return 0
	case s.State == api.PeerConnecting:
		return 1
	case s.Reason == api.PeerNoHandshake:
		return 2
	}
	return 3
}

// hasPublicEndpoint reports whether m has a public endpoint. An endpoint set by an
// operator is assumed to be public.
func (m meshNode) hasPublicEndpoint() bool {
	return m.settings.Endpoint != "" || m.settings.Gateway && isPublic(parseUnicast(m.detectedHost))
}

func (t tunnel) describe() api.MeshTunnel {
	status, from := t.status()
	return api.MeshTunnel{
		Gateway: t.gateway.name, Node: t.node.name, State: status.State, Reason: status.Reason,
		Message: t.explain(status, from), Endpoint: t.gateway.statusOf(t.node).Endpoint,
		Since: store.Time(status.Since),
	}
}

// explain returns the cause of a status and its remedy. from is the end that the
// status comes from or concerns.
func (t tunnel) explain(status peerStatus, from *nodeStatus) string {
	peer := t.node
	if from == t.node {
		peer = t.gateway
	}
	switch {
	case from.failure() != nil:
		return fmt.Sprintf("the mesh is not ready on %s: %s",
			from.name, api.Truncate(describeHealth(from.failure()), api.MaxRouteMessage))
	case from.publicKey == "" && from.offline():
		return from.name + " is offline and has not set up the mesh yet"
	case from.publicKey == "":
		return "waiting for " + from.name + " to set up the mesh"
	case from.offline():
		return "both nodes are offline, so the state may be out of date"
	case status.State != api.PeerUnreachable:
		return ""
	case peer.offline():
		return peer.name + " is offline; check its power and network"
	}
	detail := ""
	if status.Message != "" {
		detail = " (" + status.Message + ")"
	}
	switch status.Reason {
	case api.PeerNoPublicEndpoint:
		return fmt.Sprintf("neither node has a public endpoint; forward UDP port %d to %s and run "+
			"`beckon node set %[2]s --mesh-endpoint HOST`", t.gateway.settings.EffectiveListenPort(), t.gateway.name)
	case api.PeerNoHandshake:
		return t.explainNoHandshake()
	case api.PeerDNSFailed:
		return fmt.Sprintf("%s cannot resolve the endpoint %s of %s%s; check the name and the node's DNS settings",
			from.name, peer.endpoint(), peer.name, detail)
	case api.PeerProbeFailed:
		return fmt.Sprintf("requests from %s to %s fail%s; the network path may have just failed "+
			"(UDP blocked or node down); otherwise run `beckon-agent doctor` on %[2]s, and check that its "+
			"firewall allows TCP port %[4]d on the mesh interface and that the MTU is not too large",
			from.name, peer.name, detail, api.MeshProxyPort)
	}
	return fmt.Sprintf("%s cannot reach %s%s; run `beckon-agent doctor` on both", from.name, peer.name, detail)
}

func (t tunnel) explainNoHandshake() string {
	listener, dialer := t.gateway, t.node
	if !listener.hasPublicEndpoint() {
		listener, dialer = dialer, listener
	}
	return fmt.Sprintf("no WireGuard handshake; check that firewalls allow UDP from %s to %s, and if that is not "+
		"the address of %s, run `beckon node set %[3]s --mesh-endpoint HOST`",
		dialer.name, listener.endpoint(), listener.name)
}
