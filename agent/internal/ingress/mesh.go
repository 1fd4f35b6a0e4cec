package ingress

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/caddy"
	"github.com/beckon-fleet/beckon/agent/internal/gateway"
	"github.com/beckon-fleet/beckon/agent/internal/meshprobe"
	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/upstream"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// maxReloadDelay is the longest that a gateway postpones reloading Caddy while Caddy
	// is holding requests (delaying them until another node is ready again).
	maxReloadDelay = 8 * time.Second
	// pauseCheckInterval is how often reload checks for held requests. It is longer
	// than the interval at which Caddy retries a held request.
	pauseCheckInterval = 250 * time.Millisecond
)

// MeshNetwork is the node's mesh interface. The zero value means that there is none.
type MeshNetwork struct {
	Address netip.Addr
	Peers   []api.MeshPeer
}

// SetMesh replaces the mesh network. Call it only after n.Address has been assigned to
// the interface. At startup, call it before [Manager.Run], so that a Caddy process
// that is already running is not reloaded. Until the first call, the Manager does not
// reconfigure a Caddy process that has a mesh listener.
func (m *Manager) SetMesh(n MeshNetwork) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.meshKnown || n.Address != m.mesh.Address || !slices.Equal(n.Peers, m.mesh.Peers) {
		m.mesh, m.meshKnown = MeshNetwork{n.Address, slices.Clone(n.Peers)}, true
		m.updatePeers()
		m.version++
		m.wakeup.Notify()
	}
}

// MeshProbes returns the result of the last probe of each node that this gateway
// serves, by node ID. It omits the nodes that have not been probed yet.
func (m *Manager) MeshProbes() map[string]error { return m.gateway.Probes() }

// ProxyUID returns the user ID from which the proxy connects to other nodes.
func (m *Manager) ProxyUID() (int, error) { return m.cfg.Launcher.UID() }

// MeshProxyHealth reports whether the mesh listener is serving.
func (m *Manager) MeshProxyHealth() api.IngressHealth {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case errors.Is(m.listenErr, caddy.ErrPortInUse):
		return api.IngressHealth{
			Reason:  api.IngressPortInUse,
			Message: m.listenErr.Error() + "; stop that program (find it with `ss -ltnp`)",
		}
	case m.listenErr != nil:
		return *healthOf(m.listenErr)
	}
	listening := m.mesh.Address.IsValid() && m.serving != nil && m.serving.mesh.Address == m.mesh.Address
	if h := m.proxyHealth; h != nil && (listening || !h.Ready) {
		return *h
	}
	return api.IngressHealth{Reason: api.IngressStarting, Message: "Caddy is starting"}
}

// checkMeshListener checks whether Caddy can bind the mesh listener. If not, the
// configuration omits it, so that ingress keeps working. It returns an error if the
// configuration must not be changed.
func (m *Manager) checkMeshListener(ctx context.Context) error {
	m.mu.Lock()
	address, known, inMesh := m.mesh.Address, m.meshKnown, m.serverTable.Mesh != nil
	m.mu.Unlock()
	var listenErr error
	if address.IsValid() || inMesh && !known {
		switch current, err := m.admin.MeshListener(ctx); {
		case err != nil:
			return nil // Caddy is down; the caller's next request reports the error
		case !known && current != "":
			return errors.New("the node's mesh peers are unknown; waiting for the server to send them")
		case address.IsValid() && current != meshprobe.ListenerAddress(address):
			listenErr = caddy.CheckAddress(ctx, meshprobe.ListenerAddress(address))
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if (listenErr == nil) != (m.listenErr == nil) {
		m.version++
	}
	m.listenErr = listenErr
	return nil
}

func (m *Manager) hasGateways() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(meshConfig(m.serverTable, m.mesh).Gateways) > 0
}

func isGateway(serverTable state.Routes) bool {
	return serverTable.Settings.Enabled && serverTable.Mesh != nil && serverTable.Mesh.Gateway
}

// meshConfig returns the mesh part of Caddy's configuration, without backends.
func meshConfig(serverTable state.Routes, network MeshNetwork) caddy.Mesh {
	mesh := caddy.Mesh{Address: network.Address, Gateway: isGateway(serverTable)}
	for _, p := range network.Peers {
		address, err := netip.ParseAddr(p.Address)
		if err != nil || !p.Gateway {
			continue
		}
		if p.ServesNode {
			mesh.Gateways = append(mesh.Gateways, address)
		}
		if mesh.Gateway && slices.Contains(serverTable.Mesh.ChallengePeers, p.NodeID) {
			mesh.ChallengePeers = append(mesh.ChallengePeers, address)
		}
	}
	return mesh
}

// gatewayNodes returns this gateway's mesh peers, and the nodes whose apps it serves
// but that are not peers. It returns nil if this node is not a gateway.
func gatewayNodes(serverTable state.Routes, network MeshNetwork) (nodes []gateway.Node) {
	if !isGateway(serverTable) {
		return nil
	}
	isPeer := map[string]bool{}
	for _, p := range network.Peers {
		address, _ := netip.ParseAddr(p.Address) // an invalid address makes the node unreachable
		apps, listed := serverTable.Mesh.Apps[p.NodeID]
		// A node that is not a gateway is a peer only of the gateways that serve it.
		nodes = append(nodes, gateway.Node{ID: p.NodeID, Address: address, Served: listed || !p.Gateway, Apps: apps})
		isPeer[p.NodeID] = true
	}
	for id, apps := range serverTable.Mesh.Apps {
		if !isPeer[id] {
			nodes = append(nodes, gateway.Node{ID: id, Served: true, Apps: apps})
		}
	}
	return nodes
}

// updatePeers passes the current peers to the gateway and the probe server, without
// waiting for a reload. The caller must hold m.mu.
func (m *Manager) updatePeers() {
	m.gateway.SetNodes(m.mesh.Address, gatewayNodes(m.serverTable, m.mesh))
	m.probeServer.SetGateways(meshConfig(m.serverTable, m.mesh).Gateways)
}

// prepare creates the runtime directory and, if the node is in the mesh, the socket
// on which it responds to the probes of gateways.
func (m *Manager) prepare(ctx context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.cfg.Dir.Prepare(); err != nil || !m.mesh.Address.IsValid() {
		return err
	}
	m.publishReadiness()
	if err := m.probeServer.Listen(ctx); err != nil {
		return fmt.Errorf("listen for probes: %w", err)
	}
	return nil
}

// publishReadiness notifies the node's gateways of the readiness of each backend. The
// caller must hold m.mu.
func (m *Manager) publishReadiness() {
	if !m.mesh.Address.IsValid() {
		return
	}
	status := meshprobe.Status{Paused: m.paused}
	for app := range m.routes {
		for b, pool := range m.localPools(app) {
			// Before the first load, assume that Caddy still has the backend from the
			// previous agent process.
			loaded := m.serving == nil
			if !loaded {
				_, loaded = slices.BinarySearchFunc(m.serving.backends, b, upstream.Backend.Compare)
			}
			switch {
			case len(pool.Endpoints) == 0:
				status.Set(b, meshprobe.Readiness{Starting: pool.Starting, Message: pool.Message})
			case loaded:
				status.Set(b, meshprobe.Readiness{Ready: true})
			default:
				status.Set(b, meshprobe.Readiness{Starting: true, Message: "the proxy has not loaded the route"})
			}
		}
	}
	m.probeServer.Publish(status)
}

// reload loads a configuration without failing the requests that cross the mesh. It
// first reports this node as paused, so that its gateways send requests to other
// nodes or hold them until the reload is done.
//
// A reload also fails the requests that this Caddy is holding, so a gateway waits
// until it is holding none. If two gateways that serve each other pause at once, one
// or both resume and try again after a random delay.
func (m *Manager) reload(ctx context.Context, r *renderedConfig) error {
	defer m.setPaused(false)
	deadline := time.Now().Add(maxReloadDelay)
	blocked := func() bool { return m.gateway.HoldingRequests() && time.Now().Before(deadline) && ctx.Err() == nil }
	for {
		for wait := blocked(); wait; retry.Sleep(ctx, pauseCheckInterval) {
			wait = blocked()
		}
		m.setPaused(true)
		polled := m.probeServer.WaitForGateways(ctx)
		unfreeze := m.gateway.Freeze()
		if blocked() {
			unfreeze()
			m.setPaused(false)
			retry.Sleep(ctx, pauseCheckInterval+rand.N(time.Second))
			continue
		}
		err := m.admin.Load(ctx, r.config)
		unfreeze()
		if err != nil {
			return err
		}
		m.cfg.Log.Info("ingress configuration loaded", "routes", len(r.table.routes), "rejected", len(r.table.rejected))
		m.setLoaded(r)
		// A gateway may still have a connection that Caddy accepted before the reload and
		// that has not carried a request yet. Caddy would drop a request sent on it, so
		// stay paused until the gateways have closed their idle connections.
		if polled {
			retry.Sleep(ctx, caddy.IdleTimeout)
		}
		return nil
	}
}

func (m *Manager) setPaused(paused bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.paused = paused
	m.publishReadiness()
}
