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
	// maxReloadDelay is how long a gateway postpones its reload while it holds requests.
	maxReloadDelay = 8 * time.Second
	// pauseCheckInterval exceeds the interval at which Caddy retries a waiting request.
	pauseCheckInterval = 250 * time.Millisecond
)

// MeshNetwork is the node's mesh interface. The zero value means that there is none.
type MeshNetwork struct {
	Address netip.Addr
	Peers   []api.MeshPeer
}

// SetMesh replaces the mesh network. Call it once the address exists and, at
// startup, before [Manager.Run], so that a running Caddy is not reloaded. Until the
// first call, a Caddy that has a mesh listener is left as it is.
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
	address, known, inMesh := m.mesh.Address, m.meshKnown, m.doc.Mesh != nil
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
	return len(meshConfig(m.doc, m.mesh).Gateways) > 0
}

func isGateway(doc state.Routes) bool {
	return doc.Settings.Enabled && doc.Mesh != nil && doc.Mesh.Gateway
}

// meshConfig returns the mesh part of Caddy's configuration, without backends.
func meshConfig(doc state.Routes, network MeshNetwork) caddy.Mesh {
	mesh := caddy.Mesh{Address: network.Address, Gateway: isGateway(doc)}
	for _, p := range network.Peers {
		address, err := netip.ParseAddr(p.Address)
		if err != nil || !p.Gateway {
			continue
		}
		if p.ServesNode {
			mesh.Gateways = append(mesh.Gateways, address)
		}
		if mesh.Gateway && slices.Contains(doc.Mesh.ChallengePeers, p.NodeID) {
			mesh.ChallengePeers = append(mesh.ChallengePeers, address)
		}
	}
	return mesh
}

// gatewayNodes returns the peers of a gateway and the nodes that have its apps.
func gatewayNodes(doc state.Routes, network MeshNetwork) (nodes []gateway.Node) {
	if !isGateway(doc) {
		return nil
	}
	isPeer := map[string]bool{}
	for _, p := range network.Peers {
		address, _ := netip.ParseAddr(p.Address) // an invalid address makes the node unreachable
		apps, listed := doc.Mesh.Apps[p.NodeID]
		// A node that is not a gateway is a peer only of the gateways that serve it.
		nodes = append(nodes, gateway.Node{ID: p.NodeID, Address: address, Served: listed || !p.Gateway, Apps: apps})
		isPeer[p.NodeID] = true
	}
	for id, apps := range doc.Mesh.Apps {
		if !isPeer[id] {
			nodes = append(nodes, gateway.Node{ID: id, Served: true, Apps: apps})
		}
	}
	return nodes
}

// updatePeers passes the current peers to the gateway and the probe server, without
// waiting for a reload. The caller must hold m.mu.
func (m *Manager) updatePeers() {
	m.gateway.SetNodes(m.mesh.Address, gatewayNodes(m.doc, m.mesh))
	m.probeServer.SetGateways(meshConfig(m.doc, m.mesh).Gateways)
}

// prepare creates the runtime directory and, in the mesh, the socket for probes.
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
// withdraws all backends first, so that the node's gateways use other nodes or hold
// their requests.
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
		// The old listener drops a request on a connection that it accepted but that was
		// never used. Wait until the gateways have closed such connections.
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
