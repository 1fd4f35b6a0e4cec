package api

import "time"

// Condition is one thing that is so, is not so, or that nobody can tell of a
// node (PROTOCOL.md section 5.6). The server works it out from what it has
// seen; none is stored.
type Condition struct {
	Type    ConditionType   `json:"type"`
	Status  ConditionStatus `json:"status"`
	Reason  string          `json:"reason"`            // one word for a program; the set is open
	Message string          `json:"message,omitempty"` // for a person: what it means, and what to do
	Since   *time.Time      `json:"since,omitempty"`   // by the server's clock, as far as this server has seen it
}

// ConditionStatus says whether it is so.
type ConditionStatus string

// The statuses of a condition.
const (
	ConditionTrue    ConditionStatus = "True"
	ConditionFalse   ConditionStatus = "False"
	ConditionUnknown ConditionStatus = "Unknown"
)

// ConditionType names what a condition is about.
type ConditionType string

// The conditions of a node.
const (
	ConditionConnected         ConditionType = "Connected"         // the server can wake the agent at once
	ConditionConfig            ConditionType = "ConfigInForce"     // the agent works as it was told last
	ConditionCompatible        ConditionType = "Compatible"        // the agent speaks a protocol that this server serves
	ConditionDocker            ConditionType = "DockerAvailable"   // the node can run images
	ConditionClock             ConditionType = "ClockSynchronized" // the node's clock is within 5 s of the server's
	ConditionDuplicateIdentity ConditionType = "DuplicateIdentity" // a second process speaks with the node's identity
)
