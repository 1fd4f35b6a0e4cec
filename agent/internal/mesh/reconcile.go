package mesh

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/ingress"
	"github.com/beckon-fleet/beckon/agent/internal/iptables"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/wireguard"
	"github.com/beckon-fleet/beckon/api"
)

var errTierTooLow = errors.New("the mesh requires tier 3: raise the node's tier, or disable the mesh")

// hostCheck is the result of the last successful call to prepareHost.
type hostCheck struct {
	spec         *spec
	at           time.Time
	mtu          int
	localAddress netip.Addr
	conflict     error // set if a route that conflicts with the mesh range appeared after the interface was created
}

// reconcile applies s, the node's mesh configuration from the server. It returns a
// report whose health is not filled in, and an error if the mesh is not ready or could
// not be removed.
func (m *Manager) reconcile(ctx context.Context, s *spec) (api.MeshReport, error) {
	tier := m.cfg.Node.Tier()
	if enabled := s.doc.Settings.Enabled; !enabled || tier != nil && *tier < int(api.TierManage) {
		m.key = wireguard.Key{}
		err := errors.Join(m.remove(ctx, s), m.cfg.State.DeleteMeshKey())
		if err == nil && enabled {
			err = errTierTooLow
		}
		return api.MeshReport{Cursor: m.cursor, Settings: s.doc.Settings}, err
	}

	device, err := m.apply(ctx, s)
	if err != nil && ctx.Err() == nil {
		var removeErr error
		device, removeErr = m.removeStalePeers(ctx, s, err)
		err = errors.Join(err, removeErr)
	}
	if m.firewall.restrict.Installed() {
		// Open the port that WireGuard is listening on, because another process may be
		// using the configured one. A node without a fixed port receives only replies.
		port := device.ListenPort
		if s.doc.Settings.EffectiveListenPort() == 0 {
			port = 0
		}
		err = cmp.Or(err, m.firewall.ensureAcceptRules(ctx, port))
	}
	report := api.MeshReport{
		Cursor: m.cursor, Settings: s.doc.Settings, Address: s.doc.Address, Driver: string(device.Driver),
		Peers: m.peers.statuses(s, m.cfg.Proxy.MeshProbes(), time.Now()),
	}
	if m.key != (wireguard.Key{}) {
		report.PublicKey = m.key.PublicKey().String()
	}
	if device.Driver != "" {
		report.MTU = m.host.mtu
	}
	if m.host.localAddress.IsValid() {
		report.LocalAddress = m.host.localAddress.String()
	}
	return report, cmp.Or(err, m.host.conflict)
}

// apply creates or updates the firewall rules, the interface and its peers. It
// returns the interface's status from before the peers were changed.
func (m *Manager) apply(ctx context.Context, s *spec) (device wireguard.Status, err error) {
	if err := errors.Join(m.ensureKey(), s.err, m.unsupported); err != nil {
		return device, err
	}
	if m.host.spec != s || time.Since(m.host.at) >= hostCheckInterval {
		if err := m.prepareHost(ctx, s); err != nil {
			return device, err
		}
	}
	device, err = m.device.Up(ctx, wireguard.Config{
		PrivateKey: m.key, ListenPort: s.doc.Settings.EffectiveListenPort(), Address: s.address, MTU: m.host.mtu,
	})
	if err != nil {
		return device, err
	}
	now := time.Now()
	m.peers.observe(s, device.Peers, now)
	endpoints := m.resolver.resolve(ctx, m.peers.endpointsToResolve(s, now), s.address)
	peers, livenessTargets := m.peers.plan(s, endpoints, now)
	if err := m.device.SetPeers(device, peers); err != nil {
		return device, err
	}
	m.cursor = s.doc.Cursor
	m.cfg.Proxy.SetMesh(s.network(s.address))
	sendLivenessPackets(s.address.Addr(), livenessTargets)
	return device, nil
}

// prepareHost checks the address range against the node's routes, and only then
// installs the firewall rules.
func (m *Manager) prepareHost(ctx context.Context, s *spec) error {
	device, _ := m.device.Status() // if this fails, Up repairs it
	host, err := inspectHost(m.cfg.Names.Interface, s.endpointAddresses(device))
	if err != nil {
		return fmt.Errorf("read the node's routes: %w", err)
	}
	if err := checkServerAndDNS(s.address.Masked(), m.cfg.Server.DialedIP(), readResolvConf()); err != nil {
		return err
	}
	conflict := checkRange(s.address.Masked(), host.routes)
	if conflict != nil && wireguard.Address(m.cfg.Names.Interface).Masked() != s.address.Masked() {
		return conflict
	}
	if !m.cfg.Names.inUse() {
		// Check iptables before creating Names.Dir. Once that exists, removing the
		// mesh also requires iptables.
		if _, err := iptables.IPv4.List(ctx, m.firewall.restrict.Table); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(m.cfg.Names.Dir, 0o700); err != nil {
		return err
	}
	proxyUID, err := m.cfg.Proxy.ProxyUID()
	if err != nil {
		return fmt.Errorf("create the proxy's user: %w", err)
	}
	if err := m.firewall.ensureDropRules(ctx, s, proxyUID); err != nil {
		return err
	}
	m.host = hostCheck{
		spec: s, at: time.Now(), mtu: tunnelMTU(s.doc.Settings.MTU, host.mtu),
		localAddress: host.localAddress, conflict: conflict,
	}
	return nil
}

// removeStalePeers runs after s could not be applied, so that revocations still take
// effect. It removes the peers that s omits and leaves the others working. If that
// is unsafe or fails, it removes the interface.
func (m *Manager) removeStalePeers(ctx context.Context, s *spec, cause error) (wireguard.Status, error) {
	unsafe := errors.Is(cause, errRangeConflict) || errors.Is(cause, errUnprotected)
	if unsafe || m.unsupported != nil || !m.cfg.Names.inUse() {
		return wireguard.Status{}, m.remove(ctx, s)
	}
	device, err := m.device.Status()
	if err == nil {
		m.peers.observe(s, device.Peers, time.Now())
		var remaining []wireguard.Peer
		for _, p := range s.peers {
			if current, ok := device.Peers[p.key]; ok {
				current.Endpoint = netip.AddrPort{}
				remaining = append(remaining, current.Peer)
			}
		}
		err = m.device.SetPeers(device, remaining)
	}
	if err != nil {
		return wireguard.Status{}, m.remove(ctx, s)
	}
	m.cursor = s.doc.Cursor
	m.cfg.Proxy.SetMesh(s.network(wireguard.Address(m.cfg.Names.Interface)))
	return device, nil
}

// remove deletes the interface and its firewall rules.
func (m *Manager) remove(ctx context.Context, s *spec) error {
	m.cfg.Proxy.SetMesh(ingress.MeshNetwork{})
	m.host, m.peers = hostCheck{}, peerTracker{}
	if err := uninstall(ctx, m.cfg.Names, m.device, m.firewall); err != nil {
		return err
	}
	m.cursor = s.doc.Cursor
	return nil
}

// ensureKey loads the private key. It generates one if there is none for this node,
// or if the server has rejected it.
func (m *Manager) ensureKey() error {
	stored, err := m.cfg.State.MeshKey()
	if errors.Is(err, fs.ErrNotExist) && m.key != (wireguard.Key{}) {
		// Another process, such as "beckon-agent leave", has removed the mesh.
		return errors.New("the WireGuard key was deleted: restart the agent to generate another")
	}
	key := m.key
	_, ioError := errors.AsType[*fs.PathError](err)
	if ioError && !errors.Is(err, fs.ErrNotExist) && key == (wireguard.Key{}) {
		return fmt.Errorf("read the WireGuard key: %w", err) // it may be intact and in use
	}
	if key == (wireguard.Key{}) && err == nil && stored.NodeID == m.cfg.Node.ID() {
		key, _ = wireguard.ParseKey(stored.PrivateKey) // a corrupt key is replaced
	}
	rejected := m.rejectedKey.Load()
	if key == (wireguard.Key{}) || rejected != nil && *rejected == key.PublicKey().String() {
		if key, err = wireguard.GenerateKey(); err == nil {
			err = m.cfg.State.SaveMeshKey(state.MeshKey{NodeID: m.cfg.Node.ID(), PrivateKey: key.String()})
		}
		if err != nil {
			return fmt.Errorf("generate a WireGuard key: %w", err)
		}
		m.cfg.Log.Info("generated a WireGuard key", "public_key", key.PublicKey().String())
	}
	m.key = key
	return nil
}

// sendLivenessPackets sends an empty datagram through the tunnel to each address.
//
// WireGuard does not expect a response to a keepalive, so an idle node would not
// notice for minutes that its peer has restarted and lost the session. WireGuard does
// expect a response to a data packet, and starts a new handshake if none arrives
// within 15 seconds. The peer's WireGuard responds even though the peer's firewall
// drops the datagram.
func sendLivenessPackets(from netip.Addr, to []netip.Addr) {
	if len(to) == 0 {
		return
	}
	conn, err := net.ListenUDP("udp4", &net.UDPAddr{IP: from.AsSlice()})
	if err != nil {
		return // the address was just removed; the next check restores it
	}
	defer conn.Close()
	_ = conn.SetWriteDeadline(time.Now().Add(time.Second))
	for _, address := range to {
		const discardPort = 9
		// Errors are ignored, because a broken tunnel is reported as unreachable.
		_, _ = conn.WriteToUDPAddrPort(nil, netip.AddrPortFrom(address, discardPort))
	}
}
