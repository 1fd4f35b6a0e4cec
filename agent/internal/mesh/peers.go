package mesh

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/wireguard"
	"github.com/beckon-fleet/beckon/api"
)

const (
	// keepaliveInterval keeps NAT mappings open, even while the agent is down.
	keepaliveInterval = 15 * time.Second
	// livenessInterval is the minimum time between liveness packets to a peer. See
	// sendLivenessPackets.
	livenessInterval = 5 * time.Second
	// silenceTimeout is how long a working peer can go without sending a packet. It
	// allows for the loss of one keepalive.
	silenceTimeout = 2*keepaliveInterval + 5*time.Second
	// connectTimeout is how long a new peer counts as connecting.
	connectTimeout = 20 * time.Second
)

// A peerTracker records the history of the interface's peers, and computes their
// endpoints and states. It does no I/O. The zero value has no peers.
type peerTracker struct {
	peers map[wireguard.Key]*trackedPeer
}

type trackedPeer struct {
	present        bool                 // the peer is configured on the interface
	planned        bool                 // plan has returned it before
	status         wireguard.PeerStatus // as last observed
	receivedAt     time.Time            // when ReceivedBytes last increased; zero if never
	livenessSentAt time.Time
	// connectBy is the deadline of the state "connecting". It is zero once the peer
	// has connected.
	connectBy time.Time

	endpoint   string     // as configured by the server
	resolution resolution // DNS result for that endpoint
	// lastEndpoint is the peer's last endpoint seen on the interface. It is restored
	// after a restart of the WireGuard driver.
	lastEndpoint netip.AddrPort
}

// receiving reports whether authenticated packets are arriving from the peer.
func (p *trackedPeer) receiving(now time.Time) bool {
	return !p.receivedAt.IsZero() && now.Sub(p.receivedAt) < silenceTimeout
}

func (p *trackedPeer) hasRecentHandshake(now time.Time) bool {
	// The clock may have been set back since the handshake.
	return now.Sub(p.status.LastHandshake).Abs() < api.MeshHandshakeTimeout
}

// observe records the current state of the peers in s, and drops all others.
func (t *peerTracker) observe(s *spec, current map[wireguard.Key]wireguard.PeerStatus, now time.Time) {
	next := make(map[wireguard.Key]*trackedPeer, len(s.peers))
	for _, want := range s.peers {
		status, present := current[want.key]
		p := t.peers[want.key]
		switch {
		case p == nil: // new, or configured by an earlier agent process
			p = &trackedPeer{status: status, endpoint: want.Endpoint}
			if p.hasRecentHandshake(now) {
				p.receivedAt = now
			}
		case status.ReceivedBytes > p.status.ReceivedBytes:
			p.receivedAt = now
		case status.ReceivedBytes < p.status.ReceivedBytes: // the driver has restarted
			p.receivedAt, p.connectBy = time.Time{}, now.Add(connectTimeout)
		}
		if want.Endpoint != p.endpoint {
			// Switch to the new endpoint at once, unless the peer has roamed to another
			// address and the tunnel works there.
			if want.Endpoint != "" && (!p.receiving(now) || status.Endpoint == p.resolution.endpoint) {
				p.receivedAt, p.connectBy = time.Time{}, now.Add(connectTimeout)
			}
			p.endpoint, p.resolution = want.Endpoint, resolution{}
		}
		if status.Endpoint.IsValid() {
			p.lastEndpoint = status.Endpoint
		}
		p.status, p.present = status, present
		next[want.key] = p
	}
	t.peers = next
}

// endpointsToResolve returns a map whose keys are the peer endpoints in s. The value is
// true if the endpoint must be resolved again because no packets arrive from its peer.
func (t *peerTracker) endpointsToResolve(s *spec, now time.Time) map[string]bool {
	endpoints := map[string]bool{}
	for _, want := range s.peers {
		if want.Endpoint != "" {
			endpoints[want.Endpoint] = endpoints[want.Endpoint] || !t.peers[want.key].receiving(now)
		}
	}
	return endpoints
}

// plan returns the peers to configure, and the addresses that are due for a liveness
// packet. It must follow a call to observe with the same spec.
func (t *peerTracker) plan(
	s *spec, endpoints map[string]resolution, now time.Time,
) (peers []wireguard.Peer, livenessTargets []netip.Addr) {
	for _, want := range s.peers {
		p := t.peers[want.key]
		p.resolution = endpoints[want.Endpoint]
		peer := wireguard.Peer{PublicKey: want.key, Address: want.address}
		switch {
		case p.receiving(now): // leave a working endpoint unchanged
		case p.resolution.endpoint.IsValid():
			peer.Endpoint = p.resolution.endpoint
		case !p.status.Endpoint.IsValid():
			peer.Endpoint = p.lastEndpoint
		}
		// Keepalives start a handshake at once, but only if there is an endpoint by then.
		if want.Endpoint != "" && (peer.Endpoint.IsValid() || p.status.Endpoint.IsValid()) {
			peer.Keepalive = keepaliveInterval
			if now.Sub(p.livenessSentAt) >= livenessInterval {
				p.livenessSentAt, livenessTargets = now, append(livenessTargets, want.address)
			}
		}
		if !p.present && !p.planned {
			p.connectBy = now.Add(connectTimeout)
		}
		p.present, p.planned = true, true
		peers = append(peers, peer)
	}
	return peers, livenessTargets
}

// countHandshakes returns the number of peers with a recent handshake.
func (t *peerTracker) countHandshakes(now time.Time) (n int) {
	for _, p := range t.peers {
		if p.hasRecentHandshake(now) {
			n++
		}
	}
	return n
}

// statuses returns the state of every peer in s. probes holds the results of a
// gateway's requests through the tunnels, by node ID.
func (t *peerTracker) statuses(s *spec, probes map[string]error, now time.Time) []api.MeshPeerStatus {
	all := slices.Clone(s.invalid)
	hasEndpoint := s.doc.Settings.Gateway || s.doc.Settings.Endpoint != ""
	for _, want := range s.peers {
		status := api.MeshPeerStatus{NodeID: want.NodeID, State: api.PeerUnreachable, Reason: api.PeerNotReady}
		if p := t.peers[want.key]; p != nil && p.present {
			status.Reason, status.Message = p.diagnose(hasEndpoint, probes[want.NodeID], now)
			transient := status.Reason == api.PeerNoHandshake || status.Reason == api.PeerProbeFailed
			switch {
			case status.Reason == "":
				status.State, p.connectBy = api.PeerConnected, time.Time{}
			case transient && now.Before(p.connectBy):
				status.State, status.Reason, status.Message = api.PeerConnecting, "", ""
			}
			if p.status.Endpoint.IsValid() {
				status.Endpoint = p.status.Endpoint.String()
			}
		}
		status.Message = api.Truncate(status.Message, api.MaxPeerMessage)
		all = append(all, status)
	}
	return all
}

// diagnose returns why the tunnel does not work, or "" if it does. hasEndpoint is
// whether the local node has an endpoint.
func (p *trackedPeer) diagnose(hasEndpoint bool, probeErr error, now time.Time) (_ api.PeerReason, message string) {
	switch handshake := p.hasRecentHandshake(now); {
	case handshake && p.receiving(now) && probeErr != nil:
		return api.PeerProbeFailed, probeErr.Error()
	case handshake && p.receiving(now):
		return "", ""
	case p.resolution.err != nil:
		return api.PeerDNSFailed, p.resolution.err.Error()
	case p.endpoint == "" && !hasEndpoint:
		return api.PeerNoPublicEndpoint, ""
	case handshake:
		return api.PeerNoHandshake, fmt.Sprintf("no packets received for more than %v", silenceTimeout)
	}
	return api.PeerNoHandshake, ""
}
