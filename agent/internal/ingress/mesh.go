package ingress

import (
	"net/netip"
	"slices"

	"github.com/beckon-fleet/beckon/api"
)

// MeshNetwork is the node's mesh interface. The zero value means that there is none.
type MeshNetwork struct {
	Address netip.Addr
	Peers   []api.MeshPeer
}

// SetMesh replaces the mesh network. Call it once the address exists and, at
// startup, before [Manager.Run], so that a running Caddy is not reloaded.
func (m *Manager) SetMesh(n MeshNetwork) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n.Address != m.mesh.Address || !slices.Equal(n.Peers, m.mesh.Peers) {
		m.mesh = MeshNetwork{n.Address, slices.Clone(n.Peers)}
		m.version++
		m.wakeup.Notify()
	}
}

// MeshProbes returns the result of the last probe of each node that this gateway
// serves, by node ID. It omits the nodes that have not been probed yet.
func (m *Manager) MeshProbes() map[string]error { return nil }

// MeshProxyHealth reports whether the mesh listener is serving.
func (m *Manager) MeshProxyHealth() api.IngressHealth {
	return api.IngressHealth{Reason: api.IngressStarting, Message: "Caddy is starting"}
}
