package mesh

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/beckon-fleet/beckon/agent/internal/ingress"
	"github.com/beckon-fleet/beckon/agent/internal/state"
	"github.com/beckon-fleet/beckon/agent/internal/wireguard"
	"github.com/beckon-fleet/beckon/api"
)

// maxNodeID is the length limit of a peer's node ID, in bytes.
const maxNodeID = 64

// A spec is a parsed peers document ([api.PeersDocument]), the node's mesh configuration
// from the server. It is immutable.
type spec struct {
	doc     state.Peers
	err     error // why the settings or the address are invalid
	address netip.Prefix
	peers   []peerSpec
	invalid []api.MeshPeerStatus // peers that were left out
}

// A peerSpec is a valid peer.
type peerSpec struct {
	api.MeshPeer
	key     wireguard.Key
	address netip.Addr
}

// parseDocument validates a peers document. It skips invalid peers instead of rejecting
// the whole document, because the same document may remove a revoked peer, and that must
// still take effect.
func parseDocument(doc state.Peers) *spec {
	s := &spec{doc: doc}
	if !doc.Settings.Enabled {
		return s
	}
	address, err := parseAddress(doc.Address)
	if err = errors.Join(err, doc.Settings.Validate()); err != nil {
		s.err = fmt.Errorf("invalid peers document: %w", err)
	}
	s.address = address
	used := map[string]bool{doc.NodeID: true, address.Addr().String(): true}
	for _, p := range doc.Peers[:min(len(doc.Peers), api.MaxMeshNodes)] {
		peer, err := parsePeer(p, address)
		if err == nil && (used[p.NodeID] || used[p.PublicKey] || used[p.Address]) {
			err = errors.New("duplicate node ID, key or address")
		}
		if err != nil {
			s.invalid = append(s.invalid, api.MeshPeerStatus{
				NodeID: api.Truncate(p.NodeID, maxNodeID), State: api.PeerUnreachable, Reason: api.PeerNotReady,
				Message: "the peers document has an invalid entry: " + err.Error(),
			})
			continue
		}
		used[p.NodeID], used[p.PublicKey], used[p.Address] = true, true, true
		s.peers = append(s.peers, peer)
	}
	return s
}

func parseAddress(text string) (netip.Prefix, error) {
	address, err := netip.ParsePrefix(text)
	if err == nil {
		_, err = api.ParseMeshCIDR(address.Masked().String())
	}
	if err != nil || !isHostAddress(address, address.Addr()) {
		return netip.Prefix{}, fmt.Errorf("address %q is not a host in a private IPv4 range", api.Truncate(text, 60))
	}
	return address, nil
}

// isHostAddress reports whether a is in network, and is neither its first nor its
// last (broadcast) address.
func isHostAddress(network netip.Prefix, a netip.Addr) bool {
	return network.Contains(a.Prev()) && network.Contains(a.Next())
}

// parsePeer validates a peer. It skips the range check if network is invalid, so
// that the peer can keep its existing tunnel.
func parsePeer(p api.MeshPeer, network netip.Prefix) (peerSpec, error) {
	key, keyErr := wireguard.ParseKey(p.PublicKey)
	address, addressErr := netip.ParseAddr(p.Address)
	_, port, endpointOK := api.SplitMeshEndpoint(p.Endpoint)
	switch {
	case p.NodeID == "" || len(p.NodeID) > maxNodeID:
		return peerSpec{}, errors.New("invalid node ID")
	case keyErr != nil || !api.ValidWireGuardKey(p.PublicKey):
		return peerSpec{}, errors.New("invalid public key")
	case addressErr != nil || network.IsValid() && !isHostAddress(network, address):
		return peerSpec{}, errors.New("the address is not in the mesh range")
	case p.Endpoint != "" && (!endpointOK || port == 0):
		return peerSpec{}, errors.New("the endpoint is not HOST:PORT")
	}
	return peerSpec{MeshPeer: p, key: key, address: address}, nil
}

// endpointAddresses returns the IP addresses of the peers that have an endpoint. For a
// DNS name, it uses the peer's current endpoint on the device.
func (s *spec) endpointAddresses(device wireguard.Status) (addresses []netip.Addr) {
	for _, p := range s.peers {
		endpoint, err := netip.ParseAddrPort(p.Endpoint)
		if err != nil && p.Endpoint != "" {
			endpoint = device.Peers[p.key].Endpoint
		}
		if endpoint.IsValid() {
			addresses = append(addresses, endpoint.Addr())
		}
	}
	return addresses
}

// network returns the node's mesh address and peers for the ingress proxy. actual is the
// address that the WireGuard interface has now. The result is empty if that address is
// invalid or differs from the configured one.
func (s *spec) network(actual netip.Prefix) (n ingress.MeshNetwork) {
	if !actual.IsValid() || s.address.IsValid() && actual != s.address {
		return n
	}
	n.Address = actual.Addr()
	for _, p := range s.peers {
		if actual.Contains(p.address) {
			n.Peers = append(n.Peers, p.MeshPeer)
		}
	}
	return n
}
