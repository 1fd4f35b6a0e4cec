package api

import "time"

// Condition describes one aspect of a node's status. Conditions are computed on
// demand and never block commands. Their status is Unknown, with reason
// NotSeenSinceStart or NotReported, if the server has no recent report from the
// node. See PROTOCOL.md, "Conditions".
type Condition struct {
	Type   ConditionType   `json:"type"`
	Status ConditionStatus `json:"status"`
	// Machine-readable reason. New values may be added.
	Reason string `json:"reason"`
	// Human-readable explanation and remedy.
	Message string `json:"message,omitempty"`
	// Time at which this server process first observed the current status and
	// reason.
	Since *time.Time `json:"since,omitempty"`
}

// ConditionStatus indicates whether a condition holds.
type ConditionStatus string

// Condition statuses.
const (
	ConditionTrue    ConditionStatus = "True"
	ConditionFalse   ConditionStatus = "False"
	ConditionUnknown ConditionStatus = "Unknown"
)

// ConditionType identifies a node condition.
type ConditionType string

// Condition types.
const (
	// The server can notify the agent of new work immediately. Reasons: Open,
	// Polling, NoStream.
	ConditionConnected ConditionType = "Connected"
	// The agent has applied the latest configuration. Reasons: Applied,
	// NotApplied, NotReported, NotConnected.
	ConditionConfig ConditionType = "ConfigApplied"
	// The server supports the agent's protocol version. Reasons: Current,
	// LegacyAgent, ProtocolTooNew, ProtocolTooOld.
	ConditionCompatible ConditionType = "Compatible"
	// The node can run containers. Reasons: Available, Absent,
	// PermissionDenied, Unresponsive, TooOld, Unusable.
	ConditionDocker ConditionType = "DockerAvailable"
	// The node's clock is within 5 seconds of the server's. Reasons:
	// Synchronized, Ahead, Behind.
	ConditionClock ConditionType = "ClockSynchronized"
	// The agent can write to its state directory. Reasons: Writable,
	// WriteFailed.
	ConditionStateWritable ConditionType = "StateWritable"
	// A second agent is using the node's identity. Reasons: MultipleAgents,
	// SingleAgent.
	ConditionDuplicateIdentity ConditionType = "DuplicateIdentity"
	// The node's reverse proxy is serving its routes. Present only if ingress is
	// enabled. Reasons: Serving, Starting, PortInUse, CaddyTooOld, CaddyUnavailable,
	// ConfigRejected, TierTooLow.
	ConditionIngress ConditionType = "IngressReady"
	// The node's mesh interface is configured. Present only if the mesh is enabled.
	// Reasons: Configured, Starting, RangeConflict, PortInUse, Unavailable,
	// ProxyUnavailable, TierTooLow.
	ConditionMesh ConditionType = "MeshReady"
	// The node can use the built-in registry. Present only if the node has Docker
	// and has checked the registry. Reasons: Reachable, Unreachable.
	ConditionRegistry ConditionType = "RegistryReachable"
)
