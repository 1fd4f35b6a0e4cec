package api

import (
	"net/http"
	"time"
)

// GetMesh returns the address range of the mesh and a summary of its state.
var GetMesh = Endpoint[MeshRequest, Mesh]{Method: http.MethodGet, Path: "/api/v1/mesh", Scope: ScopeRead}

// MeshRequest is empty.
type MeshRequest struct{}

// Mesh summarizes the WireGuard mesh.
type Mesh struct {
	// Range from which nodes get their addresses.
	CIDR string `json:"cidr"`
	// Number of nodes that have the mesh enabled, including gateways.
	Nodes int `json:"nodes"`
	// Number of those nodes that are online and ready.
	ReadyNodes int `json:"ready_nodes"`
	// Number of gateways.
	Gateways int `json:"gateways"`
	// Number of pairs of nodes that should have a tunnel.
	Tunnels int `json:"tunnels"`
	// Number of those tunnels that are connected.
	ConnectedTunnels int `json:"connected_tunnels"`
	// Number of those tunnels that are unreachable.
	UnreachableTunnels int `json:"unreachable_tunnels"`
	// Number of nodes that have not confirmed their latest settings and peers, and
	// so may still have a peer that was removed.
	PendingNodes int `json:"pending_nodes"`
	// The server was restored from a backup. Until an operator resumes automatic
	// changes with [ResumeFleet], mesh changes are stored but not applied, except that
	// nodes remove the peers that were revoked or left.
	Paused bool `json:"paused,omitempty"`
}

// PutMesh sets the address range. If it changes, every mesh node gets a new
// address, which interrupts mesh traffic. It fails with [Conflict] if the range
// is too small for the nodes.
var PutMesh = Endpoint[PutMeshRequest, Mesh]{
	Method: http.MethodPut, Path: "/api/v1/mesh", Scope: ScopeAdmin, Errors: []Code{Conflict},
}

// PutMeshRequest holds the settings that apply to the whole mesh.
type PutMeshRequest struct {
	WriteOptions
	// A private IPv4 network, such as 10.240.0.0/20.
	CIDR string `json:"cidr"`
}

// Validate returns an [Invalid] error if the range cannot be used.
func (r PutMeshRequest) Validate() error {
	_, err := ParseMeshCIDR(r.CIDR)
	return err
}

// ListMeshNodes lists, sorted by name, the nodes that have the mesh enabled or
// have not yet confirmed that they disabled it.
var ListMeshNodes = Endpoint[ListMeshNodesRequest, Page[NodeMesh]]{
	Method: http.MethodGet, Path: "/api/v1/mesh/nodes", Scope: ScopeRead,
}

// ListMeshNodesRequest holds the parameters of [ListMeshNodes].
type ListMeshNodesRequest struct {
	PageRequest
	// Only the nodes that have not confirmed their latest settings and peers.
	Pending bool `query:"pending" json:"-"`
}

// GetNodeMesh returns a node's mesh settings and status.
var GetNodeMesh = Endpoint[NodeRequest, NodeMesh]{
	Method: http.MethodGet, Path: "/api/v1/nodes/{node}/mesh", Scope: ScopeRead,
	Errors: []Code{NotFound},
}

// NodeMesh describes the mesh on a node.
type NodeMesh struct {
	// Node name.
	Node     string       `json:"node"`
	Presence Presence     `json:"presence"`
	Settings MeshSettings `json:"settings"`
	// Mesh address, without a prefix length.
	Address string `json:"address,omitempty"`
	// WireGuard public key, in base64. Omitted until the node has reported it.
	PublicKey string `json:"public_key,omitempty"`
	// HOST:PORT that peers connect to, whether configured or detected.
	Endpoint string `json:"endpoint,omitempty"`
	// Whether the node has confirmed its latest settings and peers. The `health`
	// field shows whether applying them succeeded.
	Applied bool `json:"applied"`
	// The server was restored from a backup. Changed settings are stored, but the
	// node does not apply them until an operator calls [ResumeFleet].
	Paused bool `json:"paused,omitempty"`
	// Last reported state. Omitted if the node has not reported on these settings or
	// is offline. If the mesh is disabled, this field is present only if the mesh
	// teardown failed.
	Health *MeshHealth `json:"health,omitempty"`
	// The WireGuard implementation: kernel or userspace.
	Driver string `json:"driver,omitempty"`
	// MTU of the interface, in bytes.
	MTU int `json:"mtu,omitempty"`
}

// PutNodeMesh replaces a node's mesh settings. Enabling the mesh requires the
// node's highest privilege level (tier 3). It fails with [Conflict] if the mesh is
// full, or if a gateway does not have ingress enabled. The MeshReady condition
// shows the outcome.
var PutNodeMesh = Endpoint[PutNodeMeshRequest, NodeMesh]{
	Method: http.MethodPut, Path: "/api/v1/nodes/{node}/mesh", Scope: ScopeAdmin,
	Errors: []Code{NotFound, NodeInactive, WrongNodeKind, TierTooLow, CapabilityMissing, Conflict, TooLarge},
}

// PutNodeMeshRequest is the complete set of a node's mesh settings.
type PutNodeMeshRequest struct {
	WriteOptions
	// Node ID or name.
	Node string `path:"node" json:"-"`
	MeshSettings
}

// ListMeshTunnels lists the pairs of nodes that should have a tunnel, sorted by
// gateway and node name.
var ListMeshTunnels = Endpoint[ListMeshTunnelsRequest, Page[MeshTunnel]]{
	Method: http.MethodGet, Path: "/api/v1/mesh/tunnels", Scope: ScopeRead,
	Errors: []Code{NotFound},
}

// ListMeshTunnelsRequest holds the parameters of [ListMeshTunnels].
type ListMeshTunnelsRequest struct {
	PageRequest
	// Only the tunnels that have the node with this ID or name at either end.
	Node string `query:"node" json:"-"`
	// Only the tunnels in this state.
	State PeerState `query:"state" json:"-"`
}

// Validate returns an [Invalid] error for an unknown state.
func (r ListMeshTunnelsRequest) Validate() error {
	return oneOf("state", r.State, PeerConnected, PeerConnecting, PeerUnreachable)
}

// MeshTunnel is the state of the tunnel between a gateway and another node. It
// combines the reports of both.
type MeshTunnel struct {
	// Name of the gateway.
	Gateway string `json:"gateway"`
	// Name of the other node, which may also be a gateway.
	Node  string    `json:"node"`
	State PeerState `json:"state"`
	// Why the tunnel is unreachable.
	Reason PeerReason `json:"reason,omitempty"`
	// Human-readable explanation and remedy.
	Message string `json:"message,omitempty"`
	// IP:PORT from which the gateway receives the node's packets, if known.
	Endpoint string `json:"endpoint,omitempty"`
	// When the server first observed the tunnel in this state, if known.
	Since *time.Time `json:"since,omitempty"`
}
