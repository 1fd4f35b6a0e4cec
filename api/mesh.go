package api

import (
	"encoding/base64"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Defaults and limits of the mesh. See PROTOCOL.md, "Mesh".
const (
	// DefaultMeshCIDR is reserved for benchmarking (RFC 2544), so it rarely
	// overlaps a LAN, a VPN or a Docker network.
	DefaultMeshCIDR = "198.19.0.0/20"
	// DefaultMeshListenPort is the UDP port of a node that peers connect to.
	DefaultMeshListenPort = 51820
	// MeshProxyPort is the TCP port, on a node's mesh address, to which gateways
	// forward requests. It is the only port that the mesh's firewall allows.
	MeshProxyPort = 7480
	// MaxMeshNodes is the maximum number of nodes that have the mesh enabled.
	MaxMeshNodes = 2500
	// MaxMeshGateways is the maximum number of gateways.
	MaxMeshGateways = 32
	// MaxMeshEndpoint is the length limit, in bytes, of [MeshSettings.Endpoint].
	// The limit ensures that a gateway's peer list fits in one response.
	MaxMeshEndpoint = 128
	// MeshHandshakeTimeout is how long a peer counts as connected after a
	// WireGuard handshake.
	MeshHandshakeTimeout = 3 * time.Minute
)

// MeshSettings configures a node's membership in the WireGuard mesh.
type MeshSettings struct {
	// Whether the node is in the mesh.
	Enabled bool `json:"enabled"`
	// Whether the node is a gateway: an ingress node that also serves the routes
	// of apps on other nodes. Requires ingress.
	Gateway bool `json:"gateway,omitempty"`
	// Restricts a gateway to the mesh nodes that have all of these labels. Default:
	// it serves every mesh node.
	GatewayLabels Labels `json:"gateway_labels,omitempty"`
	// Where peers reach the node over UDP, as HOST or HOST:PORT. The port defaults
	// to listen_port. Default: detected automatically for a gateway. Other nodes
	// have no endpoint and make only outbound connections.
	Endpoint string `json:"endpoint,omitempty"`
	// UDP port to listen on. Default: 51820 for a gateway or a node with an
	// endpoint, and otherwise any free port.
	ListenPort int `json:"listen_port,omitempty" limit:"0..65535"`
	// MTU of the mesh interface in bytes, at least 576. Default: 1280, or less if
	// the node's network requires it.
	MTU int `json:"mtu,omitempty" limit:"0..8920"`
}

// EffectiveListenPort returns ListenPort or its default. Zero means any free port.
func (s MeshSettings) EffectiveListenPort() int {
	if s.ListenPort == 0 && (s.Gateway || s.Endpoint != "") {
		return DefaultMeshListenPort
	}
	return s.ListenPort
}

// Validate returns an [Invalid] error for the first invalid field.
func (s MeshSettings) Validate() (err error) {
	v := validator{err: &err}
	v.check(s.Enabled || !s.Gateway, "gateway", "requires the mesh to be enabled")
	v.check(s.Gateway || len(s.GatewayLabels) == 0, "gateway_labels", "applies only to a gateway")
	labelErr := s.GatewayLabels.Validate()
	v.check(labelErr == nil, "gateway_labels", "%v", labelErr)
	host, _, ok := SplitMeshEndpoint(s.Endpoint)
	ip, ipErr := netip.ParseAddr(host)
	v.check(ipErr != nil || ip.IsGlobalUnicast(), "endpoint",
		"loopback, link-local, multicast, broadcast and unspecified addresses are not allowed")
	v.check(s.Endpoint == "" || ok, "endpoint",
		"must be HOST or HOST:PORT (examples: vps.example.com, 203.0.113.7:51820)")
	v.check(len(s.Endpoint) <= MaxMeshEndpoint, "endpoint", "must be at most %d characters", MaxMeshEndpoint)
	v.inRange("listen_port", s.ListenPort, 0, 65535)
	if s.MTU != 0 {
		v.inRange("mtu", s.MTU, 576, 8920)
	}
	return err
}

// SplitMeshEndpoint parses HOST or HOST:PORT, where HOST is a DNS name or a
// unicast IP address other than a loopback one. The port is 0 if it is omitted.
func SplitMeshEndpoint(endpoint string) (host string, port int, ok bool) {
	host = endpoint
	if h, p, err := net.SplitHostPort(endpoint); err == nil {
		if host, port = h, listenPort(":"+p); port == 0 {
			return "", 0, false
		}
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return host, port, ip.IsGlobalUnicast() && ip.Zone() == ""
	}
	numeric := strings.Trim(host, "0123456789.") == ""
	return host, port, !numeric && !strings.HasPrefix(host, "*") && ValidRouteHost(strings.ToLower(host))
}

// meshRanges are the address blocks that a mesh may use: RFC 1918, RFC 6598 and
// RFC 2544.
var meshRanges = []netip.Prefix{
	netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("172.16.0.0/12"),
	netip.MustParsePrefix("192.168.0.0/16"), netip.MustParsePrefix("100.64.0.0/10"),
	netip.MustParsePrefix("198.18.0.0/15"),
}

// ParseMeshCIDR parses the address range of a mesh. It returns an [Invalid] error
// unless that is a private IPv4 network of at least 8 addresses.
func ParseMeshCIDR(cidr string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(cidr)
	contains := func(r netip.Prefix) bool { return r.Bits() <= p.Bits() && r.Contains(p.Addr()) }
	switch {
	case err != nil:
		return p, Errorf(Invalid, "cidr: invalid CIDR %q (example: 10.240.0.0/20)", Truncate(cidr, 60))
	case !slices.ContainsFunc(meshRanges, contains):
		return p, Errorf(Invalid,
			"cidr: must be within 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, 100.64.0.0/10 or 198.18.0.0/15")
	case p != p.Masked():
		return p, Errorf(Invalid, "cidr: %s has host bits set; use %s", p, p.Masked())
	case p.Bits() > 29:
		return p, Errorf(Invalid, "cidr: the prefix length must be at most 29")
	}
	return p, nil
}

// ValidWireGuardKey reports whether key is 32 bytes in canonical base64, other
// than all zeros.
func ValidWireGuardKey(key string) bool {
	raw, err := base64.StdEncoding.DecodeString(key)
	return err == nil && len(raw) == 32 && [32]byte(raw) != [32]byte{} &&
		base64.StdEncoding.EncodeToString(raw) == key
}

// GetPeers returns the calling node's mesh settings, address and peers. The
// response is an envelope containing a [PeersDocument]. See PROTOCOL.md, "Mesh".
var GetPeers = Endpoint[DocumentRequest, Envelope]{Method: http.MethodGet, Path: "/agent/v1/peers"}

// PeersDocument is the mesh configuration of a node. If the mesh is disabled on
// the node, it has no address or peers.
type PeersDocument struct {
	// Version of this document, comparable to `cursors.peers` in a heartbeat
	// response.
	Cursor int64 `json:"cursor"`
	// The server was restored from a backup and an operator has not yet resumed
	// automatic changes, so the document may be out of date. An agent that already
	// has a peers document must keep using it instead of this one, but must remove
	// the peers listed in revoked_nodes.
	Paused bool `json:"paused,omitempty"`
	// IDs of the nodes that were revoked or left since the restore. Present only
	// while paused.
	RevokedNodes []string     `json:"revoked_nodes,omitempty"`
	Settings     MeshSettings `json:"settings"`
	// The node's address and the prefix length of the mesh, such as 198.19.0.2/20.
	Address string `json:"address,omitempty"`
	// Sorted by node ID. A node is listed once it has reported its public key.
	Peers []MeshPeer `json:"peers"`
}

// MeshPeer is the node at the other end of a WireGuard tunnel.
type MeshPeer struct {
	NodeID string `json:"node_id"`
	// WireGuard public key, in base64.
	PublicKey string `json:"public_key"`
	// Mesh address, without a prefix length. It is the peer's only allowed IP.
	Address string `json:"address"`
	// HOST:PORT at which the peer accepts UDP. Omitted if the peer makes only
	// outbound connections.
	Endpoint string `json:"endpoint,omitempty"`
	// The peer is a gateway, and may connect to this node's proxy port.
	Gateway bool `json:"gateway,omitempty"`
	// The peer is a gateway that serves this node's routes. A gateway without this
	// flag may forward only ACME challenges to this node.
	ServesNode bool `json:"serves_node,omitempty"`
}

// MeshRoutes is the part of a [RoutesDocument] that concerns the mesh. It is
// empty for a node that is not a gateway.
type MeshRoutes struct {
	Gateway bool `json:"gateway,omitempty"`
	// Names of the apps with routes on each node that the gateway serves, by node
	// ID. The gateway itself is not listed. It must forward to a node only the
	// requests for the apps listed for that node.
	Apps map[string][]string `json:"apps,omitempty"`
	// IDs of the peer gateways that serve the same nodes. When this gateway receives
	// an ACME challenge for a certificate that it did not order, it forwards the
	// challenge to them.
	ChallengePeers []string `json:"challenge_peers,omitempty"`
}

// MeshHealth summarizes the state of the mesh on a node. It does not affect which
// nodes are selected to run an app.
type MeshHealth struct {
	// Number of configured peers.
	Peers int `json:"peers"`
	// Number of peers with a handshake in the last 3 minutes.
	Connected int `json:"connected"`
	// The interface, its firewall rules and the proxy are in place.
	Ready  bool       `json:"ready,omitempty"`
	Reason MeshReason `json:"reason,omitempty"`
	// Human-readable explanation and remedy. Truncated to 4 KiB.
	Message string `json:"message,omitempty"`
}

// MeshReason explains a [MeshHealth]. New values may be added.
type MeshReason string

// Mesh reasons.
const (
	// The configuration is applied.
	MeshConfigured MeshReason = "Configured"
	// The interface or the proxy is being started.
	MeshStarting MeshReason = "Starting"
	// The mesh's address range overlaps an IP route of the node, or contains the
	// address of the node's Beckon server, forward proxy or DNS server.
	MeshRangeConflict MeshReason = "RangeConflict"
	// Another program is using the UDP port.
	MeshPortInUse MeshReason = "PortInUse"
	// The agent cannot create the interface or its firewall rules, for example
	// because it is not root or the system is not Linux.
	MeshUnavailable MeshReason = "Unavailable"
	// The tunnel is up, but the proxy that receives requests is not.
	MeshProxyUnavailable MeshReason = "ProxyUnavailable"
	// The node does not grant the server the highest privilege level (tier 3).
	MeshTierTooLow MeshReason = "TierTooLow"
)

// PostMeshReport publishes the calling node's public key and replaces the status
// of its peers. The agent sends it after a change and after each fetch of the
// peers document. It fails with [Conflict] if another node has the key. See
// PROTOCOL.md, "Mesh".
var PostMeshReport = Endpoint[MeshReport, MeshReportResponse]{
	Method: http.MethodPost, Path: "/agent/v1/peers/status",
	Errors: []Code{Conflict},
}

// MeshReport is the state of the mesh on a node. Once the mesh is disabled and the
// agent has torn it down, the report has only a cursor and settings.
type MeshReport struct {
	// Cursor (version) of the peers document that the node last tried to apply. The
	// node has no peers other than those in that document, even if `health.ready` is
	// false.
	Cursor int64 `json:"cursor"`
	// Settings that the node is using. Defaults are not filled in for unset fields.
	Settings MeshSettings `json:"settings"`
	// Mesh address that the node is using, from its peers document, with the
	// prefix length.
	Address string `json:"address,omitempty"`
	// WireGuard public key, in base64. The private key never leaves the node.
	PublicKey string `json:"public_key,omitempty"`
	// Outcome of applying the peers document, also sent in heartbeats. If the mesh
	// is disabled, this field is present only if the mesh teardown failed.
	Health *MeshHealth `json:"health,omitempty"`
	// The WireGuard implementation: kernel or userspace.
	Driver string `json:"driver,omitempty"`
	// MTU of the interface, in bytes.
	MTU int `json:"mtu,omitempty"`
	// IP address of the interface that has the node's default route. It is a
	// candidate for a gateway's endpoint.
	LocalAddress string `json:"local_address,omitempty"`
	// Status of every peer in the node's current peers document.
	Peers []MeshPeerStatus `json:"peers,omitempty"`
}

// Validate checks the settings and the key. The server ignores other invalid values.
func (r MeshReport) Validate() error {
	if r.PublicKey != "" && !ValidWireGuardKey(r.PublicKey) {
		return Errorf(Invalid, "public_key: must be 32 bytes in base64")
	}
	return r.Settings.Validate()
}

// MeshReportResponse is empty.
type MeshReportResponse struct{}

// MeshPeerStatus is the state of a tunnel, as seen from one end.
type MeshPeerStatus struct {
	NodeID string    `json:"node_id"`
	State  PeerState `json:"state"`
	// Why the peer is unreachable.
	Reason PeerReason `json:"reason,omitempty"`
	// Details, such as an error. Truncated to 120 bytes.
	Message string `json:"message,omitempty"`
	// IP:PORT with which the node exchanges packets, if known.
	Endpoint string `json:"endpoint,omitempty"`
}

// MaxPeerMessage is the length limit, in bytes, of [MeshPeerStatus.Message].
const MaxPeerMessage = 120

// PeerState describes whether a tunnel carries traffic.
type PeerState string

// Peer states.
const (
	// There was a recent handshake, and a gateway's requests get through.
	PeerConnected PeerState = "connected"
	// The peer is new, and the first handshake has not completed yet.
	PeerConnecting PeerState = "connecting"
	// The tunnel does not work, and no requests are routed over it.
	PeerUnreachable PeerState = "unreachable"
)

// PeerReason explains why a peer is unreachable. New values may be added.
type PeerReason string

// Peer reasons.
const (
	// Neither node has a public endpoint, so both are probably behind NAT.
	PeerNoPublicEndpoint PeerReason = "NoPublicEndpoint"
	// The host name of the peer's endpoint cannot be resolved.
	PeerDNSFailed PeerReason = "DNSFailed"
	// No packets arrive from the peer: UDP is blocked, the endpoint is wrong or the
	// peer is down.
	PeerNoHandshake PeerReason = "NoHandshake"
	// There was a recent handshake, but requests to the proxy port fail.
	PeerProbeFailed PeerReason = "ProbeFailed"
	// The mesh is not ready on one of the nodes.
	PeerNotReady PeerReason = "NotReady"
)
