package api

import (
	"cmp"
	"net/http"
	"time"
)

// NodeStatus is the state of a node's fleet membership.
type NodeStatus string

// Node statuses.
const (
	// The node's join token has not been used yet.
	StatusPending NodeStatus = "pending"
	// The node has joined but receives no work until it is approved.
	StatusAwaitingApproval NodeStatus = "awaiting_approval"
	// The node can receive work.
	StatusActive NodeStatus = "active"
	// The node removed itself from the fleet.
	StatusLeft NodeStatus = "left"
	// The node's identity was revoked.
	StatusRevoked NodeStatus = "revoked"
)

// Joined reports whether a node with this status is a fleet member and may
// call the agent API.
func (s NodeStatus) Joined() bool { return s == StatusActive || s == StatusAwaitingApproval }

// NodeKind distinguishes machines from Kubernetes clusters.
type NodeKind string

// Node kinds.
const (
	// A machine that runs beckon-agent.
	NodeKindMachine NodeKind = "machine"
	// A Kubernetes cluster that runs beckon-kube-agent. It reports an inventory and
	// never receives apps, commands, secrets or SSH grants.
	NodeKindKubernetes NodeKind = "kubernetes"
)

func (k NodeKind) validate() error { return oneOf("kind", k, NodeKindMachine, NodeKindKubernetes) }

// Presence indicates whether a node is sending heartbeats. See PROTOCOL.md,
// "Presence".
type Presence string

// Presence values.
const (
	// A heartbeat arrived within three intervals or 30 seconds, whichever is
	// longer.
	Online Presence = "online"
	// The node's heartbeats are overdue.
	Offline Presence = "offline"
	// The node has never connected or is not a member, or the server has just
	// started.
	PresenceUnknown Presence = "unknown"
)

// Node is a machine or Kubernetes cluster that runs an agent. The server holds the
// agent's live status only in memory, so fields such as `protocol`, `hello`, `process` and
// `transport_status` are omitted after a server restart until the agent reports them again.
type Node struct {
	ID string `json:"id"`
	// Unique name. It can be reused after the node leaves or is revoked.
	Name     string     `json:"name"`
	Kind     NodeKind   `json:"kind"`
	Status   NodeStatus `json:"status"`
	Presence Presence   `json:"presence"`
	Labels   Labels     `json:"labels"`
	// Whether the node accepts new apps.
	Availability Availability `json:"availability"`

	// Time of the last heartbeat (server clock).
	LastSeenAt *time.Time `json:"last_seen_at,omitempty"`
	CreatedAt  time.Time  `json:"created_at"`
	JoinedAt   *time.Time `json:"joined_at,omitempty"`
	// Time at which the node was revoked or left.
	RevokedAt *time.Time `json:"revoked_at,omitempty"`
	// Expiry time of the node's newest certificate.
	CertificateExpiresAt *time.Time `json:"certificate_expires_at,omitempty"`

	// Set while the node awaits approval. At 0 it can no longer be approved.
	ApprovalAttemptsLeft *int `json:"approval_attempts_left,omitempty"`

	Hostname     string `json:"hostname,omitempty"`
	OS           string `json:"os,omitempty"`
	Arch         string `json:"arch,omitempty"`
	AgentVersion string `json:"agent_version,omitempty"`
	// Most recent request to upgrade the agent.
	Upgrade *NodeUpgrade `json:"upgrade,omitempty"`
	// Highest privilege level that the node grants the server, chosen when it
	// joined: 0 (read-only), 1 (restart and stop apps), 2 (deploy and remove
	// apps) or 3 (manage the node). Omitted if unrestricted.
	Tier      *int  `json:"tier,omitempty"`
	CPUCores  int   `json:"cpu_cores,omitempty"`
	MemBytes  int64 `json:"mem_bytes,omitempty"`
	DiskBytes int64 `json:"disk_bytes,omitempty"`

	// Per-node overrides of the fleet-wide settings.
	Settings Settings `json:"settings,omitzero"`
	// Effective configuration: the overrides merged with the fleet-wide
	// settings.
	Config *Config `json:"config,omitempty"`

	// Whether ingress is enabled. See [GetNodeIngress].
	Ingress bool `json:"ingress,omitempty"`
	// Whether the mesh is enabled. See [GetNodeMesh].
	Mesh bool `json:"mesh,omitempty"`
	// Protocol version of the running agent.
	Protocol int `json:"protocol,omitempty"`
	// The agent's description of itself and its machine, such as its kernel
	// version and available runtimes.
	Hello *Hello `json:"hello,omitempty"`
	// Resource usage of the agent process.
	Process *ProcessStats `json:"process,omitempty"`
	// How the agent is notified of new work: by event stream, long polling or
	// heartbeat responses.
	TransportStatus *TransportStatus `json:"transport_status,omitempty"`

	// Whether the node may authenticate with HTTP message signatures instead of
	// mutual TLS ("signed mode"), as it must behind a TLS-intercepting proxy.
	AllowSigned bool `json:"allow_signed"`
	// TLS-intercepting proxy in use. Omitted if the node uses mutual TLS.
	Proxy *Proxy `json:"proxy,omitempty"`

	// Node clock minus server clock, in seconds.
	ClockSkewS *int64 `json:"clock_skew_s,omitempty"`
	// Latest health report. Omitted once it has expired.
	Health *Health `json:"health,omitempty"`
	// Latest sample of the machine's resource usage.
	Metrics *Sample `json:"metrics,omitempty"`
	// Status checks, such as whether Docker is available. Set for active nodes
	// only.
	Conditions []Condition `json:"conditions,omitempty"`
	// Set while a second agent is using the node's identity.
	DuplicateAgent *DuplicateAgent `json:"duplicate_agent,omitempty"`
}

// DuplicateAgent describes a second agent using a node's identity, typically
// after a state directory or machine was cloned. It receives no commands, and
// its reports are rejected. See PROTOCOL.md, "Agent sessions".
type DuplicateAgent struct {
	// Time at which the duplicate was confirmed.
	Since time.Time `json:"since"`
	// Time of the duplicate's last request.
	LastSeenAt time.Time `json:"last_seen_at"`
	// Address of the duplicate as seen by the server.
	Address string `json:"address,omitempty"`
}

// ListNodes lists nodes, sorted by name.
var ListNodes = Endpoint[ListNodesRequest, Page[Node]]{
	Method: http.MethodGet, Path: "/api/v1/nodes", Scope: ScopeRead,
}

// ListNodesRequest holds the parameters of [ListNodes].
type ListNodesRequest struct {
	PageRequest
	Status NodeStatus `query:"status" json:"-"`
	// Only nodes whose name or hostname contains this text, ignoring case.
	Search string `query:"q" json:"-"`
	// Only nodes that have all of these labels, as key=value pairs separated by
	// commas.
	Label    string   `query:"label" json:"-"`
	Presence Presence `query:"presence" json:"-"`
	// Only nodes that are active or awaiting approval.
	Joined bool `query:"joined" json:"-"`
	// Only nodes of this kind.
	Kind NodeKind `query:"kind" json:"-"`
}

// Validate returns an [Invalid] error for a malformed filter. Such a filter would
// otherwise produce an empty list, as if no node matched.
func (r ListNodesRequest) Validate() error {
	_, err := ParseLabels(r.Label)
	return cmp.Or(err,
		oneOf("status", r.Status, StatusPending, StatusAwaitingApproval, StatusActive, StatusLeft, StatusRevoked),
		r.Kind.validate(),
		oneOf("presence", r.Presence, Online, Offline, PresenceUnknown))
}

// GetNode returns a node.
var GetNode = Endpoint[NodeRequest, Node]{
	Method: http.MethodGet, Path: "/api/v1/nodes/{node}", Scope: ScopeRead,
	Errors: []Code{NotFound},
}

// NodeRequest identifies a node.
type NodeRequest struct {
	// Node ID or name.
	Node string `path:"node" json:"-"`
}

// ApproveNode activates a node that is awaiting approval. The approval code is
// displayed only on the joining machine, so it proves that no one else used the
// join token. An incorrect code fails with approval_code_wrong, and after five
// incorrect codes the node can no longer be approved (approval_locked). A malformed
// code does not count as an attempt. See PROTOCOL.md, "Approval".
var ApproveNode = Endpoint[ApproveNodeRequest, Node]{
	Method: http.MethodPost, Path: "/api/v1/nodes/{node}/approve", Scope: ScopeOperate,
	Errors: []Code{NotFound, ApprovalCodeWrong, ApprovalLocked, NotAwaitingApproval, MachineEnrolled},
}

// ApproveNodeRequest carries a node's approval code.
type ApproveNodeRequest struct {
	WriteOptions
	// Node ID or name.
	Node string `path:"node" json:"-"`
	// Code displayed by the agent, such as K7QF-2M9X. Case, spaces and dashes
	// are ignored; O is read as 0, I and L as 1, and U as V.
	Code string `json:"code" limit:"1..64"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r ApproveNodeRequest) Validate() error {
	if r.Code == "" || len(r.Code) > 64 {
		return Errorf(Invalid,
			"code is required: the 8 letters and digits displayed by the agent (example: K7QF-2M9X)")
	}
	return nil
}

// RevokeNode immediately and permanently revokes a node's identity. Unfinished
// commands are canceled if the agent has not acknowledged (acked) them, and are
// otherwise marked as lost, because their outcome is unknown. See PROTOCOL.md,
// "Revocation".
var RevokeNode = Endpoint[RevokeNodeRequest, Node]{
	Method: http.MethodPost, Path: "/api/v1/nodes/{node}/revoke", Scope: ScopeAdmin,
	Errors: []Code{NotFound},
}

// RevokeNodeRequest identifies the node to revoke.
type RevokeNodeRequest struct {
	WriteOptions
	// Node ID or name.
	Node string `path:"node" json:"-"`
}
