package api

import (
	"net/http"
	"time"
)

// NodeStatus is where a node stands with the cluster.
type NodeStatus string

// The statuses of a node (PROTOCOL.md section 13).
const (
	StatusPending  NodeStatus = "pending"           // its token is not used yet
	StatusAwaiting NodeStatus = "awaiting_approval" // it has joined, and gets no work yet
	StatusActive   NodeStatus = "active"
	StatusLeft     NodeStatus = "left" // by itself
	StatusRevoked  NodeStatus = "revoked"
)

// Joined reports whether a node of this status may call: it has joined, and is
// not out again.
func (s NodeStatus) Joined() bool { return s == StatusActive || s == StatusAwaiting }

// Presence says whether a node is there now. Unknown is an answer: the server
// has just started, or the node has never called.
type Presence string

// The presences of a node.
const (
	Online          Presence = "online"
	Offline         Presence = "offline"
	PresenceUnknown Presence = "unknown"
)

// Node is a machine with an agent, as far as it is known.
type Node struct {
	ID       string     `json:"id"`
	Name     string     `json:"name"`
	Status   NodeStatus `json:"status"`
	Presence Presence   `json:"presence"`
	Labels   Labels     `json:"labels"`

	LastSeenAt           *time.Time `json:"last_seen_at,omitempty"` // by the server's clock
	CreatedAt            time.Time  `json:"created_at"`
	JoinedAt             *time.Time `json:"joined_at,omitempty"`
	RevokedAt            *time.Time `json:"revoked_at,omitempty"` // or left
	CertificateExpiresAt *time.Time `json:"certificate_expires_at,omitempty"`

	ApprovalAttemptsLeft *int `json:"approval_attempts_left,omitempty"` // while it awaits approval; at 0 it cannot be approved any more

	Hostname     string `json:"hostname,omitempty"`
	OS           string `json:"os,omitempty"`
	Arch         string `json:"arch,omitempty"`
	AgentVersion string `json:"agent_version,omitempty"`
	Tier         *int   `json:"tier,omitempty"` // absent is not stated
	CPUCores     int    `json:"cpu_cores,omitempty"`
	MemBytes     int64  `json:"mem_bytes,omitempty"`
	DiskBytes    int64  `json:"disk_bytes,omitempty"`

	Settings Settings `json:"settings,omitzero"` // that operators gave this node
	Config   *Config  `json:"config,omitempty"`  // what it is told: these, and those of all nodes

	// What a running agent says of itself; unknown since a start of the server
	// until it is said again.
	Protocol int           `json:"protocol,omitempty"`
	Hello    *Hello        `json:"hello,omitempty"`
	Process  *ProcessStats `json:"process,omitempty"`
	Wake     *WakeStatus   `json:"wake,omitempty"`

	AllowSigned bool   `json:"allow_signed"`    // it may sign its requests, as behind a proxy that opens TLS
	Proxy       *Proxy `json:"proxy,omitempty"` // who opens TLS on its way, so that it signs; absent where it shows its certificate

	ClockSkewS     *int64          `json:"clock_skew_s,omitempty"` // seconds that its clock is ahead of the server's; below 0 it is behind
	Health         *Health         `json:"health,omitempty"`       // absent once it is too old to count
	Metrics        *Sample         `json:"metrics,omitempty"`
	Conditions     []Condition     `json:"conditions,omitempty"`      // of active nodes
	DuplicateAgent *DuplicateAgent `json:"duplicate_agent,omitempty"` // absent while one process speaks for the node
}

// DuplicateAgent says that a second process speaks with the identity of a node, as after a
// copy of its state folder or of its machine (PROTOCOL.md section 2). That one
// is refused: it gets no commands, and its reports are not taken.
type DuplicateAgent struct {
	Since      time.Time `json:"since"`             // when it was certain
	LastSeenAt time.Time `json:"last_seen_at"`      // of the one that is refused
	Address    string    `json:"address,omitempty"` // from which that one called, as the server sees it
}

// ListNodes lists the nodes by name.
var ListNodes = Endpoint[ListNodesRequest, Page[Node]]{Method: http.MethodGet, Path: "/api/v1/nodes", Scope: ScopeRead}

// ListNodesRequest may ask for one status.
type ListNodesRequest struct {
	PageRequest
	Status NodeStatus `query:"status" json:"-"`
}

// Validate refuses a status that there is not: an empty list would say that
// no node has it.
func (r ListNodesRequest) Validate() error {
	return oneOf("status", r.Status, StatusPending, StatusAwaiting, StatusActive, StatusLeft, StatusRevoked)
}

// GetNode shows one node.
var GetNode = Endpoint[NodeRequest, Node]{Method: http.MethodGet, Path: "/api/v1/nodes/{node}", Scope: ScopeRead, Errors: []Code{NotFound}}

// NodeRequest names a node by id or name.
type NodeRequest struct {
	Node string `path:"node" json:"-"` // id or name
}

// ApproveNode lets a node have work that joined with a token which asks for that
// (PROTOCOL.md section 2). Who approves has read the code on the machine itself:
// that is the proof that nobody else has used the token. A wrong code counts,
// and after ApprovalTries of them the node cannot be approved any more.
var ApproveNode = Endpoint[ApproveNodeRequest, Node]{
	Method: http.MethodPost, Path: "/api/v1/nodes/{node}/approve", Scope: ScopeOperate,
	Errors: []Code{NotFound, ApprovalCodeWrong, ApprovalLocked, NotAwaitingApproval, MachineEnrolled},
}

// ApproveNodeRequest names a node by id or name, and holds its code.
type ApproveNodeRequest struct {
	WriteOptions
	Node string `path:"node" json:"-"`      // id or name
	Code string `json:"code" limit:"1..64"` // as the node's agent shows it, K7QF-2M9X; case, spaces and dashes do not matter
}

// Validate wants a code.
func (r ApproveNodeRequest) Validate() error {
	if r.Code == "" || len(r.Code) > 64 {
		return Errorf(Invalid, "code is required: 8 letters and digits, like K7QF-2M9X, which the agent shows on its machine")
	}
	return nil
}

// RevokeNode shuts a node out at once and for good (PROTOCOL.md section 2).
// Commands it has not acked are canceled, acked ones lost.
var RevokeNode = Endpoint[RevokeNodeRequest, Node]{Method: http.MethodPost, Path: "/api/v1/nodes/{node}/revoke", Scope: ScopeAdmin, Errors: []Code{NotFound}}

// RevokeNodeRequest names a node by id or name.
type RevokeNodeRequest struct {
	WriteOptions
	Node string `path:"node" json:"-"` // id or name
}
